// Package config is the configuration centre. It stores items by area, group and key, with drafts,
// releases, rollbacks and canary releases. Areas inherit items from their ancestors, and clients can
// listen for changes.
//
// This package validates contents, computes effective values (inheritance, included and global groups,
// canary releases, references) and tracks this node's listening clients. Three leader loops publish
// scheduled releases, delete expired releases and delete stale listener reports. The replicated state is
// in internal/table, and the request and response types are in api.
//
// A Service is safe for concurrent use; a Listening is not. The gate authorizes requests before they
// reach the service. The service checks only the permissions that the gate cannot derive from a request:
// for secrets, for areas selected by scopes, and for references in imported or cloned contents.
package config

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/wake"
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

// Register declares the tables and commands of the configuration centre. tree is the result of areas.Register.
func Register(reg *state.Registry, tree *areas.Registered) { table.Register(reg, tree) }

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Keys    *seal.Keyring         // encrypts secret contents; nil is an empty keyring
	Auth    auth.Authorizer       // nil allows everything
	Clock   clock.Clock           // nil selects the system clock
	Logger  *slog.Logger          // nil discards
	Metrics prometheus.Registerer // nil registers no metrics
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

	notifier   wake.Broadcast
	cache      effectiveCache
	listeners  listenerRegistry
	versions   versionCache
	items      itemLimiter
	dependants dependantsChecker
	uses       useCache

	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns a service and registers its leader loops. It must be called before the replica starts,
// because a loop that is added during a term does not run until the next one.
func New(d Deps, cfg Config) (*Service, error) {
	if bad := cfg.Validate(); len(bad) > 0 {
		return nil, errors.Join(bad...)
	}

	s := &Service{replica: d.Replica, events: d.Events, keys: d.Keys, auth: d.Auth, clock: d.Clock, log: d.Logger}
	s.cfg.Store(&cfg)
	s.keys = cmp.Or(s.keys, seal.NewKeyring())
	s.auth = cmp.Or[auth.Authorizer](s.auth, auth.AllowAll{})
	s.clock = cmp.Or(s.clock, clock.System())
	s.log = cmp.Or(s.log, slog.New(slog.DiscardHandler))

	s.items = itemLimiter{cfg: &s.cfg, view: s.view}
	s.dependants.service = s
	s.listeners.entries = map[listenerKey]*listenerEntry{}
	s.metrics = newMetrics(d.Metrics, s)

	s.replica.OnLeader("scheduled configuration releases", s.scheduleLoop)
	s.replica.OnLeader("configuration retention", s.retentionLoop)
	s.replica.OnLeader("stale configuration reports", s.staleReportsLoop)
	return s, nil
}

// SetConfig replaces the settings at run time. Only fields with the tag live may change.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Config returns the current settings.
func (s *Service) Config() Config { return *s.cfg.Load() }

// Start starts the goroutines that watch for changes, index references and report this node's listening clients.
func (s *Service) Start(context.Context) error {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	for _, topic := range []watch.Topic{watch.TopicConfig, areas.Topic} {
		changes := watch.Follow(s.events, watch.Filter{Topic: topic}, 0)
		s.wg.Go(func() { s.notifyOnChange(ctx, changes) })
	}
	s.wg.Go(func() { s.reportLoop(ctx) })
	s.wg.Go(func() { s.dependants.indexReferences(ctx) })
	return nil
}

// Stop stops the goroutines and deletes this node's listener report. The replica must still be running.
func (s *Service) Stop(ctx context.Context) error {
	if s.cancel == nil {
		return nil
	}
	s.cancel()
	s.wg.Wait()
	return s.withdrawReport(ctx)
}

// notifyOnChange wakes all waiters after each change. Missed events need no special handling, because a
// waiter reads the whole current state.
func (s *Service) notifyOnChange(ctx context.Context, changes *watch.Follower) {
	defer changes.Close()
	for {
		if _, _, err := changes.Next(ctx); err != nil {
			return
		}
		s.notifier.Notify()
	}
}

func (s *Service) view(ctx context.Context, stale bool) (*state.View, error) {
	v, _, err := s.replica.View(ctx, replica.ConsistencyOf(stale))
	return v, err
}

func indexOf(v *state.View) *table.Index { return v.Frozen(table.IndexName).(*table.Index) }

// written is the outcome of a batch.
type written struct {
	table.WriteResult
	revision uint64
	problems []string // from the check of dependants

	draftWarning string // for a batch of one op
}

// write proposes ops as one atomic batch, unless they would break a dependant. Every change of an item goes through it,
// and it sets their fields UsedBy and Force.
func (s *Service) write(ctx context.Context, ops ...table.Op) (written, error) {
	var reason *use
	var draftWarning string
	err := withReviewSet(ctx, s, func(r *reviewSet) error {
		markForced(ctx, r.view, ops)
		r.mark(ops)
		reason = r.firstUse(ops)
		if len(ops) == 1 {
			draftWarning = staleReporter{ctx, s}.draftWarning(r.view, &ops[0])
		}
		return nil
	})
	if err != nil {
		return written{}, err
	}

	release, err := s.items.admitOps(ctx, ops)
	if err != nil {
		return written{}, err
	}
	defer release()

	s.metrics.writes.Inc()
	res, problems, err := replica.SubmitChecked(ctx, s.replica, &s.dependants, table.KindWrite, table.Batch(ops).Encode())
	if api.NeedsReview(err) && replica.DraftOf(ctx) == nil {
		s.metrics.unreviewed.Inc()
	}
	if api.NeedsReview(err) && reason != nil {
		err = withReferrer(ctx, s.auth, err, reason.referrer)
	}
	if err != nil {
		return written{}, err
	}

	result, err := record.Decode[table.WriteResult](res.Data)
	return written{result, res.Revision, problems, draftWarning}, err
}

// writeOne proposes one op and returns the updated item.
func (s *Service) writeOne(ctx context.Context, op table.Op) (*api.Item, error) {
	ops := []table.Op{op}
	w, err := s.write(ctx, ops...)
	if err != nil {
		return nil, err
	}
	if w.Item == nil {
		return nil, errs.New(errs.Internal, "internal error").Wrap(errors.New("config: the result of a single-item write contains no item"))
	}
	w.Item.Warnings = staleReporter{ctx, s}.afterWrite(w.Item)
	w.Item.Problems = w.problems
	if w.draftWarning != "" {
		w.Item.Problems = append(w.Item.Problems, w.draftWarning)
	}
	w.Item.Review = ops[0].UsedBy
	return w.Item, nil
}

func itoa[T int | int64](n T) string { return strconv.FormatInt(int64(n), 10) }
