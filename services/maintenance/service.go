// Package maintenance takes nodes out of service without stopping them: such a node refuses new work
// and names another one, lets what runs end, hands leadership over and leaves discovery. It replicates
// and votes on, and stays so over restarts, since the state says it.
//
// A Service is made before the replica, so that doors can ask it, and attached to it later. It is safe
// for concurrent use. Package server makes it.
package maintenance

import (
	"context"
	"fmt"
	"log/slog"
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

// Cluster is what the service needs of the membership.
type Cluster interface {
	Members() []peer.Member
	Status(ctx context.Context) (peer.Cluster, error)
	Transfer(ctx context.Context, r peer.TransferRequest) (peer.Done, error)
}

// Deps are what a Service is attached to.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Cluster Cluster
	// Rest is told when this node begins to rest, and when it serves again.
	Rest func(on bool)
	Log  *slog.Logger
}

// Service knows which nodes are in maintenance.
type Service struct {
	Deps
	attached atomic.Bool
	own      atomic.Pointer[errs.Error] // the answer to new work on this node; nil while it serves

	told   bool // Rest was told that this node rests; of the goroutine that follows
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Attach gives the service what it works with. A node that was in maintenance when it stopped takes no
// work from here on.
func (s *Service) Attach(ctx context.Context, d Deps) {
	s.Deps = d
	s.attached.Store(true)
	resting, err := s.resting(ctx)
	if _, is := resting[d.Replica.NodeID()]; err == nil && is {
		s.own.Store(refusal(d.Replica.NodeID(), nil))
	}
}

// Start begins to follow the state, when everything else runs.
func (s *Service) Start(context.Context) error {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.wg.Go(func() { s.follow(ctx) })
	return nil
}

// Stop ends that.
func (s *Service) Stop(context.Context) error {
	if s.cancel != nil {
		s.cancel()
	}
	s.wg.Wait()
	return nil
}

// How often a node looks at the state though it heard of no change. One in maintenance also sees then
// whether it leads, and whom to name.
const (
	lookServing = 10 * time.Second
	lookResting = time.Second
)

func (s *Service) follow(ctx context.Context) {
	changes := watch.Follow(s.Events, watch.Filter{Topic: table.Topic}, 16)
	defer changes.Close()
	for ctx.Err() == nil {
		s.refresh(ctx)

		patience := lookServing
		if s.Resting() {
			patience = lookResting
		}
		wait, stop := context.WithTimeout(ctx, patience)
		_, _, err := changes.Next(wait)
		stop()
		if errs.Has(err, errs.ShuttingDown) {
			return
		}
	}
}

// refresh takes over what the state says of this node.
func (s *Service) refresh(ctx context.Context) {
	resting, err := s.resting(ctx)
	if err != nil {
		return // it stays as it is
	}
	id := s.Replica.NodeID()
	if _, is := resting[id]; !is {
		s.own.Store(nil)
		if s.told {
			s.told = false
			s.Log.Info("this node has left maintenance and is serving requests")
			s.Rest(false)
		}
		return
	}

	s.own.Store(refusal(id, s.serving(ctx, resting)))
	if !s.told {
		s.told = true
		s.Log.Warn("this node is in maintenance and accepts no new work", "since", resting[id].Since, "by", resting[id].Actor, "reason", resting[id].Reason)
		s.Rest(true)
	}
	s.handOver(ctx, resting)
}

// refusal is the answer to new work. others are the nodes that take it.
func refusal(id string, others []string) *errs.Error {
	advice := "no other node is available"
	if len(others) > 0 {
		advice = "ask " + strings.Join(others, ", or ")
	}
	return errs.New(errs.ShuttingDown, "node %s is in maintenance and accepts no new work; %s", id, advice)
}

// resting gives the nodes in maintenance.
func (s *Service) resting(ctx context.Context) (map[string]peer.Maintenance, error) {
	view, _, err := s.Replica.View(ctx, replica.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	all := map[string]peer.Maintenance{}
	for _, m := range s.Cluster.Members() {
		n, is, err := table.Get(view, m.ID, m.Joined)
		if err != nil {
			return nil, err
		}
		if is {
			all[m.ID] = peer.Maintenance{Since: time.Unix(0, n.Since).UTC(), Actor: n.Actor, Reason: n.Reason}
		}
	}
	return all, nil
}

// serving names the others that take work, with their addresses.
func (s *Service) serving(ctx context.Context, resting map[string]peer.Maintenance) (names []string) {
	status, err := s.Cluster.Status(ctx)
	if err != nil {
		return nil
	}
	for _, n := range status.Nodes {
		if _, rests := resting[n.ID]; !rests && n.Alive && n.ID != s.Replica.NodeID() {
			names = append(names, fmt.Sprintf("%s (%s)", n.ID, n.HTTPAddress))
		}
	}
	return names
}

// handOver gives leadership to a voter that serves. Elections may bring it back: then it goes again.
func (s *Service) handOver(ctx context.Context, resting map[string]peer.Maintenance) {
	if !s.Replica.IsLeader() {
		return
	}
	status, err := s.Cluster.Status(ctx)
	if err != nil {
		return
	}
	for _, n := range status.Nodes {
		if _, rests := resting[n.ID]; rests || !n.Alive || n.Role != "voter" || n.ID == s.Replica.NodeID() {
			continue
		}
		if _, err := s.Cluster.Transfer(ctx, peer.TransferRequest{To: n.ID}); err == nil {
			s.Log.Info("transferred leadership because this node is in maintenance", "to", n.ID)
			return
		}
	}
}

// Resting tells whether this node is in maintenance.
func (s *Service) Resting() bool { return s.own.Load() != nil }

// refused are the services whose work a node in maintenance does not take. What looks after the node
// itself goes on.
var refused = []string{"alerts.", "apps.", "areas.", "config.", "hosts.", "mq.", "naming.", "numgen.", "pipelines.", "scheduling.", "warehouse.", "system.txn"}

// finishing are operations that belong to work which runs already.
var finishing = []string{
	"hosts.agent_result", "mq.settle", "mq.reply", "mq.finish", "naming.heartbeat", "naming.deregister", "naming.client_deregister", "numgen.release_worker", "numgen.return_segment",
	"pipelines.probe_result", "scheduling.run_complete", "scheduling.worker_leave", "warehouse.lease_keepalive", "warehouse.lease_revoke", "warehouse.lock_release", "warehouse.election_release",
}

// Admit refuses new work while this node is in maintenance.
func (s *Service) Admit(operation string) error {
	answer := s.own.Load()
	if answer == nil {
		return nil
	}
	isWork := slices.ContainsFunc(refused, func(start string) bool { return strings.HasPrefix(operation, start) })
	if !isWork || slices.Contains(finishing, operation) {
		return nil
	}
	return answer
}

// Ready fails while this node is in maintenance, so that balancers leave it.
func (s *Service) Ready(context.Context) error {
	if answer := s.own.Load(); answer != nil {
		return answer
	}
	return nil
}

// Operations gives what can be asked for, for the doors.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{api.Set.Do(s.Set)}
}

const maxReason = 256

// Set puts a node into maintenance, or takes it out.
func (s *Service) Set(ctx context.Context, r *api.SetRequest) (*operation.Empty, error) {
	if len(r.Reason) > maxReason {
		return nil, errs.Invalid("reason", len(r.Reason), "up to 256 bytes")
	}
	members := s.Cluster.Members()
	i := slices.IndexFunc(members, func(m peer.Member) bool { return m.ID == r.ID })
	if i < 0 {
		return nil, errs.New(errs.NotFound, "id: node %q not found", r.ID).With(errs.Detail{Field: "id", Value: r.ID})
	}
	if r.On && !r.Force {
		if err := s.checkOthers(ctx, r.ID); err != nil {
			return nil, err
		}
	}

	p := table.Set{ID: r.ID, Joined: members[i].Joined, On: r.On, Reason: r.Reason}
	_, err := replica.Submit(ctx, s.Replica, table.KindSet, record.Encode(&p))
	return &operation.Empty{}, err
}

// checkOthers refuses what would leave nobody to serve.
func (s *Service) checkOthers(ctx context.Context, id string) error {
	resting, err := s.resting(ctx)
	if err != nil {
		return err
	}
	status, err := s.Cluster.Status(ctx)
	if err != nil {
		return err
	}
	for _, n := range status.Nodes {
		if _, rests := resting[n.ID]; !rests && n.Alive && n.ID != id {
			return nil
		}
	}
	return errs.New(errs.FailedPrecond, "no other node would be left to serve requests; start one, take one out of maintenance, or use force")
}

// Mark adds to the status of a cluster which of its nodes are in maintenance.
func (s *Service) Mark(ctx context.Context, c *peer.Cluster) {
	if !s.attached.Load() {
		return
	}
	resting, err := s.resting(ctx)
	if err != nil {
		return
	}
	for i := range c.Nodes {
		if m, is := resting[c.Nodes[i].ID]; is {
			c.Nodes[i].Maintenance = &m
		}
	}
}

// Rules give what needs attention: a node that somebody may have forgotten.
func (s *Service) Rules() []console.Rule {
	return []console.Rule{{Code: "maintenance", Judge: func(ctx context.Context) []console.Notice {
		resting, err := s.resting(ctx)
		if m, is := resting[s.Replica.NodeID()]; err == nil && is {
			return []console.Notice{{
				Code: "maintenance", Severity: console.Warn, Subject: s.Replica.NodeID(), Since: m.Since.Truncate(time.Second), Link: "/portal/cluster",
				Text: "The node is in maintenance and accepts no new work", Remedy: "Run `nekoq cluster maintenance off " + s.Replica.NodeID() + "` when the maintenance is finished",
			}}
		}
		return nil
	}}}
}
