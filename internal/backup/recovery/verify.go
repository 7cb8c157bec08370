package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// VerifyURL reads every full backup and package, and replays the whole log. It summarizes the newest state.
func (t *Tool) VerifyURL(ctx context.Context, repo *backuprepo.Repo, scratch string) (*api.Checked, error) {
	repo = new(*repo)
	repo.UsedKeys = &backuprepo.KeyIDs{}
	catalog, err := repo.Scan(ctx, t.reportListing(func(backuprepo.Segment) {}))
	if err != nil {
		return nil, err
	}
	t.warnIfSuperseded(ctx, repo)

	forks, damage, err := repo.CheckForks(ctx)
	if err != nil {
		return nil, err
	}

	v := &verifier{replayer: replayer{Tool: t, repo: repo}, catalog: catalog, packages: map[string]int64{}, snapshots: map[string]Snapshot{}}
	if text := v.describeFork(forks, 0, math.MaxUint64); text != "" {
		v.problems = append(v.problems, text)
	}
	v.problems = append(v.problems, damage...)
	for _, name := range catalog.Foreign {
		v.problems = append(v.problems, fmt.Sprintf("object %q is no part of a backup", name))
	}

	err = t.withScratchState(scratch, func(m *state.Machine) error {
		v.machine = m
		return withScratchSpool(scratch, func(s *spool) error {
			v.spool = s
			return v.checkAll(ctx)
		})
	})
	v.out.ClusterKeys = repo.UsedKeys.List()

	const maxProblems = 10
	if n := len(v.problems); n > maxProblems {
		v.problems = append(v.problems[:maxProblems], fmt.Sprintf("and %d more", n-maxProblems))
	}
	if err == nil && len(v.problems) > 0 {
		err = errs.New(v.code(), "%s; as it is, %s", strings.Join(v.problems, "; "), describePeriods(v.out.Periods))
	}
	return &v.out, err
}

// verifier goes on after an unusable object, to find all that can still be restored.
type verifier struct {
	replayer
	catalog  backuprepo.Catalog
	problems []string
	out      api.Checked

	packages   map[string]int64 // that any replayed moment needs
	packagesAt uint64           // the store revision at which they were last collected

	newest    streamSet           // of the newest usable full backup, without snapshots
	snapshots map[string]Snapshot // the newest of each stream; they have no files

	lacksKey, foundDamage bool
}

// code returns the error code of the problems. A backup that only needs another key is not corrupt.
func (v *verifier) code() errs.Code {
	if v.lacksKey && !v.foundDamage {
		return errs.FailedPrecond
	}
	return errs.Corrupt
}

func (v *verifier) checkAll(ctx context.Context) error {
	for _, b := range v.catalog.Bases {
		if err := v.note(v.checkBase(ctx, b)); err != nil {
			return err
		}
	}
	v.problems = append(v.problems, v.ignored...)

	newest := v.catalog.Newest()
	_, markerErr := v.repo.PromotedStandby(ctx)
	return errors.Join(
		v.note(markerErr),
		v.note(v.checkNewest(newest.Name())),
		v.note(v.checkLogReaches(ctx, &v.catalog, newest)),
		v.note(v.eventLogs.check(newest.Name())),
		v.checkPackages(ctx),
		v.summarize(ctx, v.machine, &v.out),
		v.summarizeEventLogs(),
	)
}

// note records an error about an unusable object, and returns any other.
func (v *verifier) note(err error) error {
	if !isUnusable(err) {
		return err
	}
	v.problems = append(v.problems, errs.From(err).Message)
	v.lacksKey = v.lacksKey || errs.Has(err, errs.FailedPrecond)
	v.foundDamage = v.foundDamage || errs.Has(err, errs.Corrupt)
	return nil
}

