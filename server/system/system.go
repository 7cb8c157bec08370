// Package system serves the operations on a node and its cluster: status, notices, metric history, logs,
// settings, connected clients and membership changes. It also opens and closes client sessions.
//
// A Service is safe for concurrent use. Only package server creates it.
package system

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"runtime"
	"sync"
	"time"

	"nekoq/configs"
	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/disk"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/limits"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/telemetry"
)

// Cluster reads and changes the cluster's membership. It is implemented by services/peer, or by Alone in
// LocalSwitch. Every method may be called on any node.
type Cluster interface {
	// Members returns the nodes in the local state, without contacting other nodes. The result is at
	// least as recent as any view taken before the call.
	Members() []api.Member
	Status(ctx context.Context) (api.Cluster, error)
	Remove(ctx context.Context, r api.RemoveRequest) (api.Done, error)
	Promote(ctx context.Context, r api.PromoteRequest) (api.Done, error)
	Transfer(ctx context.Context, r api.TransferRequest) (api.Done, error)
	CompareHashes(ctx context.Context, r api.HashRequest) (api.HashReport, error)
	Finalize(ctx context.Context) (api.Finalized, error)
	Admission
}

// Admission controls how nodes join the cluster and authenticate each other.
type Admission interface {
	Invite(ctx context.Context, r api.InviteRequest) (api.Invitation, error)
	Security(ctx context.Context) (api.Security, error)
	ChangeSecurity(ctx context.Context, r api.SecurityRequest) (api.Security, error)
}

// Deps holds the dependencies of a Service. Graph has the node's components, Nodes calls other nodes, and
// Past is the metric history.
type Deps struct {
	NodeID  string
	Mode    string
	Version string
	// Insecure reports whether this node belongs to a cluster without certificates.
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
	// Settings returns the effective settings.
	Settings func() []configs.Setting
	// Rules returns the services' rules for this node's notices.
	Rules func() []console.Rule
	Auth  auth.Authorizer // filters the notices
	// Disk returns the free bytes on the disk of the data directory, and the size of the reserve.
	Disk func() (free, reserve int64, err error)
	// DiskAlarm says which writes this node rejects for lack of space.
	DiskAlarm func() disk.Alarm
	// DiskUsers returns everything that takes space on the disk of DataDir. It may be nil.
	DiskUsers func(context.Context) []console.DiskUser
	DataDir   string
	// Doors returns the listeners that keep client connections. Rates is the rate limiter that all listeners share.
	Doors func() []Connections
	Rates *limits.Limiter
	// Inbound knows the connections of all listeners.
	Inbound *doors.Guard
}

// Store is the part of the state machine that the service reads.
type Store interface {
	Applied() (index, term uint64)
	Durable() uint64
	View() *state.View
	Storage() error
}

// Service implements the system operations of one node.
type Service struct {
	Deps
	localTracker, clusterTracker noticeTracker // for localNotices and clusterNotices
	metrics                      attentionMetrics
	diskUsers                    diskUserCache

	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns a Service.
func New(d Deps) *Service { return &Service{Deps: d} }

// Start starts the background loop that samples the history and tracks notices.
func (s *Service) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.Past.sample()
	ticker := s.Clock.NewTicker(historyStep)
	s.wg.Go(func() { s.sampleLoop(ctx, ticker) })
}

// Stop stops the background loop and waits for it. The state must still be open.
func (s *Service) Stop(context.Context) error {
	s.cancel()
	s.wg.Wait()
	return nil
}

// sampleLoop samples the metrics on each tick. It also evaluates the rules, so that the start of a notice
// is recorded even if no client asks for it.
func (s *Service) sampleLoop(ctx context.Context, ticker clock.Ticker) {
	defer ticker.Stop()
	for wake.Wait(ctx, ticker.C()) {
		s.Past.sample()
		s.metrics.notices.Store(new(append(s.localNotices(ctx), s.clusterNotices(ctx)...)))
	}
}

// Self describes this node without contacting other nodes.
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

// Services returns the states of the node's components, and whether all of them are ready.
func (s *Service) Services(ctx context.Context, _ *api.NodeRequest) (*api.Services, error) {
	out := &api.Services{Ready: true, Services: s.Graph.Snapshot()}
	if err := s.Graph.Ready(ctx); err != nil {
		out.Ready, out.Reason = false, errs.From(err).Message
	}
	return out, nil
}

// OpenSession opens a client session, in which retried writes are deduplicated.
func (s *Service) OpenSession(ctx context.Context, _ *operation.Empty) (*api.Session, error) {
	var secret [8]byte
	_, _ = rand.Read(secret[:]) // never fails

	cmd := state.OpenSession(binary.BigEndian.Uint64(secret[:]))
	auth.FromContext(ctx).Sign(&cmd)
	result, err := s.Replica.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	id, err := state.SessionID(result.Data)
	return &api.Session{ID: id}, err
}

// CloseSession closes a client session, which would otherwise remain until native.session_ttl expires.
func (s *Service) CloseSession(ctx context.Context, session *api.Session) (*operation.Empty, error) {
	cmd := state.CloseSession(session.ID)
	auth.FromContext(ctx).Sign(&cmd)
	_, err := s.Replica.Propose(ctx, cmd)
	return &operation.Empty{}, err
}
