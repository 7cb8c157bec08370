package upload

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// A segment has as many bytes of messages as the store takes in about half of maxPutTime, within these limits.
	minMessageBytes = 1 << 20
	maxMessageBytes = 16 << 20
	maxPutTime      = 800 * time.Millisecond

	// gapInterval is the time between the full backups that close gaps in event logs.
	gapInterval = 5 * time.Minute
)

// eventLogUploader adds the changes of the event logs to the segments. The logUploader's lock guards it, except
// for the atomic fields.
type eventLogUploader struct {
	*term
	reader   logtail.Reader // nil before start, and without Node.EventLogs
	maxBytes int
	more     atomic.Bool // the last segment has left messages
	closed   bool

	next      backuprepo.EventLogs // its changes stay until they are stored
	hasNewGap bool                 // next has a gap, whose index is not known yet
	readErr   error                // of the batch in next
	positions positionLog

	lookedAt time.Time // when the reader last listed the topics,
	lookedTo uint64    // and the entry that was applied by then

	stored atomic.Pointer[storedEventLogs]
}

// storedEventLogs is how complete the event logs are in the store, and why.
type storedEventLogs struct {
	backuprepo.EventLogProgress
	readErr error
}

// prepare makes sure that the log has an entry after position if the event logs have changes, since only a segment
// with new entries may have those. inherited is as for start.
func (e *eventLogUploader) prepare(ctx context.Context, inherited backuprepo.Segment, position uint64) error {
	if err := e.start(ctx, inherited, position); err != nil {
		return err
	}
	if applied, _ := e.Machine.Applied(); applied > position || !e.pending() {
		return nil
	}
	_, err := e.Replica.Propose(replica.AsNode(ctx, "backup"), state.ClockTick(0))
	return err
}

// start begins to read after the last segment of earlier terms, unless it has begun. That is zero if there is none.
// The stored log ends at position.
func (e *eventLogUploader) start(ctx context.Context, last backuprepo.Segment, position uint64) error {
	if e.reader != nil || e.closed || e.EventLogs == nil {
		return nil
	}

	start, progress, err := e.findStart(ctx, last)
	if isUnusable(err) {
		start = logtail.Start{Unknown: true, Moment: e.Clock.Now()}
	} else if err != nil {
		return err
	}

	e.reader = e.EventLogs(start)
	e.maxBytes = backuprepo.SegmentBytes
	e.lookedTo = position
	e.positions.update(e.reader.Positions())
	e.gaps.add(progress.Gaps)
	e.gaps.add(gapsOfDeleted(start, e.positions.all, e.Clock.Now()))

	e.next.EventLogProgress = progress
	e.next.Moment = start.Moment
	if !start.Unknown {
		e.stored.Store(&storedEventLogs{EventLogProgress: progress})
	}
	return nil
}

// findStart reads the positions from a segment and its checkpoint.
func (e *eventLogUploader) findStart(ctx context.Context, last backuprepo.Segment) (start logtail.Start, progress backuprepo.EventLogProgress, _ error) {
	newest, err := e.read(ctx, last)
	if err != nil {
		return start, progress, err
	}

	start = logtail.Start{Moment: newest.Moment, Positions: newest.Positions}
	if newest.Checkpoint.Last > 0 {
		checkpoint, err := e.read(ctx, newest.Checkpoint)
		if err != nil {
			return start, progress, err
		}
		start.Positions = slices.Concat(checkpoint.Positions, newest.Positions) // the later one of a topic counts
	}
	return start, newest.EventLogProgress, nil
}

func (e *eventLogUploader) read(ctx context.Context, s backuprepo.Segment) (*backuprepo.EventLogs, error) {
	if s.Last == 0 {
		return nil, errs.New(errs.NotFound, "the store has no log")
	}
	content, err := e.repo.GetSegment(ctx, s)
	if err == nil && content.EventLogs == nil {
		err = errs.New(errs.NotFound, "object %s has no event logs", s.Name())
	}
	return content.EventLogs, err
}

func (e *eventLogUploader) close() {
	if e.reader != nil {
		e.reader.Close()
	}
	e.reader = nil
	e.closed = true
}

// pending reports whether the event logs need a segment.
func (e *eventLogUploader) pending() bool {
	if e.reader == nil {
		return false
	}
	e.noteLook()
	return e.reader.Pending(e.Clock.Now()) || len(e.next.Changes) > 0
}

// collect reads what has happened before now. Call it once the end of the segment is fixed, so that no key in
// it can hold a later position. The changes of the previous call must be stored by then.
func (e *eventLogUploader) collect(ctx context.Context, now time.Time, hasNewEntries bool) {
	_, e.next.Revision = e.Replica.Written()
	switch {
	case e.reader == nil:
		return
	case !hasNewEntries: // a heartbeat, for which prepare has found nothing pending
		if len(e.next.Behind) == 0 {
			e.next.Moment = now
		}
		return
	}

	e.noteLook()
	batch := e.reader.Read(ctx, now, e.maxBytes)
	readAt := e.Clock.Now()
	for i := range batch.Changes {
		batch.Changes[i].ReadAt = readAt
	}
	for i := range batch.Missed {
		batch.Missed[i].To = readAt
	}
	e.gaps.add(batch.Missed)

	e.next.Changes = batch.Changes
	e.next.Moment = batch.Moment
	e.next.Behind = batch.Behind[:min(len(batch.Behind), backuprepo.MaxBehind)]
	e.more.Store(batch.More)
	e.positions.update(e.reader.Positions())

	if len(batch.Gaps) > 0 {
		e.hasNewGap = true
		e.Logger.Info("backup: event logs have messages that were not uploaded; a full backup closes the gap", "topics", batch.Gaps)
	}
	e.readErr = batch.Err
}

