// Package audit is the audit log. It records every change of keys, configuration, topics, jobs, users and
// the cluster, with the actor, client address, listener and time.
//
// Appliers note changes with state.Tx.Note, and the state machine writes the entries atomically with the
// change (see internal/table). Rejected requests and sensitive reads change nothing, so listeners report
// them to Service.Note. They are batched for a second and proposed as one command, so that they cannot
// flood the Raft log. The leader trims the audit log by age and size.
//
// A Service is safe for concurrent use. Only package server creates one.
package audit

import (
	"bytes"
	"context"
	"crypto/rand"
	"log/slog"
	"sync/atomic"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/audit/api"
	"nekoq/services/audit/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Register declares the tables and makes the state machine record the changes of commands.
func Register(reg *state.Registry) { table.Register(reg) }

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Clock   clock.Clock
	Logger  *slog.Logger
	// KeyRevisionAt converts a store revision to a key revision. It may be nil.
	KeyRevisionAt func(v *state.View, storeRevision uint64) (uint64, error)
}

// Service serves the audit log on one node.
type Service struct {
	deps          Deps
	cfg           atomic.Pointer[Config]
	configChanged leader.Signal
	pending       batch
}

// New returns a service and registers its leader loop.
func New(d Deps, cfg Config) *Service {
	s := &Service{deps: d, configChanged: leader.NewSignal()}
	s.pending = batch{wake: leader.NewSignal(), lines: map[mergeKey]*table.RequestLine{}}
	s.cfg.Store(&cfg)
	d.Replica.OnLeader("audit", s.maintenanceLoop)
	return s
}

// SetConfig replaces the settings at run time.
func (s *Service) SetConfig(cfg Config) {
	s.cfg.Store(&cfg)
	s.configChanged.Notify()
}

// Operations returns the service's operations, bound to their handlers.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{api.List.Do(s.list), api.Verify.Do(s.verify), api.Export.Send(s.export)}
}

// maintenanceInterval is how often the leader checks for entries to trim.
const maintenanceInterval = 30 * time.Second

// maintenanceLoop runs on the leader. It applies the leader's settings to the whole cluster and trims old entries.
func (s *Service) maintenanceLoop(ctx context.Context, _ uint64) {
	loop := leader.Loop{Clock: s.deps.Clock, Interval: maintenanceInterval, Signal: s.configChanged}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if err := s.maintain(ctx); err != nil && ctx.Err() == nil {
			s.deps.Logger.Warn("audit log maintenance failed; retrying", "error", err, "pause", maintenanceInterval)
		}
		return leader.Wait()
	})
}

func (s *Service) maintain(ctx context.Context) error {
	ctx = replica.AsNode(ctx, "audit")
	if err := s.replicateSettings(ctx); err != nil {
		return err
	}
	for {
		keep, err := s.findTrimPoint(ctx)
		if err != nil || keep == 0 {
			return err
		}
		trimmed, _, err := replica.SubmitFor[table.Trimmed](ctx, s.deps.Replica, table.KindTrim, &table.Trim{Keep: keep})
		if err != nil || trimmed.Blocks == 0 {
			return err
		}
	}
}

// replicateSettings proposes this node's audit.enabled if the stored setting differs. The first time, it
// also generates the salt for fingerprints.
func (s *Service) replicateSettings(ctx context.Context) error {
	view, _, err := s.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	defer view.Release()
	stored, ok, err := table.ReadSettings(view)
	want := table.Settings{Disabled: !s.cfg.Load().Enabled, Salt: bytes.Clone(stored.Salt)}
	if err != nil || (ok && stored.Disabled == want.Disabled) {
		return err
	}

	if !ok {
		want.Salt = make([]byte, 16)
		_, _ = rand.Read(want.Salt) // never fails (crypto/rand)
	}
	_, err = replica.Submit(ctx, s.deps.Replica, table.KindSettings, record.Encode(&want))
	return err
}

func (s *Service) findTrimPoint(ctx context.Context) (keep uint64, err error) {
	view, _, err := s.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return 0, err
	}
	defer view.Release()
	cfg, now := s.cfg.Load(), time.Unix(0, state.RetentionTime(view, s.deps.Clock.Now().UnixNano()))
	return table.FindTrimPoint(view, uint64(cfg.MaxBytes), now.Add(-cfg.MaxAge).UnixMilli())
}

// Subjects returns the change stream's subject "audit", whose state is the number of the last entry.
func (s *Service) Subjects() []console.Subject {
	return []console.Subject{{
		Kind:  "audit",
		Needs: func(string) []auth.Demand { return api.List.Needs(&api.ListRequest{}) },
		State: func(ctx context.Context) (any, error) {
			view, _, err := s.deps.Replica.View(ctx, replica.Stale)
			if err != nil {
				return nil, err
			}
			defer view.Release()
			extent, err := table.Measure(view)
			return struct {
				Last uint64 `json:"last"`
			}{extent.Last}, err
		},
	}}
}
