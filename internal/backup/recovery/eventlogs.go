package recovery

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
	"nekoq/internal/clusterversion"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// eventLogTopics returns the event logs of the state. ok is false if only full backups have them.
func (r *replayer) eventLogTopics(m *api.Manifest) (topics []logtail.Topic, ok bool, _ error) {
	hasLog := m.Continuous || r.eventLogs != nil
	if r.spool == nil || r.EventLogs == nil || !hasLog {
		return nil, false, nil
	}

	err := withView(r.machine, func(view *state.View) error {
		if ok = view.ClusterVersion() >= clusterversion.EventLogBackup; ok {
			topics = r.EventLogs(view)
		}
		return nil
	})
	return topics, ok, err
}

// snapshotOf returns the snapshot of an event log, or nil. One with its name may be of an earlier log or stream.
func snapshotOf(topic logtail.Topic, snapshots []Snapshot) *Snapshot {
	i := slices.IndexFunc(snapshots, func(s Snapshot) bool { return s.Name == topic.Name })
	if i < 0 {
		return nil
	}

	s := &snapshots[i]
	isMarked := s.EventLog != nil && s.EventLog.Topic == topic.Number
	predatesMarks := s.EventLog == nil && topic.Created <= backuprepo.BaseNamed(s.Base).Revision
	if isMarked || predatesMarks {
		return s
	}
	return nil
}

// eventLogSet is the event logs of a restored state, with what the backup has of them. The nil set leaves all
// snapshots as they are.
type eventLogSet struct {
	topics []logtail.Topic
	byName map[string]*eventLog
	moment time.Time // to which they are restored
}

type eventLog struct {
	logtail.Topic
	snapshot *Snapshot // nil if no full backup has it
	plan     *logtail.Plan
	lack     string // the messages that it lacks, or ""
	isFilled bool   // a later snapshot has given it what it could
}

// lastAtFunc returns the last sequence of a snapshot at the cut.
type lastAtFunc func(*Snapshot) (uint64, error)

// planEventLogs decides what each event log was at a moment. What happened after cut is left out,
// which needs lastAt. For the newest moment, cut is zero.
func (r *replayer) planEventLogs(streams streamSet, moment, cut time.Time, lastAt lastAtFunc) (*eventLogSet, error) {
	topics, ok, err := r.eventLogTopics(&streams.manifest)
	if !ok {
		return nil, err
	}

	set := &eventLogSet{topics: topics, byName: map[string]*eventLog{}, moment: moment}
	for _, topic := range topics {
		log := &eventLog{Topic: topic, snapshot: snapshotOf(topic, streams.snapshots)}
		snapshot, err := describeSnapshot(log.snapshot, cut, lastAt)
		if err != nil {
			return nil, err
		}

		var damaged bool
		log.plan = logtail.NewPlan(topic, snapshot, r.spool.changes(topic.Number, &damaged), cut)
		set.byName[topic.Name] = log

		log.lack = r.findLack(log, &streams, moment)
		if damaged {
			log.lack = "the messages that are damaged in " + spoolFile
		}
	}
	return set, nil
}

// describeSnapshot returns nil for a nil snapshot.
func describeSnapshot(s *Snapshot, cut time.Time, lastAt lastAtFunc) (_ *logtail.Snapshot, err error) {
	if s == nil {
		return nil, nil
	}

	out := &logtail.Snapshot{First: s.FirstSequence, Last: s.LastSequence, NumDeleted: s.NumDeleted, LastAtCut: s.LastSequence}
	out.Origin = logtail.Origin{Saved: s.Taken}
	if s.EventLog != nil {
		out.Origin = *s.EventLog
	}
	if !cut.IsZero() && out.Saved.After(cut) {
		out.LastAtCut, err = lastAt(s)
	}
	return out, err
}

// findLack says which messages an event log lacks at a moment, or returns "".
func (r *replayer) findLack(log *eventLog, streams *streamSet, moment time.Time) string {
	if len(log.plan.Lacking) > 0 {
		return describePositions(log.plan.Lacking)
	}

	// The log is current as of its snapshot or its creation, or later if the changes follow that without a gap.
	current := log.Updated
	since := r.spool.since()
	switch {
	case log.snapshot != nil:
		current = log.snapshot.Taken
		if backuprepo.BaseNamed(log.snapshot.Base).Index < since {
			return lackAfter(current, moment)
		}
	case !log.plan.HasChanges && log.Created <= backuprepo.BaseNamed(max(streams.base, r.newestBase)).Revision:
		return "all messages"
	case !log.plan.HasChanges && backuprepo.BaseNamed(max(streams.base, r.newestBase)).Index < since: // the spool was lost
		return "any messages"
	}

	if p := r.eventLogs; p != nil && !p.MayBeBehind(log.Name) {
		current = later(current, p.SegmentTime)
	} else if p != nil {
		current = later(current, p.Moment)
	}
	return lackAfter(current, moment)
}

