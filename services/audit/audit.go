// Package audit answers who has done what: every change of keys, configuration, topics, jobs,
// identities and the cluster, with who, from where, by which door and when.
//
// Changes are noted by appliers (state.Tx.Note) and written by the state machine with the change
// itself (internal/table). What changes nothing, refusals and reads that people ask about later,
// comes here from the doors, is gathered for a second and proposed as one command, so that nobody
// can fill the log with it. The leader makes room by age and size.
//
// A Service is safe for concurrent use. Only package server makes one.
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
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Register declares the tables and makes the state machine keep what commands change.
func Register(reg *state.Registry) { table.Register(reg) }

// Deps is what a Service is made of.
type Deps struct {
	Replica replica.Replica
	Clock   clock.Clock
	Logger  *slog.Logger
}

// Service is the audit on one node.
type Service struct {
	deps    Deps
	cfg     atomic.Pointer[Config]
	changed leader.Signal // the settings have changed
	seen    gathered
}

// New makes the service. Its work on the leader begins with the leadership.
func New(d Deps, cfg Config) *Service {
	s := &Service{deps: d, changed: leader.NewSignal(), seen: gathered{wake: make(chan struct{}, 1)}}
	s.cfg.Store(&cfg)
	d.Replica.OnLeader("audit", s.lead)
	return s
}

// SetConfig takes over new settings.
func (s *Service) SetConfig(cfg Config) {
	s.cfg.Store(&cfg)
	s.changed.Notify()
}

// Operations are what the service can do.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{api.List.Do(s.list), api.Verify.Do(s.verify), api.Export.Send(s.export)}
}

// upkeep is how often the leader looks whether old lines must make room.
const upkeep = 30 * time.Second

// lead has the whole cluster follow the leader's settings.
func (s *Service) lead(ctx context.Context, _ uint64) {
	loop := leader.Loop{Clock: s.deps.Clock, Interval: upkeep, Signal: s.changed}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if err := s.maintain(ctx); err != nil && ctx.Err() == nil {
			s.deps.Logger.Warn("audit log maintenance failed; retrying", "error", err, "pause", upkeep)
		}
		return leader.Wait()
	})
}

func (s *Service) maintain(ctx context.Context) error {
	ctx = replica.AsNode(ctx, "audit")
	if err := s.spreadSettings(ctx); err != nil {
		return err
	}
	for {
		keep, err := s.findExcess(ctx)
		if err != nil || keep == 0 {
			return err
		}
		trimmed, _, err := replica.SubmitFor[table.Trimmed](replica.Essential(ctx), s.deps.Replica, table.KindTrim, &table.Trim{Keep: keep})
		if err != nil || trimmed.Blocks == 0 {
			return err
		}
	}
}

// spreadSettings tells the cluster whether lines are kept, and makes the salt of their hashes.
func (s *Service) spreadSettings(ctx context.Context) error {
	view, _, err := s.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	defer view.Release()
	have, ok, err := table.ReadSettings(view)
	want := table.Settings{Off: !s.cfg.Load().Enabled, Salt: bytes.Clone(have.Salt)}
	if err != nil || ok && have.Off == want.Off {
		return err
	}

	if !ok {
		want.Salt = make([]byte, 16)
		_, _ = rand.Read(want.Salt) // never fails (crypto/rand)
	}
	_, err = replica.Submit(ctx, s.deps.Replica, table.KindSettings, record.Encode(&want))
	return err
}

func (s *Service) findExcess(ctx context.Context) (keep uint64, err error) {
	view, _, err := s.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return 0, err
	}
	defer view.Release()
	cfg := s.cfg.Load()
	return table.FindTrimPoint(view, uint64(cfg.MaxBytes), s.deps.Clock.Now().Add(-cfg.MaxAge).UnixMilli())
}

// Subjects gives the audit to the stream of changes: readers are told how far it has come.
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

// errHead is for a head that no answer gave.
func errHead(text string) error {
	return errs.Invalid("head", text, "the head hash of an earlier verification, such as 4711-9f86d0…")
}
