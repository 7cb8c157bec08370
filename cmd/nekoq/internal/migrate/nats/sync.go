package nats

import (
	"context"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/migration/api"
)

func (s *source) Sync(ctx context.Context, run *migrate.Run) error {
	start := time.Now()
	t, moves, err := s.openAndPlan(ctx, run)
	if err != nil {
		return err
	}
	if err := t.discardExcept(ctx, moves); err != nil {
		return err
	}
	if err := t.checkFit(ctx, moves); err != nil {
		return err
	}

	copies, stale, err := t.findStale(ctx, moves)
	if err != nil {
		return err
	}
	run.Lag(int64(len(stale)), "streams")
	for _, m := range stale {
		restored, err := s.copy(ctx, t, m)
		if migrate.IgnoreNotFound(err) != nil { // the next pass discards the copy of a stream that was deleted meanwhile
			return err
		}
		if restored != nil {
			copies = append(copies, restored)
		}
	}

	if run.Mode == migrate.Follow {
		sleep.For(ctx, max(time.Second, time.Since(start))) // a busy stream is always stale, so rest half of the time
		return ctx.Err()
	}
	if run.Mode == migrate.CutOver && run.Record.Phase == api.Copying {
		if err := s.verifyIdleConsumers(ctx, t, moves, copies); err != nil {
			return err
		}
	}
	return t.makeDurable(ctx, copies)
}

// findStale returns the copies that are current, and the streams that must be copied.
func (t *target) findStale(ctx context.Context, moves []move) (current []*stream, stale []move, err error) {
	isStale := map[string]bool{}
	for _, m := range moves {
		name, record := m.Config.Name, m.record
		losesOrigin := m.Config.Mirror != nil && isStale[m.Config.Mirror.Name] // it would take many seconds to find the new one

		var existing *stream
		if m.isCopied() && !losesOrigin {
			if existing, err = t.stream(ctx, name); err != nil {
				return nil, nil, err
			}
		}

		isStale[name] = existing == nil || existing.fingerprint() != record.Copy ||
			existing.Config.AllowMsgSchedules != m.Config.AllowMsgSchedules // staged by an earlier release
		if isStale[name] {
			stale = append(stale, m)
		} else {
			current = append(current, existing)
		}
	}
	return current, stale, nil
}

// copy replaces the copy of a stream. The old one stays until the snapshot is complete.
func (s *source) copy(ctx context.Context, t *target, m move) (restored *stream, err error) {
	name := m.Config.Name
	t.run.Progress("reading stream %s: %d messages", name, m.State.Msgs)
	snap, err := s.conn.snapshot(ctx, m.stream)
	if err != nil {
		return nil, err
	}
	defer snap.close()
	if err := t.checkSnapshot(snap); err != nil {
		return nil, err
	}

	if keep, err := t.mustKeep(ctx, m.record, m.consumers); keep || err != nil {
		return nil, err
	}
	delete(s.verified, name)
	if err := t.removeCopy(ctx, name, m.record); err != nil {
		return nil, err
	}
	record := copyRecord{Created: m.Created, Bytes: m.State.Bytes, Last: m.State.LastSeq, Config: m.Config}
	if err := t.run.Track(ctx, object(typeCopy, name, record)); err != nil {
		return nil, err
	}

	if restored, err = t.createCopy(ctx, m, snap); err != nil {
		return nil, err
	}
	record.Original, record.Copy = m.fingerprint(), restored.fingerprint()
	return restored, t.run.Track(ctx, object(typeCopy, name, record))
}

// discardExcept deletes the copies of all other streams than those in moves.
func (t *target) discardExcept(ctx context.Context, moves []move) error {
	records, err := tracked[*copyRecord](t.run, typeCopy)
	if err != nil {
		return err
	}
	for _, m := range moves {
		delete(records, m.Config.Name)
	}

	for _, name := range sortedKeys(records) {
		if keep, err := t.mustKeep(ctx, records[name], nil); err != nil {
			return err
		} else if keep {
			continue
		}

		if err := t.removeCopy(ctx, name, records[name]); errs.Has(err, errs.AlreadyExists) {
			t.run.Notef("stream %q stays in NekoQ, because a client has created or changed it", name)
		} else if err != nil {
			return err
		}
		if err := t.run.Untrack(ctx, typeCopy, name); err != nil {
			return err
		}
	}
	return nil
}

// mustKeep reports whether a copy has a consumer that a client of NekoQ has declared or uses, and that the next
// copy, which has the given consumers, would not bring back. Only the mode Follow goes on without that stream.
func (t *target) mustKeep(ctx context.Context, record *copyRecord, next map[string]*server.ConsumerInfo) (bool, error) {
	if record == nil || record.Copy == "" || t.run.Mode == migrate.Abort {
		return false, nil
	}
	copied, err := t.stream(ctx, record.Config.Name)
	if err != nil || copied == nil || !isStaged(&copied.Config) {
		return false, err
	}

	for _, name := range sortedKeys(copied.consumers) {
		c := copied.consumers[name]
		hasClient := c.Config.Metadata[stagedKey] == "" || c.NumWaiting > 0 || c.PushBound
		staysPaused := next[name] != nil && isPausedByMigration(c.Config)
		if !hasClient || staysPaused || isTransient(c.Config) || feedsStream(c.Config) {
			continue
		}

		const reason = "a client of NekoQ has declared or uses it, so the copy of its stream cannot be updated; stop that client, and delete the consumer in NekoQ"
		if t.run.Mode != migrate.Follow {
			return true, errs.New(errs.FailedPrecond, "consumer %q: %s", consumerName(c), reason)
		}
		t.run.Report.Change("consumer", consumerName(c), reason)
		return true, nil
	}
	return false, nil
}

func (t *target) removeCopy(ctx context.Context, name string, record *copyRecord) error {
	return t.run.Retry(ctx, func() error { return t.deleteCopy(ctx, name, record != nil && record.Copy == "") })
}

func (*source) Discard(ctx context.Context, run *migrate.Run) error {
	t, err := openTarget(ctx, run)
	if err != nil {
		return err
	}
	return t.discardExcept(ctx, nil)
}
