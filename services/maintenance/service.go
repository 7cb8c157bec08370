// Package maintenance takes nodes out of service without stopping them. A node in maintenance rejects new
// work and refers clients to other nodes, lets running work finish, transfers leadership and leaves
// discovery. It continues to replicate and vote. The mode is stored in the replicated state, so it
// survives restarts.
//
// Package server creates the Service before the replica, so that listeners can consult it, and calls
// Attach later. A Service is safe for concurrent use.
package maintenance

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/maintenance/api"
	"nekoq/services/maintenance/internal/table"
	"nekoq/services/operation"
	peer "nekoq/services/peer/api"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Register declares the table and its command.
func Register(reg *state.Registry) { table.Register(reg) }

// Cluster is the part of the membership service that a Service uses.
type Cluster interface {
	Members() []peer.Member
	Status(ctx context.Context) (peer.Cluster, error)
	Transfer(ctx context.Context, req peer.TransferRequest) (peer.Done, error)
}

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Cluster Cluster
	// Rest is called with true when this node enters maintenance, and with false when it leaves.
	Rest func(on bool)
	Log  *slog.Logger
	// SuccessorRank orders the voters that may take over the leadership, lowest first. It may be nil.
	SuccessorRank func(ctx context.Context, id string) int
	// CheckData returns an error if some data needs a node while the others in maintenance are stopped. It may be nil.
	CheckData func(ctx context.Context, node string, others []string) error
}

// Service tracks which nodes are in maintenance, and enforces the mode on this node.
type Service struct {
	Deps
	attached  atomic.Bool
	rejection atomic.Pointer[rejection] // nil unless this node is in maintenance

	notified bool // Rest was last called with true; owned by watchLoop
	cancel   context.CancelFunc
	wg       sync.WaitGroup
}

// Attach supplies the dependencies. If the node was in maintenance when it stopped, it rejects new work
// from this call on.
func (s *Service) Attach(ctx context.Context, d Deps) {
	s.Deps = d
	s.attached.Store(true)
	inMaintenance, err := s.nodesInMaintenance(ctx)
	if _, ok := inMaintenance[d.Replica.NodeID()]; err == nil && ok {
		s.rejection.Store(newRejection(d.Replica.NodeID(), nil))
	}
}

// Start starts watching the replicated state. Call it after the other components have started.
func (s *Service) Start(context.Context) error {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.wg.Go(func() { s.watchLoop(ctx) })
	return nil
}

// Stop stops watching the state.
func (s *Service) Stop(context.Context) error {
	if s.cancel != nil {
		s.cancel()
	}
	s.wg.Wait()
	return nil
}

// Intervals at which a node rereads the state without a change event. A node in maintenance then also
// checks whether it has become the leader, and updates the nodes to which it refers clients.
const (
	pollWhileServing  = 10 * time.Second
	pollInMaintenance = time.Second
)

func (s *Service) watchLoop(ctx context.Context) {
	changes := watch.Follow(s.Events, watch.Filter{Topic: table.Topic}, 16)
	defer changes.Close()
	for ctx.Err() == nil {
		s.refresh(ctx)

		interval := pollWhileServing
		if s.Resting() {
			interval = pollInMaintenance
		}
		waitCtx, stop := context.WithTimeout(ctx, interval)
		_, _, err := changes.Next(waitCtx)
		stop()
		if errs.Has(err, errs.ShuttingDown) {
			return
		}
	}
}

