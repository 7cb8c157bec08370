package recovery

import (
	"context"
	"fmt"
	"slices"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// laterStates are the states in a store that may have issued numbers, or withdrawn access, after the restored one.
type laterStates struct {
	end    *state.View // of the restored cluster's backups, unless that is the restored moment
	copies []state.Copy
}

// laterReader reads the later states for a restore. One that cannot be read fails no restore, because the
// counters then still jump by the clock, and the operator can withdraw access again.
type laterReader struct {
	*Tool
	own     *backuprepo.Repo // of the restored cluster
	scratch string
	out     *api.Restored

	states laterStates
}

// sources returns the clusters whose newest states are needed.
func (l *laterReader) sources(ctx context.Context, own backuprepo.Catalog, at Moment) (repos []*backuprepo.Repo) {
	if at != (Moment{}) {
		repos = append(repos, l.own)
	}

	clusters, err := l.own.Store.Dirs(ctx)
	if err != nil {
		l.warnf("counters may repeat the numbers of other clusters at the URL, which cannot be listed: %s", errs.From(err).Message)
	}
	for _, cluster := range clusters {
		if cluster == l.own.Cluster {
			continue
		}

		// A cluster that ended before this one began is its predecessor, or was read when this one was made.
		other := &backuprepo.Repo{Store: l.own.Store, Cluster: cluster, Keys: l.own.Keys}
		if isLater, err := other.EndsAfter(ctx, own.Bases[0].Time); err != nil {
			l.warnOfUnread(cluster, err)
		} else if isLater {
			repos = append(repos, other)
		}
	}
	return repos
}

// read calls use with the newest states of repos, each of which is in a temporary file until use returns.
func (l *laterReader) read(ctx context.Context, repos []*backuprepo.Repo, use func(laterStates) error) error {
	if len(repos) == 0 {
		return use(l.states)
	}
	repo, rest := repos[0], repos[1:]

	return l.withScratchState(l.scratch, func(m *state.Machine) error {
		hasState, err := l.replayToEnd(ctx, repo, m)
		if err != nil {
			return err
		}
		if !hasState {
			return l.read(ctx, rest, use)
		}

		return withView(m, func(view *state.View) error {
			if repo == l.own {
				l.states.end = view
			} else {
				l.states.copies = append(l.states.copies, state.Copy{Cluster: repo.Cluster, State: view})
			}
			return l.read(ctx, rest, use)
		})
	})
}

// replayToEnd brings m as near to the end of a cluster's backups as it can.
func (l *laterReader) replayToEnd(ctx context.Context, repo *backuprepo.Repo, m *state.Machine) (hasState bool, _ error) {
	r := &replayer{Tool: l.Tool, repo: repo, machine: m}
	catalog, err := repo.Scan(ctx, nil)
	if err == nil && len(catalog.Bases) > 0 {
		err = r.travelTowardsEnd(ctx, catalog)
	}

	switch {
	case err == nil:
	case repo == l.own && isUnusable(err):
		known := l.out.Moment
		if r.moment.After(known) {
			known = r.moment
		}
		l.warnf("access that was withdrawn after %s works again, and IDs resume by an estimate, because the end of the backup cannot be read: %s",
			backuprepo.FormatTime(known), errs.From(err).Message)
	case repo != l.own && ctx.Err() == nil:
		l.warnOfUnread(repo.Cluster, err)
	default:
		return false, err
	}
	return !r.moment.IsZero(), nil
}

// travelTowardsEnd replays the newest period that has a usable full backup. If that is not the last period, it returns
// why, and the state is that of the earlier period's end.
func (r *replayer) travelTowardsEnd(ctx context.Context, c backuprepo.Catalog) error {
	rt := routeToEnd(c)
	err := r.travel(ctx, rt, "", &api.Restored{})
	if earlier := slices.Index(c.Bases, rt.bases[len(rt.bases)-1]); earlier > 0 && isUnusable(err) && r.moment.IsZero() {
		c.Bases = c.Bases[:earlier]
		if fallbackErr := r.travelTowardsEnd(ctx, c); isTransient(fallbackErr) {
			return fallbackErr
		}
	}
	return err
}

func (l *laterReader) warnOfUnread(cluster string, err error) {
	l.warnf("if cluster %s is another copy of this one, counters may repeat its numbers, and access that it has withdrawn may work, "+
		"because its backups cannot be read to their end: %s", cluster, errs.From(err).Message)
}

func (l *laterReader) warnf(format string, args ...any) {
	l.out.Warnings = append(l.out.Warnings, fmt.Sprintf(format, args...))
}
