// Package system is what a node says of itself and of its cluster, and the
// operator's verbs on membership. Client sessions are opened here too.
//
// A Service is safe for concurrent use. Only package server makes one.
package system

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"runtime"
	"sync"
	"time"

	"nekoq/configs"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/limits"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/telemetry"
)

// Cluster is the membership of the cluster: services/peer, or Alone in
// LocalSwitch. Every verb may be asked on every node.
type Cluster interface {
	// Members are the nodes as this node's own state has them, not older than any view
	// of it that was taken before. It asks nobody.
	Members() []api.Member
	Status(ctx context.Context) (api.Cluster, error)
	Remove(ctx context.Context, r api.RemoveRequest) (api.Done, error)
	Promote(ctx context.Context, r api.PromoteRequest) (api.Done, error)
	Transfer(ctx context.Context, r api.TransferRequest) (api.Done, error)
	CompareHashes(ctx context.Context, r api.HashRequest) (api.HashReport, error)
	Admission
}

// Admission is how nodes come into the cluster and know each other.
type Admission interface {
	Invite(ctx context.Context, r api.InviteRequest) (api.Invitation, error)
	Security(ctx context.Context) (api.Security, error)
	ChangeSecurity(ctx context.Context, r api.SecurityRequest) (api.Security, error)
}

// Deps is what a Service is made of.
type Deps struct {
	NodeID  string
	Mode    string
	Version string
	// Insecure tells whether this node is one of a cluster without certificates.
	Insecure func() bool
	Started  time.Time
	Clock    clock.Clock
	Graph    *lifecycle.Graph
	Replica  replica.Replica
	Cluster  Cluster
	State    Store
	Nodes    operation.Nodes
	Past     *History
	Log      *telemetry.Tail
	// Settings are those in force.
	Settings func() []configs.Setting
	// Rules are those of the services, for this node.
	Rules func() []console.Rule
	// Disk gives the free bytes of the data folder, and how many of them are kept in reserve.
	Disk func() (free, reserve int64, err error)
	// Doors are those that keep connections, and Rates what callers may ask of all doors.
	Doors func() []Connections
	Rates *limits.Limiter
}

// Store is what the service reads of the state machine.
type Store interface {
	Applied() (index, term uint64)
	Durable() uint64
	View() *state.View
	Storage() error
}

// Service answers for the node.
type Service struct {
	Deps
	own, whole sinceWhen // of what this node knows of itself, and of the cluster

	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New makes a Service.
func New(d Deps) *Service { return &Service{Deps: d} }

// Start begins to keep the history, and to note since when something needs attention.
func (s *Service) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.Past.look()
	ticker := s.Clock.NewTicker(historyStep)
	s.wg.Go(func() { s.keepHistory(ctx, ticker) })
}

// Stop ends what Start began. The state must still be open.
func (s *Service) Stop(context.Context) error {
	s.cancel()
	s.wg.Wait()
	return nil
}

func (s *Service) keepHistory(ctx context.Context, ticker clock.Ticker) {
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		}
		s.Past.look()
		s.ownNotices(ctx)
		s.clusterNotices(ctx)
	}
}

// Self answers for this node, from what it knows without asking others.
func (s *Service) Self(context.Context, *api.NodeRequest) (*api.Self, error) {
	leader, term := s.Replica.Leader()
	view := s.State.View()
	if view == nil {
		return nil, errs.New(errs.ShuttingDown, "the node has stopped")
	}
	defer view.Release()
	n := &api.Self{
		ID: s.NodeID, Mode: s.Mode, Version: s.Version, Go: runtime.Version(), Insecure: s.Insecure(),
		Uptime:   s.Clock.Now().Sub(s.Started).Truncate(time.Millisecond).String(),
		LeaderID: leader, Term: term, AppliedIndex: view.Index(), DurableIndex: s.State.Durable(),
		Revision: view.Revision(), Cluster: view.ClusterVersion(),
	}
	if err := s.State.Storage(); err != nil {
		n.Storage = errs.From(err).Message
	}
	return n, nil
}

// Services gives the graph and asks every component whether it serves.
func (s *Service) Services(ctx context.Context, _ *api.NodeRequest) (*api.Services, error) {
	out := &api.Services{Ready: true, Services: s.Graph.Snapshot()}
	if err := s.Graph.Ready(ctx); err != nil {
		out.Ready, out.Reason = false, errs.From(err).Message
	}
	return out, nil
}

// OpenSession makes a client session.
func (s *Service) OpenSession(ctx context.Context, _ *operation.Empty) (*api.Session, error) {
	var secret [8]byte
	_, _ = rand.Read(secret[:]) // it never fails

	cmd := state.OpenSession(binary.BigEndian.Uint64(secret[:]))
	auth.FromContext(ctx).Sign(&cmd)
	r, err := s.Replica.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	id, err := state.SessionID(r.Data)
	return &api.Session{ID: id}, err
}

// CloseSession ends a client session, so that it doesn't stay for native.session_ttl.
func (s *Service) CloseSession(ctx context.Context, session *api.Session) (*operation.Empty, error) {
	cmd := state.CloseSession(session.ID)
	auth.FromContext(ctx).Sign(&cmd)
	_, err := s.Replica.Propose(ctx, cmd)
	return &operation.Empty{}, err
}
