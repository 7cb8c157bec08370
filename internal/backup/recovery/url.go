package recovery

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/state"
)

// RestoreURL restores a moment of a cluster's uploaded backups into an empty data directory.
func (t *Tool) RestoreURL(ctx context.Context, repo *backuprepo.Repo, at Moment, dir string, o Options) (*api.Restored, error) {
	return t.stage(dir, func(m *state.Machine, staging string, out *api.Restored) error {
		r := &replayer{Tool: t, repo: repo, machine: m}
		rt, err := r.findRoute(ctx, at)
		if err != nil {
			return err
		}
		t.warnIfSuperseded(ctx, repo)

		err = withSpool(filepath.Join(dir, Unfinished), 0, false /* durable */, func(spool *spool) error {
			r.spool = spool
			return r.restoreMoment(ctx, rt, snapshotDir(filepath.Join(dir, Unfinished, "snapshots")), staging, out)
		})
		if err != nil {
			return err
		}
		_ = os.Remove(filepath.Join(dir, Unfinished, spoolFile)) // an interruption is harmless now, unlike after the last step

		if out.LostStreams, err = t.lostStreams(m, out.Streams); err != nil {
			return err
		}
		lacking, err := r.restorePackages(ctx, staging, map[string]bool{})
		if err != nil {
			return err
		}
		out.Incomplete = append(out.Incomplete, lacking...)

		reader := laterReader{Tool: t, own: repo, scratch: staging, out: out}
		return reader.read(ctx, reader.sources(ctx, rt.catalog, at), func(later laterStates) error { return t.finish(ctx, m, later, o, out) })
	})
}

// restoreMoment brings the state to the moment of a route, and restores the streams of that moment into dataDir.
func (r *replayer) restoreMoment(ctx context.Context, rt route, snapshots snapshotDir, dataDir string, out *api.Restored) error {
	if err := r.travel(ctx, rt, snapshots, out); err != nil {
		return err
	}
	streams, err := r.gatherStreams(ctx, rt.streamBases(), snapshots, r.loaded)
	if err != nil {
		return err
	}
	logs, err := r.prepareEventLogs(ctx, rt, streams.streamSet, snapshots, dataDir, out)
	if err != nil {
		return err
	}

	out.StreamAges = logs.withoutWhole(streams.search.Ages())
	out.EventLogs = logs.count()
	out.Incomplete = append(backuprepo.UnfilledOmissions(&streams.manifest, streams.search.Ages()), logs.missing()...)
	job := streamRestore{from: snapshots, snapshots: streams.snapshots, dataDir: dataDir, eventLogs: logs, warnings: &out.Warnings, consume: true}
	out.Streams, err = r.restoreStreams(ctx, job)
	return err
}

// WithStateAt calls fn with the state of a past moment, which it builds in a temporary file in scratch.
func (t *Tool) WithStateAt(ctx context.Context, repo *backuprepo.Repo, at Moment, scratch string, fn func(*state.View, time.Time) error) error {
	return t.withScratchState(scratch, func(m *state.Machine) error {
		r := &replayer{Tool: t, repo: repo, machine: m}
		rt, err := r.findRoute(ctx, at)
		if err != nil {
			return err
		}
		t.warnIfSuperseded(ctx, repo)

		var past api.Restored
		if err := r.travel(ctx, rt, "", &past); err != nil {
			return err
		}
		return withView(m, func(view *state.View) error { return fn(view, past.Moment) })
	})
}
