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

	"github.com/jackc/pgx/v5/pgproto3"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/operation"
)

// idleInterval is how often a source without changes returns a newer position, and checks its slot and
// tables. Positions cannot be returned as they come: committing one may itself write to the log.
const idleInterval = 10 * time.Second

// Source reads the rows and changes of tables.
var Source = connector.SourceDriver{
	Open: func(ctx context.Context, env connector.Env, position []byte) (connector.Source, error) {
		return openSource(ctx, env, position, idleInterval)
	},
	SlowOpen: "waiting for PostgreSQL, which creates a replication slot only after the transactions that are writing have ended; " +
		"list them with SELECT pid, xact_start, query FROM pg_stat_activity WHERE backend_xid IS NOT NULL, and SELECT * FROM pg_prepared_xacts",
	Check:    checkSource,
	Cleanup:  cleanupSource,
	Retained: retainedBySource,
	Columns:  sourceColumns,
}

// source copies the tables and then follows the slot. It creates the slot before the copy, so the
// changes that follow bring each copied row up to date, whenever it was read.
type source struct {
	env      connector.Env
	db       *session
	slot     *slot
	interval time.Duration

	// ctx ends with Close, or with the error that the monitor has found.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	monitor sync.WaitGroup

	// Only Read uses these.
	at         position
	returned   lsn // with the last batch
	returnedAt time.Time
	tracker    *tracker
	copier     *copier
	follower   *follower
	chunksTurn bool
	// hasJustLooked makes the rows go before the next look at the catalog. A look can change the position, and the next
	// one may be due by the time that is stored.
	hasJustLooked bool
	nextChunk     time.Time

	confirmed atomic.Uint64 // the LSN of the committed position
	retained  atomic.Uint64
	copying   atomic.Bool
	waits     waits

	mu          sync.Mutex
	uncommitted []pendingBatch
}

// pendingBatch is a batch of changes that Read has returned.
type pendingBatch struct {
	end    logPosition
	oldest time.Time // commit time of its first change
}

func openSource(ctx context.Context, env connector.Env, stored []byte, interval time.Duration) (connector.Source, error) {
	db := &session{env: env}
	s := &source{env: env, db: db, slot: newSlot(db), interval: interval}
	s.tracker = &tracker{db: db, slot: s.slot, waits: &s.waits, interval: interval}
	if err := s.prepare(ctx, stored); err != nil {
		db.close()
		return nil, err
	}

	s.copier = &copier{db: db, selection: s.tracker.selection}
	s.copying.Store(s.tracker.plan.Copying())
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	if env.Task.Spec.Follows() {
		s.monitor.Go(s.watch)
	}
	return s, nil
}

// Read implements connector.Source.
func (s *source) Read(ctx context.Context) (connector.Batch, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()

	records, err := s.next(ctx)
	switch {
	case err == nil:
		records = append(records, s.tracker.save(&s.at)...)
		s.copying.Store(s.tracker.plan.Copying())
		s.returned, s.returnedAt = s.at.LSN, time.Now()
		return connector.Batch{Records: records, Position: s.at.encode()}, nil
	case s.ctx.Err() != nil:
		err = context.Cause(s.ctx)
	case errors.As(err, new(*pgproto3.ExceededMaxBodyLenErr)):
		err = cannotResume(s.env, "a row has more than %d MiB as text, which cannot be read: shorten it", maxMessageBytes>>20)
	}
	return connector.Batch{}, err
}

// next returns once there are records, or a position that is worth storing. After the initial copy, chunks and
// changes take turns.
func (s *source) next(ctx context.Context) (records []connector.Record, err error) {
	follows := s.env.Task.Spec.Follows()
	t := s.tracker

	for err == nil && len(records) == 0 {
		switch pause := time.Until(s.nextChunk); {
		case s.ctx.Err() != nil:
			return nil, s.ctx.Err()
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case t.changed:
			return nil, nil
		case follows && !s.hasJustLooked && t.untilDue(s.at.LSN) <= 0:
			s.hasJustLooked = true
			err = t.refresh(ctx, s.at)
		case t.plan.Copying() && (!follows || !t.plan.Following):
			records, err = s.copy(ctx)
		case !follows:
			return nil, io.EOF
		case s.at.LSN != s.returned && time.Since(s.returnedAt) >= s.interval:
			return nil, nil
		case !t.plan.Copying():
			s.waits.set(waitCopy, "")
			records, err = s.follow(ctx, s.interval/10)
		case s.chunksTurn && pause <= 0:
			s.chunksTurn = false
			records, err = s.recopy(ctx)
		default:
			records, err = s.follow(ctx, min(max(pause, gatherTime), s.interval/10))
			s.chunksTurn = err == nil
		}
	}
	return records, err
}

