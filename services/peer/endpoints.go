package peer

import "slices"

// NativeAddresses returns the sorted client-port addresses of all members, with which clients discover other nodes.
func (s *Service) NativeAddresses() []string {
	var out []string
	for _, m := range s.members().Members {
		if m.Native != "" {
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
