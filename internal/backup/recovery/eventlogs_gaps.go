package recovery

import (
	"context"
	"io"
	"os"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
)

// describeGap warns of a gap in the event logs before the log index gapAt, given the full backups after the moment.
func describeGap(gapAt uint64, laterBases []backuprepo.Base) string {
	i := slices.IndexFunc(laterBases, func(b backuprepo.Base) bool { return b.Index >= gapAt })
	if i < 0 {
		return gapText
	}
	return "messages or deletions of an event log were not uploaded around this moment; such messages come from the full backup of " +
		backuprepo.FormatTime(laterBases[i].Time) + ", unless the log had removed them by then"
}

// warnOfGaps names the event logs that have a gap at the cut, although their plans show no lack. A message that
// the backup has never seen has no time, so a plan cannot tell whether it precedes the cut.
func (r *replayer) warnOfGaps(set *eventLogSet, cut time.Time) {
	if r.eventLogs == nil {
		return
	}

	for _, gap := range r.eventLogs.Gaps {
		if cut.Before(gap.From) || cut.After(gap.To) {
			continue
		}
		var names []string
		for _, topic := range set.topics {
			log := set.byName[topic.Name]
			if gap.Concerns(topic.Name) && log.lack == "" && !log.isFilled {
				names = append(names, topic.Name)
			}
		}
		if len(names) > 0 {
			r.Warnf("event log %s may lack messages of this moment that were removed before they were uploaded, between %s and %s",
				firstOf(names), backuprepo.FormatTime(gap.From), backuprepo.FormatTime(gap.To))
		}
	}
}

// fillGaps takes the messages that event logs lack at a past moment from the next full backups, up to the first
// complete one.
func (r *replayer) fillGaps(ctx context.Context, set *eventLogSet, bases []backuprepo.Base, snapshots *snapshotReader) error {
	wanted := map[string]bool{}
	for name, log := range set.byName {
		if log.lack != "" && !log.isFilled {
			wanted[name] = true
		}
	}

	for _, b := range bases {
		if len(wanted) == 0 {
			break
		}
		found, err := r.readBase(ctx, b.Name(), snapshots.from, func(name string) bool { return wanted[name] }, nil /* useState */)
		if isTransient(err) {
			return err
		}

		for _, s := range found.snapshots {
			log := set.byName[s.Name]
			if !s.Partial && snapshotOf(log.Topic, found.snapshots) != nil {
				if err := r.fillGap(ctx, log, &s, snapshots); err != nil {
					return err
				}
				delete(wanted, s.Name)
			}
			_ = os.Remove(snapshots.from.path(s)) // or else it goes with its directory
		}
		if err == nil && !b.Incomplete {
			break
		}
	}
	return nil
}

// fillGap continues an event log with the messages of a later snapshot.
func (r *replayer) fillGap(ctx context.Context, log *eventLog, s *Snapshot, snapshots *snapshotReader) error {
	snapshot, err := describeSnapshot(s, snapshots.cut, snapshots.lastAt(ctx))
	if err != nil {
		return err
	}

	// This restore writes them itself, into a spool that does not outlast it.
	needed, ok := log.plan.Fill(snapshot, r.spool.changes(fillOf(log.Number), new(bool) /* damaged */))
	if !ok {
		return nil
	}

	fill := spoolWriter{spool: r.spool, topic: fillOf(log.Number)}
	err = snapshots.eachMessage(ctx, s, func(m *logtail.Message) error {
		if !needed.Contains(m.Sequence) {
			return nil
		}
		return fill.add(m)
	})
	if err != nil {
		return err
	}
	if err := fill.flush(); err != nil {
		return err
	}

	log.plan.CheckFill()
	log.lack = describePositions(log.plan.Lacking)
	log.isFilled = true
	return nil
}

// fillOf returns the number under which the spool has the messages that fill the gaps of a topic. No topic has it.
func fillOf(topic uint64) uint64 { return topic | 1<<63 }

// spoolWriter adds messages to a spool, as changes of about the size of a segment.
type spoolWriter struct {
	spool *spool
	topic uint64

	messages []logtail.Message
	bytes    int
}

// add takes the messages in the order of their sequences.
func (w *spoolWriter) add(m *logtail.Message) error {
	w.messages = append(w.messages, *m)
	w.bytes += m.Size()
	if w.bytes < backuprepo.SegmentBytes {
		return nil
	}
	return w.flush()
}

func (w *spoolWriter) flush() error {
	if len(w.messages) == 0 {
		return nil
	}

	change := logtail.Change{Messages: w.messages}
	change.Topic = w.topic
	order := backuprepo.Segment{Last: w.messages[0].Sequence}
	w.messages = nil
	w.bytes = 0
	return w.spool.add(order, &backuprepo.EventLogs{Changes: []logtail.Change{change}})
}

// snapshotReader looks into the snapshots of event logs, for a restore that leaves out what happened after cut.
type snapshotReader struct {
	folder lazyFolder
	from   snapshotDir
	cut    time.Time
}

func (r *snapshotReader) lastAt(ctx context.Context) lastAtFunc {
	return func(s *Snapshot) (uint64, error) { return r.lastAtCut(ctx, s) }
}

func (r *snapshotReader) lastAtCut(ctx context.Context, s *Snapshot) (last uint64, _ error) {
	rebuilder, err := r.folder.rebuilder()
	if err != nil {
		return 0, err
	}
	err = r.from.read(*s, func(head []byte, content io.Reader) (err error) {
		last, err = rebuilder.LastAt(ctx, head, content, r.cut)
		return err
	})
	return last, err
}

func (r *snapshotReader) eachMessage(ctx context.Context, s *Snapshot, use func(*logtail.Message) error) error {
	rebuilder, err := r.folder.rebuilder()
	if err != nil {
		return err
	}
	return r.from.read(*s, func(head []byte, content io.Reader) error { return rebuilder.EachMessage(ctx, head, content, use) })
}
