package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"strings"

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

	v := &verifier{replayer: replayer{Tool: t, repo: repo}, catalog: catalog, packages: map[string]int64{}}
	if text := v.describeFork(forks, 0, math.MaxUint64); text != "" {
		v.problems = append(v.problems, text)
	}
	v.problems = append(v.problems, damage...)
	for _, name := range catalog.Foreign {
		v.problems = append(v.problems, fmt.Sprintf("object %q is no part of a backup", name))
	}

	err = t.withScratchState(scratch, func(m *state.Machine) error {
		v.machine = m
		for _, b := range catalog.Bases {
			if err := v.note(v.checkBase(ctx, b)); err != nil {
				return err
			}
		}
		v.problems = append(v.problems, v.ignored...)
		_, markerErr := repo.PromotedStandby(ctx)
		return errors.Join(
			v.note(markerErr),
			v.note(v.checkNewest(catalog.Newest().Name())),
			v.note(v.checkLogReaches(ctx, &catalog, catalog.Newest())),
			v.note(v.eventLogs.check(catalog.Newest().Name())),
			v.checkPackages(ctx),
			t.summarize(ctx, m, &v.out),
		)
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
	packages map[string]int64
	problems []string
	out      api.Checked

	lacksKey, foundDamage bool
}

// code returns the error code of the problems. A backup that only needs another key is not corrupt.
func (v *verifier) code() errs.Code {
	if v.lacksKey && !v.foundDamage {
		return errs.FailedPrecond
	}
	return errs.Corrupt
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
		return v.repo.Read(ctx, b.Name(), func(content io.Reader) error {
			_, _, err := v.readSections(ctx, content, sections{})
			return err
		})
	}
	if _, _, err := v.load(ctx, b, ""); err != nil {
		return err
	}

	to := limit{last: max(b.Index, v.catalog.Runs.End())}
	v.reportProgress(to.last)
	err = v.replay(ctx, to)
	v.out.Periods = append(v.out.Periods, api.Period{From: b.Time, To: v.moment, FullBackups: 1})
	if errors.Is(err, errGap) && v.catalog.Newest().Index > v.applied() {
		return nil // a later full backup has healed it
	}
	return err
}

func (v *verifier) checkPackages(ctx context.Context) error {
	err := withView(v.machine, func(view *state.View) error {
		recent, err := v.RecentPackages(view)
		maps.Copy(v.packages, recent)
		return err
	})
	for hash := range v.packages {
		if err := v.note(v.repo.Check(ctx, backuprepo.PackageName(hash))); err != nil {
			return err
		}
	}
	return err
}
