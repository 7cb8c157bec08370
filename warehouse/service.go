// Package warehouse is the key-value store: small, consistent data with revisions, history, leases and watches.
//
// It validates requests, and implements reads at any revision, watches and the compaction loops. The
// appliers are in internal/table, and the request and response types are in api. All writes go through
// the replicated log. Reads are linearizable on every node unless they ask to be stale.
//
// A Service is safe for concurrent use, but a Watcher must be read by a single goroutine. The gate checks
// permissions before it calls an operation; the service checks only those that depend on a lease's
// attachments. The packages rest and etcd build on the service, and package server wires it into a node.
package warehouse

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strconv"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease"
	"nekoq/services/lease/leasetable"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// SystemPrefix starts the keys that are reserved for the system. It is also reserved without its leading
// slash, because the two look alike in a REST path.
const SystemPrefix = table.SystemPrefix

var systemPrefix, systemEnd = []byte(SystemPrefix), api.PrefixEnd([]byte(SystemPrefix))

// Register declares the store's part of the replicated state. leases is the result of lease.Register.
func Register(reg *state.Registry, leases *leasetable.Owners) { table.Register(reg, leases) }

// KeyRevisionAt returns the key revision that was current at a store revision, unless it has been compacted.
func KeyRevisionAt(v *state.View, storeRevision uint64) (uint64, error) {
	return table.KeyRevisionAt(v, storeRevision)
}

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Events  watch.Source
	Leases  *lease.Service        // nil disables leases, locks and elections
	Storage Storage               // nil disables defragmentation and file sizes
	Clock   clock.Clock           // nil selects the system clock
	Logger  *slog.Logger          // nil discards
	Metrics prometheus.Registerer // nil disables metrics
	// Auth checks the permissions that depend on a lease's attachments, such as to revoke it or keep it
	// alive. Nil allows everything.
	Auth auth.Authorizer
}

// Service is the key-value store on one node.
type Service struct {
	replica replica.Replica
	events  watch.Source
	clock   clock.Clock
	log     *slog.Logger
	cfg     atomic.Pointer[Config]
	metrics *metrics
	shares  userShares
	leases  *lease.Service
	auth    auth.Authorizer
	storage Storage
	// prefixWatches counts the open watches below prefixes with a quota.
	prefixWatches prefixCounts
	lastChanges   lastChangeCache
	progress      progressSchedule
}

// New returns a Service and registers its leader loops. It must be called before the replica starts,
// because a loop that is added during a term does not run until the next one.
func New(d Deps, cfg Config) (*Service, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	s := &Service{replica: d.Replica, events: d.Events, clock: d.Clock, log: d.Logger, leases: d.Leases, auth: d.Auth, storage: d.Storage}
	s.cfg.Store(&cfg)
	s.shares.cfg = &s.cfg
	s.progress.s = s
	s.clock = cmp.Or(s.clock, clock.System())
	s.log = cmp.Or(s.log, slog.New(slog.DiscardHandler))
	s.metrics = newMetrics(d.Metrics, s)
	s.replica.OnLeader("key-value compaction", s.sweepLoop)
	s.replica.OnLeader("key-value space alerts", s.alarmLoop)
	if s.cfg.Load().CompactMode != CompactOff {
		s.replica.OnLeader("automatic key-value compaction", s.compactLoop)
	}
	return s, nil
}

// SetConfig replaces the settings at run time. Only settings tagged live may change.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Limits returns the current settings, so that listeners can reject oversized requests early.
func (s *Service) Limits() Config { return *s.cfg.Load() }

// write proposes a single-key put or delete. rev is the store revision.
func (s *Service) write(ctx context.Context, kind command.Kind, payload []byte) (w table.WriteResult, rev uint64, err error) {
	res, err := s.propose(ctx, kind, payload)
	if err != nil {
		return w, 0, err
	}
	if w, err = table.DecodeWriteResult(res.Data); err != nil {
		return w, 0, err
	}
	return w, res.Revision, nil
}

func (s *Service) propose(ctx context.Context, kind command.Kind, payload []byte) (replica.Result, error) {
	res, err := replica.Submit(ctx, s.replica, kind, payload)
	if err != nil {
		s.metrics.rejected.Inc()
	}
	return res, err
}

func (s *Service) checkKey(key []byte) error {
	if len(key) == 0 {
		return errs.Invalid("key", "", "1 to "+itoa(s.cfg.Load().MaxKeyBytes)+" bytes")
	}
	if int64(len(key)) > s.cfg.Load().MaxKeyBytes {
		return table.TooLarge("key", len(key), s.cfg.Load().MaxKeyBytes)
	}
	if bytes.HasPrefix(key, systemPrefix) || bytes.HasPrefix(key, systemPrefix[1:]) {
		return errs.New(errs.Forbidden, "key: %q is reserved: the prefix %s belongs to the system", key, SystemPrefix).
			With(errs.Detail{Field: "key", Value: string(key), Limit: "a key without the prefix " + SystemPrefix})
	}
	return nil
}

// checkBound validates a bound of a range. Unlike a key, it may be empty or have the system prefix.
func (s *Service) checkBound(field string, b []byte) error {
	if int64(len(b)) > s.cfg.Load().MaxKeyBytes {
		return table.TooLarge(field, len(b), s.cfg.Load().MaxKeyBytes)
	}
	return nil
}

// Status returns the store's size and revisions.
func (s *Service) Status(ctx context.Context, stale bool) (api.Status, error) {
	v, err := s.view(ctx, stale)
	if err != nil {
		return api.Status{}, err
	}
	defer v.Release()

	keys := table.ListedKeys(v.View, v.meta)
	return api.Status{Header: v.header(v.meta.Revision), CompactRevision: v.meta.Compact, Keys: keys, Bytes: v.meta.Bytes}, nil
}

func itoa(n int64) string { return strconv.FormatInt(n, 10) }