// describePositions returns "" for no ranges.
func describePositions(ranges []logtail.Range) string {
	if len(ranges) == 0 {
		return ""
	}

	text := fmt.Sprintf("the positions %d to %d", ranges[0].First, ranges[0].Last)
	if len(ranges) > 1 {
		text += fmt.Sprintf(", and others up to %d,", ranges[len(ranges)-1].Last)
	}
	return text
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func lackAfter(current, moment time.Time) string {
	if moment.Sub(current) <= backuprepo.EventLogTolerance {
		return ""
	}
	return "any messages after " + backuprepo.FormatTime(current)
}

// missing returns what the event logs lack, as in api.Restored.Incomplete.
func (set *eventLogSet) missing() (lacking []string) {
	if set == nil {
		return nil
	}

	names := map[string][]string{}
	for _, topic := range set.topics {
		if lack := set.byName[topic.Name].lack; lack != "" {
			names[lack] = append(names[lack], topic.Name)
		}
	}
	for lack, logs := range names {
		lacking = append(lacking, lack+" of event log "+firstOf(logs))
	}
	slices.Sort(lacking)
	return lacking
}

// count returns the number of event logs that continue their snapshots.
func (set *eventLogSet) count() int {
	if set == nil {
		return 0
	}
	return len(set.topics)
}

// withoutWhole returns the ages of the streams, without the event logs that their changes have made whole.
func (set *eventLogSet) withoutWhole(ages *api.StreamAges) *api.StreamAges {
	if set == nil {
		return ages
	}
	isWhole := func(name string) bool { return set.byName[name] != nil && set.byName[name].lack == "" }
	return &api.StreamAges{
		AsOf:    ages.AsOf,
		Older:   slices.DeleteFunc(slices.Clone(ages.Older), func(s api.OlderStream) bool { return isWhole(s.Name) }),
		Missing: slices.DeleteFunc(slices.Clone(ages.Missing), isWhole),
	}
}

// streamsToRestore returns the snapshots without those of deleted event logs, and with a placeholder for each new one.
func (set *eventLogSet) streamsToRestore(snapshots []Snapshot) []Snapshot {
	if set == nil {
		return snapshots
	}

	isDeleted := func(s Snapshot) bool { return s.EventLog != nil && set.byName[s.Name] == nil }
	streams := slices.DeleteFunc(slices.Clone(snapshots), isDeleted)
	for _, topic := range set.topics {
		if !slices.ContainsFunc(snapshots, func(s Snapshot) bool { return s.Name == topic.Name }) {
			streams = append(streams, Snapshot{Stream: api.Stream{Name: topic.Name}})
		}
	}
	return streams
}

// restore restores one of streamsToRestore, and describes it.
func (set *eventLogSet) restore(ctx context.Context, folder *lazyFolder, from snapshotDir, s Snapshot) (api.Stream, error) {
	saved := s.Taken
	restore := func(head []byte, content io.Reader) error { return folder.restore(ctx, head, content, saved) }
	if set.count() == 0 {
		return s.Stream, from.read(s, restore)
	}
	rebuilder, err := folder.rebuilder()
	if err != nil {
		return s.Stream, err
	}

	log := set.byName[s.Name]
	if log == nil {
		return s.Stream, from.read(s, func(head []byte, content io.Reader) error {
			head, err := rebuilder.YieldSubjects(head, set.topics)
			if err != nil {
				return err
			}
			return restore(head, content)
		})
	}

	saved = set.moment
	var size logtail.Size
	rebuild := func(head []byte, content io.Reader) (err error) {
		size, err = rebuilder.Rebuild(ctx, head, content, log.plan, restore)
		return err
	}
	if log.plan.UsesSnapshot {
		err = from.read(*log.snapshot, rebuild)
	} else {
		err = rebuild(nil, nil)
	}
	return api.Stream{Name: s.Name, Messages: size.Messages, Bytes: size.Bytes}, err
}

// rebuilder opens the folder, for the snapshots of event logs.
func (l *lazyFolder) rebuilder() (logtail.Rebuilder, error) {
	if err := l.ensureOpen(); err != nil {
		return nil, err
	}
	rebuilder, ok := l.folder.(logtail.Rebuilder)
	if !ok {
		return nil, errs.New(errs.Internal, "internal error: a %T cannot restore event logs", l.folder)
	}
	return rebuilder, nil
}

// prepareEventLogs fetches the changes that the replay of a route has not seen, and plans the event logs.
// dataDir is as in streamRestore.
func (r *replayer) prepareEventLogs(ctx context.Context, rt route, streams streamSet, from snapshotDir, dataDir string, out *api.Restored) (*eventLogSet, error) {
	topics, ok, err := r.eventLogTopics(&streams.manifest)
	if !ok {
		return nil, err
	}

	laterBases := rt.basesAfter(streams.base)
	if r.eventLogs.hasGapAfter(streams.base) {
		r.Warnf("%s", describeGap(r.eventLogs.GapAt, laterBases))
	}

	var cut time.Time
	if len(topics) > 0 {
		if err := r.fetchEarlierChanges(ctx, topics, streams, rt.catalog.Bases); err != nil {
			return nil, err
		}
		if cut, err = r.findCut(ctx, rt.Moment, out.AtRevision, dataDir); err != nil {
			return nil, err
		}
		if !cut.IsZero() || !r.stoppedAt.IsZero() {
			if err := r.fetchLaterChanges(ctx, cut); err != nil {
				return nil, err
			}
		}
	}

	snapshots := &snapshotReader{folder: lazyFolder{open: r.OpenStreams, dir: dataDir}, from: from, cut: cut}
	defer snapshots.folder.close()
	set, err := r.planEventLogs(streams, later(out.Moment, cut), cut, snapshots.lastAt(ctx))
	if err != nil || cut.IsZero() {
		return set, err
	}

	if r.mayBeDuring(streams.base) {
		if set, err = r.planDuringBackup(ctx, rt, streams, set, snapshots); err != nil {
			return nil, err
		}
	}
	if err := r.fillGaps(ctx, set, laterBases, snapshots); err != nil {
		return nil, err
	}
	r.warnOfGaps(set, cut)
	return set, nil
}
