package upload

import (
	"context"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// heartbeatInterval is how often an idle cluster uploads, so that a standby can tell it from a broken one.
const heartbeatInterval = time.Minute

// logUploader uploads the applied log in segments.
type logUploader struct {
	*term
	busy clock.Mutex // guards the fields below

	position   uint64 // index of the last stored entry
	positioned bool
	inherited  backuprepo.Segment // the last that was stored before this term, or the zero one
	afterGap   bool               // the entry at position is not stored
	periodicTo uint64             // the entries up to this index need no upload of their own
	uploadedAt time.Time          // zero until a segment was stored and read back
	unfinished *logEnd            // of an upload of new entries that has failed
}

// logEnd is where an upload ends.
type logEnd struct {
	state.Hash
	time time.Time // the entries up to there have every write that was acknowledged before it
}

// step uploads if a client may have written, or a heartbeat is due.
func (l *logUploader) step(ctx context.Context) error {
	l.busy.Lock()
	defer l.busy.Unlock()
	if !l.events.pending() && time.Since(l.uploadedAt) < heartbeatInterval && l.onlyPeriodic() {
		l.health.setLag(0)
		return nil
	}
	return l.upload(ctx)
}

// keepUp repeats step while the event logs have a backlog. Each one also uploads the new entries.
func (l *logUploader) keepUp(ctx context.Context) error {
	for {
		err := l.step(ctx)
		if err != nil || !l.events.more.Swap(false) {
			return err
		}
		l.health.record(ctx, uploadingLog, nil)
	}
}

func (l *logUploader) close() {
	l.busy.Lock()
	defer l.busy.Unlock()
	l.events.close()
}

// Flush uploads the last writes of a leader that is about to stop.
func (u *Uploader) Flush(ctx context.Context) {
	if t := u.term.Load(); t != nil && t.log != nil {
		u.health.record(ctx, uploadingLog, t.log.step(ctx))
	}
}

// flush uploads the whole applied log.
func (l *logUploader) flush(ctx context.Context) error {
	l.busy.Lock()
	defer l.busy.Unlock()
	return l.upload(ctx)
}

// onlyPeriodic reports whether the entries that are not stored yet are all housekeeping, which can wait.
func (l *logUploader) onlyPeriodic() bool {
	applied, _ := l.Machine.Applied()
	l.periodicTo = max(l.periodicTo, l.position)
	for l.periodicTo < applied {
		_, data, err := l.Log.Entry(l.periodicTo + 1)
		if err != nil {
			return false
		}
		if data != nil && !l.Machine.IsPeriodic(data) {
			return false
		}
		l.periodicTo++
	}
	return true
}

// upload stores the log up to the entry that is applied now.
func (l *logUploader) upload(ctx context.Context) error {
	l.health.fallBehind()
	if err := l.findPosition(ctx); err != nil {
		return err
	}
	if v := l.judgeForks(); v.mustYield() {
		return l.forkError(v)
	}

	// A failed upload is repeated as it was. Its changes of the event logs were read at its time, so a segment
	// that added the newer entries would offer moments whose messages it lacks.
	if l.unfinished != nil {
		if err := l.uploadTo(ctx, *l.unfinished); err != nil {
			return err
		}
	}
	if err := l.events.prepare(ctx, l.inherited, l.position); err != nil {
		return err
	}

	// After a linearizable read, the state has every write that was acknowledged before it, even by a new leader.
	start := time.Now()
	now := l.Clock.Now()
	if err := replica.WithView(ctx, l.Replica, replica.Linearizable, func(*state.View) error { return nil }); err != nil {
		return err
	}
	hash, err := l.Machine.Hash(ctx, false /* content */)
	if err != nil {
		return err
	}

	l.events.collect(ctx, now, hash.Index > l.position)
	if err := l.uploadTo(ctx, logEnd{hash, now}); err != nil {
		return err
	}
	l.health.setLag(time.Since(start))
	return nil
}

// uploadTo stores the log up to end. Without new entries, it stores one empty segment: the heartbeat.
func (l *logUploader) uploadTo(ctx context.Context, end logEnd) error {
	hasNewEntries := end.Index > l.position
	for {
		if err := l.uploadSegment(ctx, end.Hash, end.time); err != nil {
			if hasNewEntries {
				l.unfinished = &end
			}
			return err
		}
		if l.position == end.Index {
			l.unfinished = nil
			return nil
		}
	}
}

// uploadSegment stores the next segment. If its entries are trimmed already, it leaves a gap up to end.
func (l *logUploader) uploadSegment(ctx context.Context, end state.Hash, now time.Time) error {
	s, content, err := l.nextSegment(end, now)
	if errs.Has(err, errs.Compacted) {
		l.Logger.Warn("backup: the log was trimmed before it could be uploaded; a full backup closes the gap", "from", l.position+1, "to", end.Index)
		l.position = end.Index
		l.afterGap = true
		s, content, err = l.nextSegment(end, now)
	}
	if err != nil {
		return err
	}
	return l.store(ctx, s, content)
}

// findPosition finds where the stored log ends, once in a term.
func (l *logUploader) findPosition(ctx context.Context) error {
	if l.positioned {
		return nil
	}
	applied, _ := l.Machine.Applied()
	last, err := l.lastSegment(ctx, applied)
	if err != nil {
		return err
	}

	content, err := l.contentOf(ctx, last)
	if err != nil {
		return err
	}

	switch {
	case last.Last == 0: // the stored log begins here
		l.position = applied
		l.afterGap = true
	case last.Last > applied || (content != nil && l.contradicts(last, content)):
		return errs.New(errs.Conflict, "object %s does not fit this node's log; "+
			"a cluster that was started from an older copy of its disks needs a new backup.url", l.repo.Path(last.Name()))
	default:
		l.position = last.Last
	}
	l.positioned = true
	l.inherited = last

	if uploaded := l.uploaded.Load(); last.Last < uploaded {
		l.checker.losses.uploadedBefore.Store(&hole{last.Last + 1, uploaded})
	}
	return nil
}

// contentOf reads a segment. It returns nil for the zero one, and for one that is unusable.
func (l *logUploader) contentOf(ctx context.Context, s backuprepo.Segment) (*backuprepo.Content, error) {
	if s.Last == 0 {
		return nil, nil
	}
	content, err := l.repo.GetSegment(ctx, s)
	if err != nil {
		_, err = l.verdictOf(err)
		return nil, err
	}
	return &content, nil
}

// lastSegment returns the last stored segment, or the zero one. It looks back from an index in growing steps,
// since listing the whole log takes long.
func (l *logUploader) lastSegment(ctx context.Context, index uint64) (backuprepo.Segment, error) {
	for back := uint64(256); ; back *= 16 {
		from := index - min(back, index)
		var last backuprepo.Segment
		for s, err := range l.repo.Segments(ctx, from, nil) {
			if err != nil {
				return backuprepo.Segment{}, err
			}
			last = s
		}
		if last.Last > 0 || from == 0 {
			return last, nil
		}
	}
}

// nextSegment reads the entries after the position, up to end, which was current at the time now.
func (l *logUploader) nextSegment(end state.Hash, now time.Time) (backuprepo.Segment, *backuprepo.Content, error) {
	s := backuprepo.Segment{First: l.position + 1, Last: l.position, Time: now}
	content := &backuprepo.Content{Chain: end.Chain, AfterGap: l.afterGap}
	for ; s.Last < end.Index && s.Bytes < backuprepo.SegmentBytes; s.Last++ {
		term, data, err := l.Log.Entry(s.Last + 1)
		if err != nil {
			return s, nil, err
		}
		if data != nil {
			content.Entries = append(content.Entries, backuprepo.Entry{Index: s.Last + 1, Term: term, Data: data})
			s.Bytes += int64(len(data))
		}
	}

	// A segment that is cut short has the hash and the time of its own last entry.
	if s.Last < end.Index {
		content.Chain, _ = l.Machine.ChainAt(s.Last)
		_ = command.ParseBatch(content.Entries[len(content.Entries)-1].Data, func(cmd *command.Command) error {
			s.Time = time.Unix(0, cmd.Time)
			return nil
		})
	}
	s.Time = s.Time.UTC().Truncate(time.Millisecond)
	return s, content, nil
}

func (l *logUploader) store(ctx context.Context, s backuprepo.Segment, content *backuprepo.Content) (err error) {
	c := l.catalog.get()
	if len(c.Bases) > 0 {
		content.Base = c.Newest().Name()
	}
	l.events.addTo(&s, content, c.Newest().Index)
	if content.ClusterVersion, err = replica.Read(ctx, l.Replica, replica.Stale, (*state.View).ClusterVersion); err != nil {
		return err
	}

	start := time.Now()
	if err := l.put(ctx, s, content); err != nil {
		return err
	}
	took := time.Since(start)
	if l.uploadedAt.IsZero() {
		if err := l.readBack(ctx, s.Name()); err != nil {
			return err
		}
	}

	if s.Last != l.position { // an empty segment leaves the position right after the gap
		l.afterGap = false
	}
	l.position = s.Last
	l.uploadedAt = time.Now()
	l.uploaded.Store(s.Last)
	l.catalog.addSegment(s)
	l.events.confirm(s, content.EventLogs, took)
	return nil
}

// put stores a segment. An earlier attempt may have done so without a response, and a bucket with a retention
// rule then rejects the same name for days.
func (l *logUploader) put(ctx context.Context, s backuprepo.Segment, content *backuprepo.Content) error {
	err := l.repo.PutSegment(ctx, s, content)
	if err != nil && l.unfinished != nil && l.repo.Check(ctx, s.Name()) == nil {
		return nil
	}
	return err
}

// readBackRetryLimit keeps one broken download from costing a whole upload, and still lets an outage show soon.
const readBackRetryLimit = 10 * time.Second

// readBack finds a store that accepts objects but alters them, and removes such an object.
func (t *term) readBack(ctx context.Context, name string) error {
	repo := *t.repo
	repo.Store = objectstore.WithRetries(repo.Store, objectstore.Retry{Limit: readBackRetryLimit})
	err := repo.Check(ctx, name)
	if errs.Has(err, errs.Corrupt) {
		_ = t.Store.Delete(ctx, t.repo.Path(name))
		err = errs.New(errs.Corrupt, "the store does not return what was written to it: %s", errs.From(err).Message)
	}
	if err != nil {
		return readBackError{err}
	}
	return nil
}
