package peer

// NativeAddresses returns the sorted client-port addresses with which clients discover other nodes: on a read
// replica those of the read replicas, and otherwise those of the voters.
func (s *Service) NativeAddresses() []string {
	return s.roster.nativeAddresses(s.roster.isReplica(s.nodeID))
}

// VoterAddresses returns the sorted client-port addresses of all members but the read replicas.
func (s *Service) VoterAddresses() []string { return s.roster.nativeAddresses(false /* ofReplicas */) }

// LeaderNative returns the ID and the client-port address of the leader, as far as this node knows. Both
// may be empty.
func (s *Service) LeaderNative() (id, native string) {
	if s.attached.Replica == nil {
		return "", ""
	}
	id, _ = s.attached.Replica.Leader()
	return id, s.roster.current().Members[id].Native
}