// checkBase checks a full backup. If the replay has not passed it, it starts a new period there.
func (v *verifier) checkBase(ctx context.Context, b backuprepo.Base) error {
	m, err := v.repo.Manifest(ctx, b)
	if err != nil {
		return err
	}
	v.out.Manifest = *m
	v.out.Streams = m.Streams
	v.repo.UsedKeys.Add(m.ClusterKeys...) // its secrets may need them
	for _, p := range m.Packages {
		v.packages[p.Hash] = p.Size
	}

	if n := len(v.out.Periods); n > 0 && b.Index <= v.applied() {
		p := &v.out.Periods[n-1]
		p.FullBackups++
		if b.Index == v.applied() && b.Time.After(p.To) {
			p.To = b.Time
		}
		return v.readStreams(ctx, b, nil /* useState */)
	}
	if err := v.readStreams(ctx, b, func(snapshot io.Reader) error { return v.loadState(b, snapshot) }); err != nil {
		return err
	}

	to := limit{last: max(b.Index, v.catalog.Runs.End())}
	v.reportProgress(to.last)
	err = v.replayWithPackages(ctx, to)
	v.out.Periods = append(v.out.Periods, api.Period{From: b.Time, To: v.moment, FullBackups: 1})
	if errors.Is(err, errGap) && v.catalog.Newest().Index > v.applied() {
		return nil // a later full backup has healed it
	}
	return err
}

// readStreams reads a whole full backup, and notes which streams it has.
func (v *verifier) readStreams(ctx context.Context, b backuprepo.Base, useState func(io.Reader) error) error {
	describe := func(stream api.Stream, taken time.Time, head []byte, content io.Reader) error {
		s, err := newSnapshot(b.Name(), stream, head)
		if err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, content); err != nil {
			return err
		}
		s.Taken = taken
		v.snapshots[s.Name] = s
		return nil
	}

	return v.repo.Read(ctx, b.Name(), func(content io.Reader) error {
		m, _, err := v.readSections(ctx, content, sections{state: useState, stream: describe})
		if err == nil {
			v.newest = streamSet{base: b.Name(), manifest: m}
		}
		return err
	})
}

// replayWithPackages replays the log, and collects the packages that the state needs after each segment.
func (v *verifier) replayWithPackages(ctx context.Context, to limit) error {
	var collectErr error
	report := v.onSegment
	v.onSegment = func(s backuprepo.Segment) {
		report(s)
		if collectErr == nil {
			collectErr = v.collectPackages()
		}
	}

	err := v.replay(ctx, to)
	return cmp.Or(collectErr, err)
}

func (v *verifier) collectPackages() error {
	return withView(v.machine, func(view *state.View) error {
		if v.packagesAt != 0 && view.Revision() == v.packagesAt {
			return nil
		}
		v.packagesAt = view.Revision()
		recent, err := v.RecentPackages(view)
		maps.Copy(v.packages, recent)
		return err
	})
}

func (v *verifier) checkPackages(ctx context.Context) error {
	if err := v.collectPackages(); err != nil {
		return err
	}
	for _, hash := range slices.Sorted(maps.Keys(v.packages)) {
		if err := v.note(v.repo.Check(ctx, backuprepo.PackageName(hash))); err != nil {
			return err
		}
	}
	return nil
}

// summarizeEventLogs plans the event logs as a restore of the newest moment does, and adds them to the summary.
func (v *verifier) summarizeEventLogs() error {
	streams := v.newest
	streams.snapshots = slices.Collect(maps.Values(v.snapshots))
	set, err := v.planEventLogs(streams, v.moment, time.Time{} /* cut */, nil /* lastAt */)
	if set == nil {
		return err
	}

	for _, topic := range set.topics {
		plan := set.byName[topic.Name].plan
		v.out.EventLogs = append(v.out.EventLogs, api.EventLogRange{Name: topic.Name, First: max(plan.First, 1), Last: plan.Last})
	}
	v.out.Incomplete = append(v.out.Incomplete, set.missing()...)
	if v.eventLogs != nil {
		v.out.EventLogGaps = v.eventLogs.DescribeGaps(v.catalog.Bases, v.out.Periods)
	}
	return nil
}