// refresh enters or leaves maintenance according to the replicated state.
func (s *Service) refresh(ctx context.Context) {
	inMaintenance, err := s.nodesInMaintenance(ctx)
	if err != nil {
		return // keep the current mode
	}
	id := s.Replica.NodeID()
	if _, ok := inMaintenance[id]; !ok {
		s.rejection.Store(nil)
		if s.notified {
			s.notified = false
			s.Log.Info("this node has left maintenance and is serving requests")
			s.Rest(false)
		}
		return
	}

	s.rejection.Store(newRejection(id, s.servingNodes(ctx, inMaintenance)))
	if !s.notified {
		s.notified = true
		s.Log.Warn("this node is in maintenance and accepts no new work",
			"since", inMaintenance[id].Since, "by", inMaintenance[id].Actor, "reason", inMaintenance[id].Reason)
		s.Rest(true)
	}
	s.transferLeadership(ctx, inMaintenance)
}

// rejection is the error for new work. It names the nodes to try instead, with or without their HTTP ports.
type rejection struct{ withPorts, withHosts *errs.Error }

func newRejection(id string, others []peer.Node) *rejection {
	var addresses, hosts []string
	for _, n := range others {
		host, _, _ := net.SplitHostPort(n.HTTPAddress)
		addresses = append(addresses, fmt.Sprintf("%s (%s)", n.ID, n.HTTPAddress))
		hosts = append(hosts, fmt.Sprintf("%s (%s)", n.ID, host))
	}
	return &rejection{withPorts: rejectionError(id, addresses), withHosts: rejectionError(id, hosts)}
}

func rejectionError(id string, others []string) *errs.Error {
	advice := "no other node is available"
	if len(others) > 0 {
		advice = "ask " + strings.Join(others, ", or ")
	}
	return errs.New(errs.ShuttingDown, "node %s is in maintenance and accepts no new work; %s", id, advice)
}

