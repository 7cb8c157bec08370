package upload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/errs"
)

// quietPeriod is how long another history must have been silent to count as stopped.
const quietPeriod = 2 * heartbeatInterval

// probation is how long a new leader watches the log closely, and leaves a working store unpruned. If it is a copy,
// it has seen a heartbeat of the original by then.
const probation = heartbeatInterval + 2*pollInterval

func (t *term) isOnProbation() bool { return t.Log != nil && time.Since(t.started) < probation }

// forkVerdict says what a leader may do about the objects of another history.
//
// A copy of a server cannot know that it is one, so the order of events decides. The incumbent is the leader that was
// uploading before the histories parted. It goes on with the log, and closes the fork with a full backup beyond it.
// Any other leader stores nothing more. Neither prunes.
type forkVerdict struct {
	backuprepo.Fork      // spans the forks that are not closed, or else is the last one
	isOpen          bool // no full backup of this history lies beyond it
	isActive        bool // the other history has uploaded within quietPeriod
	isIncumbent     bool
}

// judgeForks decides from a survey, and the index of the first object that this term has stored.
func judgeForks(s survey, firstOwn uint64, now time.Time) (v forkVerdict) {
	if len(s.forks) == 0 {
		return v
	}
	c := s.restorable()
	v.Fork = s.forks[len(s.forks)-1]
	if first := slices.IndexFunc(s.forks, func(f backuprepo.Fork) bool { return f.Last >= c.Newest().Index }); first >= 0 {
		v.isOpen = true
		v.After = s.forks[first].After
	}
	v.isActive = now.Sub(s.foreignAt) < quietPeriod
	v.isIncumbent = firstOwn > 0 && firstOwn <= v.After
	return v
}

func (t *term) judgeForks() forkVerdict {
	return judgeForks(t.catalog.survey(), t.catalog.firstUpload(), time.Now())
}

// mustYield reports whether this leader may store nothing.
func (v forkVerdict) mustYield() bool { return v.isOpen && !v.isIncumbent }

// allowsFullBackup reports whether a full backup at an index may be stored. It would be the one that restores choose.
func (v forkVerdict) allowsFullBackup(index uint64) bool {
	return !v.isOpen || (v.isIncumbent && index > v.Last)
}

// describe returns the text for the status, or "" if nothing needs attention.
func (v forkVerdict) describe(cluster string) string {
	if !v.isOpen && !v.isActive {
		return ""
	}
	text := fmt.Sprintf("another server with a copy of this data has uploaded under the ID %s, so the log entries %d to %d cannot be restored",
		cluster, v.After+1, v.Last)
	switch {
	case v.mustYield():
		return text + "; this server uploads nothing more, and needs a new backup.url"
	case v.isOpen:
		return text + fmt.Sprintf("; a full backup follows once the copy has been silent for %s and this server has passed entry %d", quietPeriod, v.Last)
	default:
		return text
	}
}

func (t *term) forkError(v forkVerdict) error {
	return errs.New(errs.Conflict, "%s", v.describe(t.repo.Cluster))
}

// markForks stores a marker for each fork, and removes those that it replaces. The next check repeats what fails.
func (t *term) markForks(ctx context.Context, forks, marked backuprepo.Forks) {
	isSame := func(f backuprepo.Fork) func(backuprepo.Fork) bool {
		return func(other backuprepo.Fork) bool { return other.Name() == f.Name() }
	}
	for _, f := range forks {
		if slices.ContainsFunc(marked, isSame(f)) {
			continue
		}
		if err := t.repo.MarkFork(ctx, f); err != nil {
			t.Logger.Warn("backup: the fork cannot be marked in the store; retrying", "error", err)
			return
		}
	}
	for _, old := range marked {
		if !slices.ContainsFunc(forks, isSame(old)) {
			_ = t.Store.Delete(ctx, t.repo.Path(old.Name())) // a wider marker has its range
		}
	}
}
