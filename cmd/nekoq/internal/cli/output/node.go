package output

import (
	"nekoq/services/peer/api"
)

// NodeRole describes the Raft role of a node.
func NodeRole(n api.Node) string {
	if n.Leader {
		return "leader"
	}
	return n.Role
}

// NodeState describes the health of a node.
func NodeState(n api.Node) string {
	switch {
	case n.Alive && n.Maintenance != nil:
		return "maintenance"
	case !n.Alive && n.LastSeen != nil:
		return "dead since " + UTC(*n.LastSeen)
	case !n.Alive:
		return "dead"
	case n.Behind:
		return "behind"
	case n.Ready:
		return "ready"
	}
	return "alive"
}
