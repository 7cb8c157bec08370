package server

import (
	"context"
	"strings"

	"nekoq/pipelines"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// nodes carries requests to the members that they name. A LocalSwitch has no member but
// itself.
type nodes struct{ *App }

func (n nodes) Self() string { return n.cfg.Node.ID }

// Others returns the IDs of the other nodes of the cluster.
func (n nodes) Others() (ids []string) {
	if n.peers == nil {
		return nil
	}
	for _, m := range n.peers.Members() {
		if m.ID != n.Self() {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Admit refuses new work while this node is in maintenance.
func (n nodes) Admit(o *operation.Operation) error { return n.maintenance.Admit(o.Name) }

func (n nodes) Call(ctx context.Context, node string, m wire.Method, req []byte) ([]byte, error) {
	if err := n.checkMember(node); err != nil {
		return nil, err
	}
	return n.peers.Call(ctx, node, m, req)
}

func (n nodes) Stream(ctx context.Context, node string, m wire.Method, req []byte) (*wire.Stream, error) {
	if err := n.checkMember(node); err != nil {
		return nil, err
	}
	return n.peers.Stream(ctx, node, m, req)
}

func (n nodes) checkMember(node string) error {
	var ids []string
	for _, m := range n.system.Cluster.Members() {
		if m.ID == node {
			return nil
		}
		ids = append(ids, m.ID)
	}
	return errs.New(errs.NotFound, "node: node %q not found; the cluster has %s", node, strings.Join(ids, ", ")).
		With(errs.Detail{Field: "node", Value: node, Limit: "one of the nodes " + strings.Join(ids, ", ")})
}

// serveNodes answers the requests that came to another node and name this one, also while this one
// is in maintenance.
func (a *App) serveNodes() {
	if a.peers != nil {
		gate := operation.NewGate(a.auth, a.pages()).Reach(struct{ operation.Nodes }{nodes{a}})
		operation.ServeNodes(a.peers.Mux(), gate, a.Operations())
		if s := Find[*pipelines.Service](a); s != nil {
			s.ServePeers(a.peers.Mux())
		}
	}
}

func (a *App) pages() operation.Pages {
	return operation.Pages{Default: a.cfg.HTTP.MaxPageSize, Max: a.cfg.HTTP.MaxPageSize}
}

// newGate makes the gate of a door that is not HTTP.
func (a *App) newGate() *operation.Gate {
	return operation.NewGate(a.auth, a.pages()).Reach(nodes{a})
}