// copy returns the next chunk, or nothing if its table is locked.
func (s *source) copy(ctx context.Context) ([]connector.Record, error) {
	s.hasJustLooked = false

	t := s.tracker
	table := t.tables[t.plan.Current()]
	records, next, err := s.copier.read(ctx, table, *s.at.cursor())
	if sqlState(err) == stateLockTimeout {
		s.postponeCopy(table, "a lock on it (see pg_locks)", s.interval/2)
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("copy %s: %w", table.name, err)
	}
	if err := t.checkLookalike(s.copier.table); err != nil { // the copier may have found further columns
		return nil, err
	}
	s.waits.set(waitCopy, "")

	if s.env.Task.Spec.Follows() {
		log, err := s.db.logState(ctx)
		if err != nil {
			return nil, err
		}
		s.at.Copied = log.End
	}
	*s.at.cursor() = next
	if next.Table != t.plan.Number {
		t.plan, t.changed = t.plan.Advance(), true
	}
	return records, nil
}

// recopy returns the next chunk if that may go between the changes now.
func (s *source) recopy(ctx context.Context) (_ []connector.Record, err error) {
	t, d := s.tracker, s.follower.decoder
	table := t.tables[t.plan.Current()]
	if d.barrier == nil || d.barrier.number != t.plan.Number {
		if d.barrier, err = newBarrier(ctx, s.db, table, t.plan.Number); err != nil {
			return nil, err
		}
	}

	obstacle, err := d.barrier.obstacle(ctx, s.db)
	switch {
	case err != nil:
	case obstacle != "":
		s.postponeCopy(table, obstacle, s.interval/10)
	case s.at.LSN < d.barrier.start || !d.replay.passed.Load():
		s.postponeCopy(table, "the changes that were made before it", s.interval/100)
	default:
		return s.copy(ctx)
	}
	return nil, err
}

func (s *source) postponeCopy(table *sourceTable, obstacle string, pause time.Duration) {
	s.waits.set(waitCopy, fmt.Sprintf("the copy of table %s waits for %s", table.name, obstacle))
	s.nextChunk = time.Now().Add(pause)
}

// follow returns the next changes, or none if there are none within a time.
func (s *source) follow(ctx context.Context, patience time.Duration) ([]connector.Record, error) {
	s.hasJustLooked = false

	if s.follower == nil {
		stream, replay, err := s.slot.stream(ctx, s.at)
		if err != nil {
			return nil, err
		}
		stream.report(s.ctx, func() lsn {
			if !replay.passed.Load() {
				return 0
			}
			return lsn(s.confirmed.Load())
		})
		confirmer := &confirmer{db: s.db, stream: stream}
		s.monitor.Go(func() { confirmer.run(s.ctx, min(statusInterval, s.interval)) })
		s.follower = &follower{stream: stream, decoder: newDecoder(s.tracker, s.at.logPosition, replay)}
	}
	if !s.tracker.plan.Copying() {
		s.follower.decoder.barrier = nil
	}

	changes, err := s.follower.read(ctx, patience)
	if err != nil {
		return nil, err
	}
	s.at.logPosition = s.follower.decoder.at
	if s.at.LSN >= s.at.Copied {
		s.at.Copied = 0
	}
	if len(changes.records) > 0 {
		s.mu.Lock()
		s.uncommitted = append(s.uncommitted, pendingBatch{s.at.logPosition, changes.oldest})
		s.mu.Unlock()
	}
	return changes.records, nil
}

// Committed implements connector.Source. The confirmer moves the slot there.
func (s *source) Committed(stored []byte) {
	var p logPosition
	if json.Unmarshal(stored, &p) != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed.Store(max(s.confirmed.Load(), uint64(p.LSN)))
	for len(s.uncommitted) > 0 {
		if end := s.uncommitted[0].end; end.LSN > p.LSN || (end.LSN == p.LSN && end.Rows > p.Rows) {
			break
		}
		s.uncommitted = s.uncommitted[1:]
	}
}

// Progress implements connector.Source.
func (s *source) Progress() api.Progress {
	progress := api.Progress{Copying: s.copying.Load(), RetainedBytes: s.retained.Load(), Waiting: s.waits.String()}
	if cause := context.Cause(s.ctx); cause != s.ctx.Err() {
		progress.Waiting = "waiting for the sink, to start again because " + cause.Error()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.uncommitted) > 0 {
		progress.Lag = operation.Duration(max(0, time.Since(s.uncommitted[0].oldest)))
	}
	return progress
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