// nodesInMaintenance returns the nodes in maintenance by ID, from the local state.
func (s *Service) nodesInMaintenance(ctx context.Context) (map[string]peer.Maintenance, error) {
	view, _, err := s.Replica.View(ctx, replica.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	all := map[string]peer.Maintenance{}
	for _, m := range s.Cluster.Members() {
		n, ok, err := table.Get(view, m.ID, m.Joined)
		if err != nil {
			return nil, err
		}
		if ok {
			all[m.ID] = peer.Maintenance{Since: time.Unix(0, n.Since).UTC(), Actor: n.Actor, Reason: n.Reason}
		}
	}
	return all, nil
}

// servingNodes returns the other live nodes that accept work and are not behind.
func (s *Service) servingNodes(ctx context.Context, inMaintenance map[string]peer.Maintenance) (nodes []peer.Node) {
	status, err := s.Cluster.Status(ctx)
	if err != nil {
		return nil
	}
	for _, n := range status.Nodes {
		if _, excluded := inMaintenance[n.ID]; !excluded && n.Alive && !n.Behind && n.ID != s.Replica.NodeID() {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// transferLeadership transfers leadership to a live voter that is not in maintenance. It runs on every
// refresh, because this node may be elected again.
func (s *Service) transferLeadership(ctx context.Context, inMaintenance map[string]peer.Maintenance) {
	if !s.Replica.IsLeader() {
		return
	}

	voters := slices.DeleteFunc(s.servingNodes(ctx, inMaintenance), func(n peer.Node) bool { return n.Role != "voter" })
	if s.SuccessorRank != nil {
		ranks := map[string]int{}
		for _, n := range voters {
			ranks[n.ID] = s.SuccessorRank(ctx, n.ID)
		}
		slices.SortStableFunc(voters, func(a, b peer.Node) int { return ranks[a.ID] - ranks[b.ID] })
	}

	for _, n := range voters {
		if _, err := s.Cluster.Transfer(ctx, peer.TransferRequest{To: n.ID}); err == nil {
			s.Log.Info("transferred leadership because this node is in maintenance", "to", n.ID)
			return
		}
	}
}

// Resting reports whether this node is in maintenance.
func (s *Service) Resting() bool { return s.rejection.Load() != nil }

// Admit returns an error if this node is in maintenance. The caller has found that the named operation is
// new work; see operation.Call.InMaintenance.
func (s *Service) Admit(string) error { return s.Ready(context.Background()) }

// AdmitListener is Admit for the listeners of other protocols. Its error names no ports, because this node
// knows only the HTTP ports of the others.
func (s *Service) AdmitListener() error {
	if r := s.rejection.Load(); r != nil {
		return r.withHosts
	}
	return nil
}

// Ready fails while this node is in maintenance, so that load balancers stop routing to it.
func (s *Service) Ready(context.Context) error {
	if r := s.rejection.Load(); r != nil {
		return r.withPorts
	}
	return nil
}

// Operations returns the operations that the listeners serve.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{api.Set.Do(s.Set)}
}

const maxReason = 256

// Set puts a node into maintenance, or takes it out.
func (s *Service) Set(ctx context.Context, req *api.SetRequest) (*operation.Empty, error) {
	if len(req.Reason) > maxReason {
		return nil, errs.Invalid("reason", len(req.Reason), "up to 256 bytes")
	}
	members := s.Cluster.Members()
	i := slices.IndexFunc(members, func(m peer.Member) bool { return m.ID == req.ID })
	if i < 0 {
		return nil, errs.New(errs.NotFound, "id: node %q not found", req.ID).With(errs.Detail{Field: "id", Value: req.ID})
	}
	if req.On && !req.Force {
		if err := s.checkDispensable(ctx, req.ID); err != nil {
			return nil, err
		}
	}

	p := table.Set{ID: req.ID, Joined: members[i].Joined, On: req.On, Reason: req.Reason}
	_, err := replica.Submit(ctx, s.Replica, table.KindSet, record.Encode(&p))
	return &operation.Empty{}, err
}

// checkDispensable returns an error unless a node other than id is alive, current and not in maintenance, and all
// data stays available without id.
func (s *Service) checkDispensable(ctx context.Context, id string) error {
	inMaintenance, err := s.nodesInMaintenance(ctx)
	if err != nil {
		return err
	}
	status, err := s.Cluster.Status(ctx)
	if err != nil {
		return err
	}

	if !slices.ContainsFunc(status.Nodes, func(n peer.Node) bool {
		_, excluded := inMaintenance[n.ID]
		return !excluded && n.Alive && !n.Behind && n.ID != id && n.Role != peer.RoleReplica
	}) {
		return errs.New(errs.FailedPrecond, "no other node would be left to serve requests, not counting read replicas and nodes that are behind; "+
			"start one, let one catch up, take one out of maintenance, or use force")
	}
	if _, already := inMaintenance[id]; already || s.CheckData == nil {
		return nil
	}
	return s.CheckData(ctx, id, slices.Collect(maps.Keys(inMaintenance)))
}

// Mark sets the Maintenance field of the nodes in c that are in maintenance, which are not ready.
func (s *Service) Mark(ctx context.Context, c *peer.Cluster) {
	if !s.attached.Load() {
		return
	}
	inMaintenance, err := s.nodesInMaintenance(ctx)
	if err != nil {
		return
	}
	for i := range c.Nodes {
		if m, ok := inMaintenance[c.Nodes[i].ID]; ok {
			c.Nodes[i].Maintenance = &m
			c.Nodes[i].Ready = false
		}
	}
}

// Rules returns the console rule that warns of a node in maintenance, in case it was forgotten.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{{Code: "maintenance", Judge: func(ctx context.Context) []console.Notice {
		inMaintenance, err := s.nodesInMaintenance(ctx)
		if m, ok := inMaintenance[s.Replica.NodeID()]; err == nil && ok {
			return []console.Notice{{
				Code: "maintenance", Severity: console.Warn, Subject: s.Replica.NodeID(), Since: m.Since.Truncate(time.Second),
				Text:   "Node " + s.Replica.NodeID() + " is in maintenance and accepts no new work",
				Remedy: "End the maintenance when the work is done", Link: console.Link("cluster", s.Replica.NodeID()),
			}}
		}
		return nil
	}}}
}
