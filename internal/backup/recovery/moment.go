package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// findRoute lists the objects. It fails if their names already show that the moment cannot be restored.
func (r *replayer) findRoute(ctx context.Context, at Moment) (route, error) {
	// After a step of the clock, several segments can span a time. The one that spans the step is the longest.
	var previous, spanning backuprepo.Segment
	var span time.Duration
	catalog, err := r.repo.Scan(ctx, func(s backuprepo.Segment) {
		if d := s.Time.Sub(previous.Time); previous.Time.Before(at.At) && !s.Time.Before(at.At) && (span == 0 || d < span) {
			spanning = s
			span = d
		}
		previous = s
	})
	if err != nil {
		return route{}, err
	}
	for _, name := range catalog.Foreign {
		r.Warnf("object %q is no part of a backup, and is ignored", name)
	}

	rt := routeToEnd(catalog)
	rt.Moment = at
	switch {
	case at.BeforeRevision > 0:
		rt.limit.stop = stopAtRevision(at.BeforeRevision - 1)
		rt.startFrom(func(b backuprepo.Base) bool { return b.Revision < at.BeforeRevision })
	case !at.At.IsZero():
		rt.startFrom(func(b backuprepo.Base) bool { return !b.Time.After(at.At) && (span == 0 || b.Index <= spanning.Last) })
		rt.limit = limit{last: spanning.Last, stop: stopAfter(at.At, spanning)}
	}
	if len(rt.bases) == 0 {
		return rt, r.tooEarly(&catalog)
	}

	newest := rt.bases[0]
	switch err := r.checkLogReaches(ctx, &catalog, newest); {
	case newest.Time.Equal(at.At):
		rt.limit = limit{last: newest.Index}
	case err != nil || at == Moment{}:
		return rt, err
	case previous.Last < newest.Index && time.Until(at.At) < time.Minute:
		r.Warnf("there is no log after the full backup of %s, so that moment is used", backuprepo.FormatTime(newest.Time))
		rt.Moment = Moment{At: newest.Time}
		rt.limit = limit{last: newest.Index}
	case at.BeforeRevision == 0 && span == 0:
		return rt, errs.New(errs.NotFound, "--at: the backup does not reach %s; %s", backuprepo.FormatTime(at.At), describePeriods(catalog.Periods()))
	}
	return rt, nil
}

func (r *replayer) tooEarly(c *backuprepo.Catalog) error {
	text := describePeriods(c.Periods())
	if len(c.Bases) > 0 {
		text = fmt.Sprintf("the backups of cluster %s begin later, at %s and store revision %d; %s",
			r.repo.Cluster, backuprepo.FormatTime(c.Bases[0].Time), c.Bases[0].Revision, text)
	}
	if len(r.repo.Others) > 0 {
		text += "; --cluster selects an earlier cluster: " + strings.Join(r.repo.Others, ", ")
	}
	return errs.New(errs.NotFound, "%s", text)
}

// travel brings the state to the moment of a route, and describes it in out. streamsDir is as for load.
func (r *replayer) travel(ctx context.Context, rt route, streamsDir string, out *api.Restored) error {
	base, err := r.loadAny(ctx, rt, streamsDir, out)
	if err != nil {
		return err
	}

	to, beforeLast := rt.limit, uint64(0) // the revision before the last applied command
	to.stop = func(cmd *command.Command, index, revision uint64) bool {
		if rt.limit.stop != nil && rt.limit.stop(cmd, index, revision) {
			return true
		}
		beforeLast = revision
		return false
	}
	r.reportProgress(to.last)
	replayErr := r.replay(ctx, to)
	err = withView(r.machine, func(view *state.View) error {
		out.AtRevision, out.Moment = view.Revision(), time.Unix(0, view.Time()).UTC()
		return nil
	})

	switch reached := rt.BeforeRevision > 0 && out.AtRevision+1 >= rt.BeforeRevision && !errors.Is(replayErr, errDiverged); {
	case err != nil:
		return err
	case reached && out.AtRevision >= rt.BeforeRevision: // it was a step of a transaction, which must go as a whole
		rt.BeforeRevision, rt.limit.stop = beforeLast+1, stopAtRevision(beforeLast)
		return r.travel(ctx, rt, streamsDir, out)
	case reached:
		return nil
	case isUnusable(replayErr):
		return errs.New(errs.CodeOf(replayErr), "%s; the last moment before it that can be restored is %s",
			errs.From(replayErr).Message, backuprepo.FormatTime(r.moment))
	case replayErr != nil && !errors.Is(replayErr, errStopped):
		return replayErr
	case rt.BeforeRevision > 0:
		return errs.New(errs.NotFound, "--before-revision: the backup ends at store revision %d, before %d; %s",
			out.AtRevision, rt.BeforeRevision, describePeriods(rt.catalog.Periods()))
	}

	out.Moment = cmp.Or(rt.At, r.moment).UTC()
	if err := r.checkNewest(base.Name()); err != nil && rt.At.IsZero() {
		r.Warnf("%s", errs.From(err).Message)
	}
	return nil
}

// loadAny loads the newest usable full backup of a route.
func (r *replayer) loadAny(ctx context.Context, rt route, streamsDir string, out *api.Restored) (b backuprepo.Base, err error) {
	for _, b = range rt.bases {
		if err != nil {
			r.Warnf("%s; trying the full backup before it", errs.From(err).Message)
		}
		if err := os.RemoveAll(streamsDir); err != nil {
			return b, dirError(streamsDir, err)
		}
		if out.Manifest, out.Streams, err = r.load(ctx, b, streamsDir); !isUnusable(err) {
			return b, err
		}
	}

	// Other periods may be intact, and within the keys.
	others := backuprepo.Catalog{Runs: rt.catalog.Runs}
	for _, other := range slices.Backward(rt.catalog.Bases) {
		if !slices.Contains(rt.bases, other) && r.repo.Check(ctx, other.Name()) == nil {
			others.Bases = []backuprepo.Base{other}
			break
		}
	}
	return b, errs.New(errs.CodeOf(err), "%s; as it is, %s", errs.From(err).Message, describePeriods(others.Periods()))
}
