package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/operation"
)

// idleInterval is how often a source without changes returns a newer position, and checks its slot and
// publication. Positions cannot be returned as they come: committing one may itself write to the log.
const idleInterval = 10 * time.Second

// Source reads the rows and changes of tables.
var Source = connector.SourceDriver{
	Open: func(ctx context.Context, env connector.Env, position []byte) (connector.Source, error) {
		return openSource(ctx, env, position, idleInterval)
	},
	SlowOpen: "waiting for PostgreSQL, which creates a replication slot only after the transactions that are writing have ended; " +
		"list them with SELECT pid, xact_start, query FROM pg_stat_activity WHERE backend_xid IS NOT NULL",
	Check:    checkSource,
	Cleanup:  cleanupSource,
	Retained: retainedBySource,
}

// needsReset returns the error for a task that cannot go on without losing changes.
func needsReset(env connector.Env, format string, args ...any) error {
	return connector.Permanent(fmt.Errorf("%s; start over with `nekoq pipeline reset %s`", fmt.Sprintf(format, args...), env.Task.Pipeline))
}

// source copies the tables and then follows the slot. It creates the slot before the copy, so the
// changes that follow bring each copied row up to date, whenever it was read.
type source struct {
	env      connector.Env
	db       *session
	slot     *slot
	tables   []*sourceTable
	interval time.Duration

	// ctx ends with Close, or with the error that the monitor has found.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	monitor sync.WaitGroup

	// Only Read uses these.
	at       position
	started  bool // whether the runtime has a position
	copier   *copier
	follower *follower

	confirmed atomic.Uint64 // the LSN of the committed position
	retained  atomic.Uint64
	copying   atomic.Bool

	mu          sync.Mutex
	uncommitted []pendingBatch
}

// pendingBatch is a batch of changes that Read has returned.
type pendingBatch struct {
	end    position
	oldest time.Time // commit time of its first change
}

func openSource(ctx context.Context, env connector.Env, stored []byte, interval time.Duration) (connector.Source, error) {
	db := &session{env: env}
	s := &source{env: env, db: db, slot: newSlot(db), interval: interval, started: len(stored) > 0}
	if err := s.prepare(ctx, stored); err != nil {
		db.close()
		return nil, err
	}

	s.copier = &copier{db: db}
	s.copying.Store(s.at.Copy != nil)
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	if env.Task.Spec.Follows() {
		start := s.at
		s.monitor.Go(func() { s.watch(start) })
	}
	return s, nil
}

// prepare finds the tables and the starting position.
func (s *source) prepare(ctx context.Context, stored []byte) error {
	spec := &s.env.Task.Spec
	if s.started {
		err := json.Unmarshal(stored, &s.at)
		if err != nil || s.at.Copy != nil && !s.at.Copy.valid(len(spec.Source.Postgres.Tables)) || spec.Follows() && s.at.LSN == 0 {
			return needsReset(s.env, "the stored position does not fit this source and mode")
		}
		s.confirmed.Store(uint64(s.at.LSN))
		if spec.Follows() {
			if err := s.slot.verify(ctx, s.at); err != nil {
				return err
			}
		}
	}

	tables, problems, err := inspectSource(ctx, s.slot, !s.started)
	if err != nil {
		return err
	}
	if len(problems) > 0 {
		return problemError(problems[0])
	}
	s.tables = tables

	if !s.started && spec.Follows() {
		if s.at, err = s.slot.create(ctx, tables); err != nil {
			return err
		}
	}
	if !s.started && spec.Copies() {
		s.at.Copy = &copyPosition{}
	}
	if spec.Follows() {
		return s.slot.verifyPublication(ctx, s.at, tables)
	}
	return nil
}

// Read implements connector.Source.
func (s *source) Read(ctx context.Context) (connector.Batch, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()

	var records []connector.Record
	var err error
	switch {
	case s.ctx.Err() != nil:
		err = s.ctx.Err()
	case !s.started:
		s.started = true
	case s.at.Copy != nil:
		records, err = s.copy(ctx)
	case s.env.Task.Spec.Follows():
		records, err = s.follow(ctx)
	default:
		err = io.EOF
	}

	switch {
	case err == nil:
		return connector.Batch{Records: records, Position: s.at.encode()}, nil
	case s.ctx.Err() != nil:
		err = context.Cause(s.ctx)
	case isTooLarge(err):
		err = needsReset(s.env, "a row has more than %d MiB as text, which cannot be read: shorten it", maxMessageBytes>>20)
	}
	return connector.Batch{}, err
}

func (s *source) copy(ctx context.Context) ([]connector.Record, error) {
	table := s.tables[s.at.Copy.Table]
	records, next, err := s.copier.read(ctx, table, *s.at.Copy)
	if err != nil {
		return nil, fmt.Errorf("copy %s: %w", table.name, err)
	}

	if s.at.Copy = &next; next.Table == len(s.tables) {
		s.at.Copy = nil
		s.copying.Store(false)
	}
	return records, nil
}

func (s *source) follow(ctx context.Context) ([]connector.Record, error) {
	if s.follower == nil {
		stream, err := s.slot.stream(ctx, s.at, &s.confirmed)
		if err != nil {
			return nil, err
		}
		s.follower = newFollower(stream, newDecoder(s.db, s.tables, s.at), s.interval)
	}

	changes, err := s.follower.read(ctx)
	if err != nil {
		return nil, err
	}
	s.at = s.follower.decoder.at
	if len(changes.records) > 0 {
		s.mu.Lock()
		s.uncommitted = append(s.uncommitted, pendingBatch{s.at, changes.oldest})
		s.mu.Unlock()
	}
	return changes.records, nil
}

// Committed implements connector.Source. The stream reports the LSN with its next status message.
func (s *source) Committed(stored []byte) {
	var p position
	if json.Unmarshal(stored, &p) != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed.Store(max(s.confirmed.Load(), uint64(p.LSN)))
	for len(s.uncommitted) > 0 {
		if end := s.uncommitted[0].end; end.LSN > p.LSN || end.LSN == p.LSN && end.Rows > p.Rows {
			break
		}
		s.uncommitted = s.uncommitted[1:]
	}
}

// Progress implements connector.Source.
func (s *source) Progress() api.Progress {
	progress := api.Progress{Copying: s.copying.Load(), RetainedBytes: s.retained.Load()}

	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.uncommitted) > 0 {
		progress.Lag = operation.Duration(max(0, time.Since(s.uncommitted[0].oldest)))
	}
	return progress
}

// watch measures the slot, and fails the source if a table has left the publication. The stream would
// not say so: a table that was dropped and created again merely seems to have no changes.
func (s *source) watch(start position) {
	ticker := time.NewTicker(s.interval)
	defer ticker.Stop()
	for {
		// A runtime of an earlier epoch may have created its slot after this one looked.
		_ = s.slot.dropBefore(s.ctx, s.env.Task.Epoch)
		if bytes, err := s.slot.retained(s.ctx); err == nil {
			s.retained.Store(bytes)
		}
		select {
		case <-s.ctx.Done():
			return
		case <-ticker.C:
		}

		err := s.slot.verifyPublication(s.ctx, start, s.tables)
		if connector.IsPermanent(err) || errors.Is(err, errNoTable) {
			s.cancel(err)
		}
	}
}

// Close implements connector.Source.
func (s *source) Close() error {
	s.cancel(nil)
	s.monitor.Wait()
	if s.follower != nil {
		s.follower.stream.close()
	}
	s.db.close()
	return nil
}
