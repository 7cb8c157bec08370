// Package config is the configuration centre: items by area, group and key, drafted,
// published, rolled back, given to some clients first, inherited from area to area,
// and told to whoever listens.
//
// It owns what a content must look like, how an effective value comes about
// (inheritance, quoted and global groups, gray releases, references), the listeners
// of this node, and three loops on the leader: what is due is published, what is
// too old is forgotten, and so are the reports of nodes that are gone. What is
// replicated is in internal/table, the words on the wire are in api.
//
// A Service is safe for concurrent use; a Listening is read by one goroutine. Doors
// ask the authorizer before they call; the service asks it about secret contents alone. Doors (rest, native) and the
// composition import it.
package config

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// Register declares the tables and commands of the configuration centre. tree is
// what areas.Register gave.
func Register(reg *state.Registry, tree *areas.Registered) { table.Register(reg, tree) }

// Deps are what a Service is wired to.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Keys    *seal.Keyring         // that seal secret contents; nil has none
	Auth    auth.Authorizer       // who may read them, and areas that scopes choose; nil allows everybody
	Clock   clock.Clock           // nil is the system's
	Logger  *slog.Logger          // nil discards
	Metrics prometheus.Registerer // nil is none
}

// Service is the configuration centre of one node.
type Service struct {
	replica replica.Replica
	events  watch.Source
	keys    *seal.Keyring
	auth    auth.Authorizer
	clock   clock.Clock
	log     *slog.Logger
	cfg     atomic.Pointer[Config]
	metrics *metrics

	bell      bell
	cache     cache
	listeners registry
	given     given

	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New makes the service and hangs its loops on the leadership. It is called before
// the replica starts.
func New(d Deps, cfg Config) (*Service, error) {
	if bad := cfg.Validate(); len(bad) > 0 {
		return nil, errors.Join(bad...)
	}

	s := &Service{replica: d.Replica, events: d.Events, keys: d.Keys, auth: d.Auth, clock: d.Clock, log: d.Logger}
	s.cfg.Store(&cfg)
	if s.keys == nil {
		s.keys = seal.NewKeyring()
	}
	if s.auth == nil {
		s.auth = auth.AllowAll{}
	}
	if s.clock == nil {
		s.clock = clock.System()
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}

	s.bell.ch = make(chan struct{})
	s.listeners.init()
	s.metrics = newMetrics(d.Metrics, s)

	s.replica.OnLeader("scheduled configuration releases", s.scheduleLoop)
	s.replica.OnLeader("configuration retention", s.retentionLoop)
	s.replica.OnLeader("stale configuration reports", s.staleReportsLoop)
	return s, nil
}

// SetConfig takes other settings over while the service runs. Only those with the tag live
// may differ from the present ones.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Config gives the settings.
func (s *Service) Config() Config { return *s.cfg.Load() }

// Start begins to follow changes and to report the listeners.
func (s *Service) Start(context.Context) error {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	for _, topic := range []watch.Topic{watch.TopicConfig, areas.Topic} {
		changes := watch.Follow(s.events, watch.Filter{Topic: topic}, 0)
		s.wg.Go(func() { s.follow(ctx, changes) })
	}
	s.wg.Go(func() { s.reportLoop(ctx) })
	return nil
}

// Stop ends what Start began and withdraws the node's report. The replica must
// still run.
func (s *Service) Stop(ctx context.Context) error {
	if s.cancel == nil {
		return nil
	}
	s.cancel()
	s.wg.Wait()
	return s.withdrawReport(ctx)
}

// follow rings the bell at every change. After changes that were missed too: whoever looks
// then sees all of them.
func (s *Service) follow(ctx context.Context, changes *watch.Follower) {
	defer changes.Close()
	for {
		if _, _, err := changes.Next(ctx); err != nil {
			return
		}
		s.bell.ring()
	}
}

// bell wakes everybody who waits for a change.
type bell struct {
	mu sync.Mutex
	ch chan struct{}
}

// next gives a channel that is closed at the next ring. It comes before the look
// at the state, so that no change falls between the two.
func (b *bell) next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ch
}

func (b *bell) ring() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.ch)
	b.ch = make(chan struct{})
}

func (s *Service) view(ctx context.Context, stale bool) (*state.View, error) {
	v, _, err := s.replica.View(ctx, replica.ConsistencyOf(stale))
	return v, err
}

func indexOf(v *state.View) *table.Index { return v.Frozen(table.IndexName).(*table.Index) }

// write proposes a batch.
func (s *Service) write(ctx context.Context, ops ...table.Op) (table.Written, uint64, error) {
	s.metrics.writes.Inc()
	res, err := replica.Submit(ctx, s.replica, table.KindWrite, table.Batch(ops).Encode())
	if err != nil {
		return table.Written{}, 0, err
	}
	w, err := record.Decode[table.Written](res.Data)
	return w, res.Revision, err
}

// one proposes one op and gives the item as it now is.
func (s *Service) one(ctx context.Context, op table.Op) (*api.Item, error) {
	w, _, err := s.write(ctx, op)
	if err != nil {
		return nil, err
	}
	if w.Item == nil {
		return nil, errs.New(errs.Internal, "internal error").Wrap(errors.New("config: the result of a single-item write contains no item"))
	}
	return w.Item, nil
}

func itoa[T int | int64](n T) string { return strconv.FormatInt(int64(n), 10) }
