package recovery

import (
	"context"
	"iter"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// EventLogProgress says how complete the event logs are as of a segment.
type EventLogProgress struct {
	backuprepo.EventLogProgress
	SegmentTime time.Time `json:"segment_time"`
}

// maxEventLogLag is the lag of the event logs that fails a standby's check and a verification.
const maxEventLogLag = time.Minute

const gapText = "messages or deletions of an event log were not uploaded, and no full backup has followed"

// hasGapAfter reports whether event logs have missed something after the full backup with this name. p may be nil.
func (p *EventLogProgress) hasGapAfter(base string) bool {
	return p != nil && p.GapAt > backuprepo.BaseNamed(base).Index
}

// check returns an error if event logs are far behind, or have a gap as in hasGapAfter. p may be nil.
func (p *EventLogProgress) check(base string) error {
	switch {
	case p == nil:
		return nil
	case p.hasGapAfter(base):
		return errs.New(errs.Corrupt, "%s; `nekoq backup upload` takes one", gapText)
	case len(p.Behind) > 0 && p.SegmentTime.Sub(p.Moment) > maxEventLogLag:
		return errs.New(errs.Corrupt, "the messages of event log %s are uploaded only up to %s; `nekoq backup status` says why",
			firstOf(p.Behind), backuprepo.FormatTime(p.Moment))
	}
	return nil
}

// keepEventLogs spools the changes of a segment, and notes its progress.
func (r *replayer) keepEventLogs(d *download) error {
	logs := d.content.EventLogs
	if logs == nil {
		return nil
	}
	if r.spool != nil {
		if err := r.spool.add(d.Segment, logs); err != nil {
			return err
		}
	}

	r.eventLogs = &EventLogProgress{EventLogProgress: logs.EventLogProgress, SegmentTime: d.Time}
	if len(logs.Behind) == 0 && logs.Moment.Before(d.Time) { // earlier releases added newer entries after an outage
		r.eventLogs.SegmentTime = logs.Moment
	}
	return nil
}

// fetchEarlierChanges spools the changes that precede the state's full backup, for the event logs that it lacks.
// Where the log has a gap, the spool stays as short as it is.
func (r *replayer) fetchEarlierChanges(ctx context.Context, topics []logtail.Topic, streams streamSet, bases []backuprepo.Base) error {
	since := r.spool.since()
	from := since
	for _, topic := range topics {
		from = min(from, changesNeededAfter(topic, streams, bases))
	}
	if from == since {
		return nil
	}

	for d := range r.downloads(ctx, from) {
		if isUnusable(d.err) {
			return nil
		} else if d.err != nil {
			return d.err
		}

		if err := r.spool.add(d.Segment, d.content.EventLogs); err != nil {
			return err
		}
		if d.Last >= since {
			return r.spool.extend(from, since)
		}
	}
	return nil
}

// changesNeededAfter returns the index of the full backup that an event log continues. One without a snapshot
// is newer than the last complete backup.
func changesNeededAfter(topic logtail.Topic, streams streamSet, bases []backuprepo.Base) uint64 {
	if s := snapshotOf(topic, streams.snapshots); s != nil {
		return backuprepo.BaseNamed(s.Base).Index
	}

	index := bases[0].Index
	for _, b := range bases {
		hasOrPrecedesIt := !b.Incomplete || b.Revision < topic.Created
		if hasOrPrecedesIt && b.Name() <= streams.base {
			index = b.Index
		}
	}
	return index
}

// findCut returns the time after which the messages of event logs are left out, or zero to keep all. The replay has
// reached the moment at, and the store revision reached. scratch is a directory for a temporary state.
func (r *replayer) findCut(ctx context.Context, at Moment, reached uint64, scratch string) (cut time.Time, _ error) {
	if !at.At.IsZero() || r.stoppedAt.IsZero() {
		return at.At, nil
	}

	// The replay has stopped at the first command after the last write, but that command may have written nothing.
	// Only applying the commands shows which one is the excluded write, and a state cannot go back.
	err := r.withScratchState(scratch, func(m *state.Machine) (err error) {
		probe := &replayer{Tool: r.Tool, repo: r.repo, machine: m, ignored: r.ignored}
		if _, _, err := probe.load(ctx, backuprepo.BaseNamed(r.loaded.base), ""); err != nil {
			return err
		}
		cut, err = probe.replayNextWrite(ctx, reached)
		return err
	})
	if err != nil || cut.IsZero() {
		return cut, err
	}
	return later(cut, r.stoppedAt), nil
}

// replayNextWrite replays the log up to the first write after a store revision, and returns the time of that write.
// It returns zero if the log ends without one, and the last known moment if the log is damaged before it.
func (r *replayer) replayNextWrite(ctx context.Context, revision uint64) (time.Time, error) {
	var lastCommand time.Time
	stop := func(cmd *command.Command, _, current uint64) bool {
		if current > revision {
			return true
		}
		lastCommand = time.Unix(0, cmd.Time)
		return false
	}
	err := r.replay(ctx, limit{last: wholeLog.last, stop: stop})

	_, reached := r.machine.Written()
	switch {
	case reached > revision:
		return lastCommand, nil
	case isUnusable(err):
		return r.moment, nil
	default:
		return time.Time{}, err
	}
}

// fetchLaterChanges reads on after the replay to a past moment, until the event logs have reached cut too.
// If that is zero, it reads to the end of the log.
func (r *replayer) fetchLaterChanges(ctx context.Context, cut time.Time) error {
	for d := range r.downloads(ctx, r.applied()-1) {
		if isUnusable(d.err) {
			break
		} else if d.err != nil {
			return d.err
		}
		if err := r.keepEventLogs(d); err != nil {
			return err
		}

		reached := d.Time
		if logs := d.content.EventLogs; logs != nil {
			reached = logs.Moment
		}
		if !cut.IsZero() && !reached.Before(cut) {
			break
		}
	}
	return nil
}

// downloads yields the segments with the entries after an index, up to the end of the log. It ends with an error
// at a gap. Several download at a time.
func (r *replayer) downloads(ctx context.Context, after uint64) iter.Seq[*download] {
	const maxDownloads = 8
	return func(yield func(*download) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		var queue []*download
		yieldQueued := func(keep int) bool {
			for ; len(queue) > keep; queue = queue[1:] {
				d := queue[0]
				queue[0] = nil // or the array would keep its content in memory
				<-d.done
				isIdle := d.First > d.Last
				if isIdle && isUnusable(d.err) {
					continue
				}
				if !yield(d) || d.err != nil {
					return false
				}
			}
			return true
		}

		for s, err := range r.following(ctx, logCursor{reached: after}, wholeLog.last) {
			if err == nil && s.Last <= after {
				continue
			}
			if err != nil {
				if yieldQueued(0) {
					yield(&download{err: err})
				}
				return
			}
			queue = append(queue, r.startDownload(ctx, s))
			if !yieldQueued(maxDownloads) {
				return
			}
		}
		yieldQueued(0)
	}
}

// tendSpool fetches the changes that a standby's new snapshots need, and drops those that they have.
func (s *standby) tendSpool(ctx context.Context, reader *replayer, bases []backuprepo.Base) error {
	status := s.snapshot()
	streams := status.streamSet()
	topics, ok, err := reader.eventLogTopics(&streams.manifest)
	if !ok {
		return err
	}
	if err := reader.fetchEarlierChanges(ctx, topics, streams, bases); err != nil {
		return err
	}

	// While the state is older than the full backup, an unknown topic may be one that it has yet to create.
	ofDeleted := min(backuprepo.BaseNamed(streams.base).Index, status.Index)
	covered := map[uint64]uint64{}
	for _, topic := range topics {
		covered[topic.Number] = 0
		if snapshot := snapshotOf(topic, streams.snapshots); snapshot != nil {
			covered[topic.Number] = backuprepo.BaseNamed(snapshot.Base).Index
		}
	}
	return s.spool.drop(func(topic uint64) uint64 {
		if index, exists := covered[topic]; exists {
			return index
		}
		return ofDeleted
	})
}

// currentEventLogs plans the event logs of a promotion.
func (s *standby) currentEventLogs() (*eventLogSet, error) {
	status := s.snapshot()
	if status.hasRestoredStreams() {
		return nil, nil
	}

	moment := status.Moment
	if status.hasFetchedHandover() { // they have had no message since its full backup
		moment = status.Manifest.Taken
	}
	return s.planEventLogs(status.streamSet(), moment, time.Time{} /* cut */, nil /* lastAt */)
}
