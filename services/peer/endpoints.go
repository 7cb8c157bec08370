package peer

import "slices"

// NativeAddresses returns the sorted client-port addresses with which clients discover other nodes: on a read
// replica those of the read replicas, and otherwise those of the voters.
func (s *Service) NativeAddresses() []string { return s.nativeAddresses(s.IsReplica(s.nodeID)) }

// VoterAddresses returns the sorted client-port addresses of all members but the read replicas.
func (s *Service) VoterAddresses() []string { return s.nativeAddresses(false /* ofReplicas */) }

func (s *Service) nativeAddresses(ofReplicas bool) []string {
	var out []string
	for _, m := range s.members().Members {
		if m.Native != "" && s.IsReplica(m.ID) == ofReplicas {
			out = append(out, m.Native)
		}
	}
	slices.Sort(out)
	return out
}

// LeaderNative returns the ID and the client-port address of the leader, as far as this node knows. Both
// may be empty.
func (s *Service) LeaderNative() (id, native string) {
	if s.attached.Replica == nil {
		return "", ""
	}
	id, _ = s.attached.Replica.Leader()
	return id, s.members().Members[id].Native
}
