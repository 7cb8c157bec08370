package recovery

import (
	"context"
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
	log := &logScan{at: at.At}
	catalog, err := r.repo.Scan(ctx, r.reportListing(log.add))
	if err != nil {
		return route{}, err
	}
	for _, name := range catalog.Foreign {
		r.Warnf("object %q is no part of a backup, and is ignored", name)
	}

	forks, damage, err := r.repo.CheckForks(ctx)
	if err != nil {
		return route{}, err
	}
	for _, text := range damage {
		r.Warnf("%s; it does not count as the marker of a fork", text)
	}
	if err := r.checkEndIsUndisputed(catalog, forks); err != nil && at == (Moment{}) {
		return route{}, err
	}

	rt := routeTo(at, catalog, log)
	rt.forks = forks
	if len(rt.bases) == 0 {
		return route{}, r.tooEarly(&catalog)
	}

	lostLog := r.checkLogReaches(ctx, &catalog, rt.bases[0])
	movedBack, err := rt.fitToLog(log, lostLog, time.Now())
	if err != nil {
		return route{}, err
	}
	if movedBack {
		r.Warnf("there is no log after the full backup of %s, so that moment is used", backuprepo.FormatTime(rt.At))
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

// travel brings the state to the moment of a route, and describes it in out. keep is as for load.
func (r *replayer) travel(ctx context.Context, rt route, keep snapshotDir, out *api.Restored) error {
	base, err := r.loadAny(ctx, rt, keep, out)
	if err != nil {
		return err
	}

	var end arrival
	end.beforeLast, end.err = r.replayRoute(ctx, rt)
	end.moment = r.moment
	var lastWrite time.Time
	err = withView(r.machine, func(view *state.View) error {
		end.revision = view.Revision()
		lastWrite = time.Unix(0, view.Time())
		return nil
	})
	if err != nil {
		return err
	}

	// The revision was that of a step in a transaction, which must go as a whole. A state cannot go back, so start again.
	if rt.passedRevision(end) {
		rt.stopBefore(end.beforeLast + 1)
		return r.travel(ctx, rt, keep, out)
	}
	if text := r.describeFork(rt.forks, base.Index, r.applied()); text != "" {
		r.Warnf("%s; this moment may have the data of either", text)
	}
	if err := rt.checkArrival(end); err != nil {
		return err
	}

	out.AtRevision = end.revision
	switch {
	case rt.BeforeRevision > 0:
		out.Moment = lastWrite.UTC()
	case !rt.At.IsZero():
		out.Moment = rt.At.UTC()
	default:
		out.Moment = end.moment.UTC()
		if err := r.checkNewest(base.Name()); err != nil {
			r.Warnf("%s", errs.From(err).Message)
		}
	}
	return nil
}

// replayRoute applies the log up to a route's limit. It returns the revision before the last applied command.
func (r *replayer) replayRoute(ctx context.Context, rt route) (beforeLast uint64, err error) {
	stop := func(cmd *command.Command, index, revision uint64) bool {
		if rt.limit.stopsBefore(cmd, index, revision) {
			r.stoppedAt = time.Unix(0, cmd.Time)
			return true
		}
		beforeLast = revision
		return false
	}

	r.reportProgress(rt.limit.last)
	err = r.replay(ctx, limit{last: rt.limit.last, stop: stop})
	return beforeLast, err
}

// loadAny loads the newest usable full backup of a route.
func (r *replayer) loadAny(ctx context.Context, rt route, keep snapshotDir, out *api.Restored) (b backuprepo.Base, err error) {
	for _, b = range rt.bases {
		if err != nil {
			r.Warnf("%s; trying the full backup before it", errs.From(err).Message)
		}
		if err := os.RemoveAll(string(keep)); err != nil {
			return b, dirError(string(keep), err)
		}
		var snapshots []Snapshot
		if out.Manifest, snapshots, err = r.load(ctx, b, keep); !isUnusable(err) {
			r.loaded = streamSet{base: b.Name(), manifest: out.Manifest, snapshots: snapshots}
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
