package recovery

import (
	"context"
	"maps"
	"slices"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
)

// A full backup has the time of its state, but reads the streams later, and message by message. For a moment in
// between, its snapshot of an event log lacks what the log has removed meanwhile. This file restores such a log
// from the full backup before.

// mayBeDuring reports whether the replay may have ended before the full backup with this name was finished.
// Segments name a backup only once it is.
func (r *replayer) mayBeDuring(base string) bool { return r.newestBase < base }

// planDuringBackup plans the event logs again if their snapshots may lack messages of the moment.
func (r *replayer) planDuringBackup(ctx context.Context, rt route, streams streamSet, set *eventLogSet, snapshots *snapshotReader) (*eventLogSet, error) {
	short := map[string]bool{}
	for name, log := range set.byName {
		isShort, err := r.isShort(ctx, log, streams.base, snapshots)
		if err != nil {
			return nil, err
		}
		if isShort {
			short[name] = true
		}
	}
	if len(short) == 0 {
		return set, nil
	}

	older, found, err := r.withOlderSnapshots(ctx, rt, streams, set.topics, short, snapshots.from)
	if err != nil {
		return nil, err
	}
	if !found {
		r.Warnf("this moment is during the full backup of %s, and no older one leads to it; event log %s may lack the messages "+
			"that it removed before that backup had read them", backuprepo.FormatTime(streams.manifest.Taken), firstOf(slices.Sorted(maps.Keys(short))))
	}

	// The spool may have grown, which concerns every plan.
	replanned, err := r.planEventLogs(older, set.moment, snapshots.cut, snapshots.lastAt(ctx))
	if err != nil || !found {
		return replanned, err
	}

	// What the log between the two backups lacks, the newer snapshot may have.
	for name := range short {
		log := replanned.byName[name]
		newer := set.byName[name].snapshot
		if log.lack == "" || newer == nil {
			continue
		}
		if err := r.fillGap(ctx, log, newer, snapshots); err != nil {
			return nil, err
		}
	}
	return replanned, nil
}

// isShort reports whether the full backup with this name may lack messages that an event log had at the cut.
func (r *replayer) isShort(ctx context.Context, log *eventLog, base string, snapshots *snapshotReader) (bool, error) {
	switch {
	case !log.plan.UsesSnapshot: // its stream may have been deleted
		return log.lack != "", nil
	case log.snapshot.Base != base:
		return false, nil
	}

	held := log.plan.InSnapshot
	var found uint64
	err := snapshots.eachMessage(ctx, log.snapshot, func(m *logtail.Message) error {
		if held.Contains(m.Sequence) {
			found++
		}
		return nil
	})
	return found < held.Messages(), err
}

// withOlderSnapshots returns the streams with the short event logs as of the complete full backup before, and spools
// the changes since. If it finds no such backup, or the log from there is unusable, the streams are unchanged.
func (r *replayer) withOlderSnapshots(
	ctx context.Context, rt route, streams streamSet, topics []logtail.Topic, short map[string]bool, dir snapshotDir,
) (_ streamSet, found bool, _ error) {
	for _, b := range rt.bases {
		if b.Name() >= streams.base || b.Incomplete || rt.forks.Overlap(b.Index, b.Index) {
			continue
		}
		older, err := r.readBase(ctx, b.Name(), dir, func(name string) bool { return short[name] }, nil /* useState */)
		if isTransient(err) {
			return streams, false, err
		}
		if err != nil {
			continue
		}

		others := slices.DeleteFunc(slices.Clone(streams.snapshots), func(s Snapshot) bool { return short[s.Name] })
		older.snapshots = append(older.snapshots, others...)
		if err := r.fetchEarlierChanges(ctx, topics, older, rt.catalog.Bases); err != nil {
			return streams, false, err
		}
		if r.spool.since() > b.Index {
			break
		}
		return older, true, nil
	}
	return streams, false, nil
}