// addTo adds the event logs to a segment that is about to be stored.
func (e *eventLogUploader) addTo(s *backuprepo.Segment, content *backuprepo.Content, newestBase uint64) {
	if e.reader == nil {
		return
	}
	if e.hasNewGap {
		e.next.GapAt = s.Last
	}

	part := e.next
	part.Gaps = e.gaps.list()
	if e.positions.needsCheckpoint(newestBase) {
		part.Positions = slices.Collect(maps.Values(e.positions.all))
	} else {
		part.Positions = slices.Collect(maps.Values(e.positions.changed))
		part.Checkpoint = e.positions.checkpoint
	}
	content.EventLogs = &part
	s.Bytes += part.Size()
}

// confirm notes that a segment was stored, which took a while.
func (e *eventLogUploader) confirm(s backuprepo.Segment, part *backuprepo.EventLogs, took time.Duration) {
	if part == nil {
		return
	}
	if len(part.Changes) > 0 {
		e.maxBytes = nextMessageBytes(e.maxBytes, part.Size(), took)
	}

	e.positions.confirm(s, part)
	e.next.Changes = nil
	e.hasNewGap = false
	e.stored.Store(&storedEventLogs{part.EventLogProgress, e.readErr})
}

// nextMessageBytes adapts the limit of a segment's messages, so that they cannot delay its entries for long.
func nextMessageBytes(limit int, stored int64, took time.Duration) int {
	switch {
	case took > maxPutTime:
		return max(min(limit, int(stored))/2, minMessageBytes)
	case took < maxPutTime/2 && stored > int64(limit/2):
		return min(2*limit, maxMessageBytes)
	default:
		return limit
	}
}

// hasGap reports whether the event logs have missed something since the last complete full backup.
func (e *eventLogUploader) hasGap() bool {
	progress := e.stored.Load()
	if progress == nil || progress.GapAt == 0 {
		return false
	}
	closes := func(b backuprepo.Base) bool { return !b.Incomplete && b.Index >= progress.GapAt }
	return !slices.ContainsFunc(e.catalog.get().Bases, closes)
}

// describe fills in how complete the event logs are.
func (e *eventLogUploader) describe(s *api.Status) {
	progress := e.stored.Load()
	if progress == nil {
		return
	}

	s.EventLogs = &api.EventLogStatus{Behind: progress.Behind, Gap: e.hasGap()}
	if len(progress.Behind) > 0 {
		s.EventLogs.Lag = operation.Duration(e.Clock.Now().Sub(progress.Moment).Round(time.Millisecond))
	}
	if progress.readErr != nil {
		s.EventLogs.Error = progress.readErr.Error()
	}
}

// describeGaps returns the times within the periods at which event logs may lack messages.
func (e *eventLogUploader) describeGaps(bases []backuprepo.Base, periods []api.Period) []api.EventLogGap {
	var progress backuprepo.EventLogProgress
	if stored := e.stored.Load(); stored != nil {
		progress = stored.EventLogProgress
	}
	progress.Gaps = e.gaps.list()
	return progress.DescribeGaps(bases, periods)
}

// positionLog decides which positions a segment has. Listing all in each would cost much for many idle logs.
type positionLog struct {
	all        map[uint64]logtail.Position // by topic, as of the last Read
	checkpoint backuprepo.Segment          // the last that has all; zero at the start of a term, and after a deletion
	size       int                         // of the checkpoint
	changed    map[uint64]logtail.Position
	written    int // positions in the segments since the checkpoint
}

// update takes the positions of all existing logs.
func (p *positionLog) update(positions []logtail.Position) {
	if p.changed == nil {
		p.changed = map[uint64]logtail.Position{}
	}

	previous := p.all
	p.all = make(map[uint64]logtail.Position, len(positions))
	for _, position := range positions {
		p.all[position.Topic] = position
		if position != previous[position.Topic] {
			p.changed[position.Topic] = position
		}
		delete(previous, position.Topic)
	}

	// The next leader would take a deleted log in the checkpoint for one whose end was missed.
	if len(previous) > 0 {
		p.checkpoint = backuprepo.Segment{}
	}
}

// needsCheckpoint reports whether a checkpoint costs no more than the segments since the last, or that may be pruned.
func (p *positionLog) needsCheckpoint(newestBase uint64) bool {
	return p.checkpoint.Last == 0 || p.checkpoint.Last < newestBase || p.written+len(p.changed) >= p.size
}

func (p *positionLog) confirm(s backuprepo.Segment, part *backuprepo.EventLogs) {
	if part.Checkpoint.Last == 0 {
		*p = positionLog{all: p.all, checkpoint: s, size: len(part.Positions)}
	} else {
		p.written += len(part.Positions)
	}
}
