package server

import (
	"context"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// cluster is the node's view of the membership, and routes requests to other members. It implements
// operation.Nodes. In LocalSwitch, the node is the only member.
type cluster struct{ *node }

func (c cluster) Self() string { return c.cfg.Node.ID }

// Others returns the IDs of the other nodes of the cluster. Read replicas come last, for callers that try one after another.
func (c cluster) Others() []string {
	if c.peers == nil {
		return nil
	}

	var voters, replicas []string
	for _, m := range c.peers.Members() {
		switch {
		case m.ID == c.Self():
		case c.isReplica(m.ID):
			replicas = append(replicas, m.ID)
		default:
			voters = append(voters, m.ID)
		}
	}
	return append(voters, replicas...)
}

// isReplica reports whether a node is a read replica.
func (c cluster) isReplica(node string) bool { return c.peers != nil && c.peers.IsReplica(node) }

// Admit rejects new work while this node is in maintenance. It rejects nearly everything once the node was removed
// or its cluster was handed over, and while its data is too old to serve.
func (c cluster) Admit(o *operation.Operation) error {
	if err := c.checkNotRemoved(); err != nil && !isServedWhenRemoved(o) {
		return err
	}
	if err := c.machine.CheckFloor(); err != nil && !isServedBelowFloor(o) {
		return err
	}
	if err := c.site.Admit(o); err != nil {
		return err
	}
	if o.InMaintenance {
		return nil
	}
	return c.maintenance.Admit(o.Name)
}

// isServedBelowFloor reports whether an operation only describes this process or the other nodes.
func isServedBelowFloor(o *operation.Operation) bool {
	return slices.Contains([]wire.Method{
		wire.MethodNode, wire.MethodServices, wire.MethodSettings, wire.MethodLog, wire.MethodClusterStatus,
	}, o.Method)
}

func (c cluster) Call(ctx context.Context, node string, m wire.Method, req []byte) ([]byte, error) {
	if err := c.checkTarget(node); err != nil {
		return nil, err
	}
	return c.peers.Call(ctx, node, m, req)
}

func (c cluster) Stream(ctx context.Context, node string, m wire.Method, req []byte) (*wire.Stream, error) {
	if err := c.checkTarget(node); err != nil {
		return nil, err
	}
	return c.peers.Stream(ctx, node, m, req)
}

// checkTarget rejects a node that is no member. It also rejects a read replica that is down, so that requests
// to all nodes do not wait for it.
func (c cluster) checkTarget(node string) error {
	if node != c.Self() && c.isReplica(node) && c.peers.Silence(node) > c.cfg.Cluster.Peer.DeadAfter {
		return errs.New(errs.Unavailable, "the read replica %s is down; start it, or remove it from the cluster", node)
	}

	ids := c.memberIDs()
	if slices.Contains(ids, node) {
		return nil
	}
	return errs.New(errs.NotFound, "node: node %q not found; the cluster has %s", node, strings.Join(ids, ", ")).
		With(errs.Detail{Field: "node", Value: node, Limit: "one of the nodes " + strings.Join(ids, ", ")})
}

func (c cluster) memberIDs() (ids []string) {
	for _, m := range c.system.Cluster.Members() {
		ids = append(ids, m.ID)
	}
	return ids
}

// id returns the ID of the cluster, or "" in LocalSwitch.
func (c cluster) id() string {
	if c.peers == nil {
		return ""
	}
	return c.peers.ClusterID()
}

// displayID is like id, but returns "localswitch" in LocalSwitch.
func (c cluster) displayID() string {
	if c.peers == nil {
		return "localswitch"
	}
	return c.id()
}

// quorum returns the size of a majority of the voters, or 0 on a read replica.
func (c cluster) quorum() int {
	if c.peers == nil {
		return 1
	}
	if c.isReplica(c.Self()) {
		return 0
	}

	voters := 0
	for _, m := range c.peers.Members() {
		if m.Role == "voter" {
			voters++
		}
	}
	return voters/2 + 1
}

// rank returns the node's position among the cluster's members, in the order of their IDs.
func (c cluster) rank() (rank int) {
	if c.raft == nil {
		return 0
	}
	for _, s := range c.raft.Servers() {
		if s.ID < c.cfg.Node.ID {
			rank++
		}
	}
	return rank
}
