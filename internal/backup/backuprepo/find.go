package backuprepo

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/errs"
	"nekoq/services/seal"
)

// Find returns the Repo of a cluster. Without its ID, the store must have the full backups of only one cluster, or
// of only one that has not been replaced.
func Find(ctx context.Context, store objectstore.Store, cluster string, keys *seal.Keyring) (*Repo, error) {
	dirs, err := store.Dirs(ctx)
	if err != nil {
		return nil, err
	}

	// The objects of other clusters must not stand in the way of one that is named.
	repo := &Repo{Store: store, Cluster: cluster, Keys: keys}
	if slices.Contains(dirs, cluster) {
		bases, _, err := repo.Bases(ctx)
		if err != nil {
			return nil, err
		}
		if len(bases) > 0 {
			return repo, nil
		}
	}

	var found candidates
	for _, dir := range dirs {
		if err := found.add(ctx, &Repo{Store: store, Cluster: dir, Keys: keys}); err != nil {
			return nil, err
		}
	}
	if cluster != "" && len(found.restorable) > 0 {
		return nil, errs.New(errs.NotFound, "the URL has no full backup of cluster %.64q, only of %s", cluster, found)
	}

	if repo.Cluster, err = found.choose(); err != nil {
		return nil, err
	}
	for _, c := range found.restorable {
		if c.id != repo.Cluster {
			repo.Others = append(repo.Others, c.id)
		}
	}
	repo.Pending = found.pending
	return repo, nil
}

// candidates are the clusters among which Find chooses.
type candidates struct {
	restorable []candidate
	pending    []string // as in Repo
}

// candidate is a cluster that has a full backup.
type candidate struct {
	id       string
	lastFull time.Time
	replaced bool
}

func (all *candidates) add(ctx context.Context, r *Repo) error {
	bases, _, err := r.Bases(ctx)
	if err != nil {
		return err
	}
	replaced, err := r.hasMarker(ctx)
	if err != nil {
		return err
	}

	if len(bases) > 0 {
		all.restorable = append(all.restorable, candidate{id: r.Cluster, lastFull: bases[len(bases)-1].Time, replaced: replaced})
		return nil
	}
	if replaced {
		return nil
	}
	hasLog, err := r.hasLog(ctx)
	if hasLog {
		all.pending = append(all.pending, r.Cluster)
	}
	return err
}

func (r *Repo) hasLog(ctx context.Context) (bool, error) {
	for _, err := range r.Segments(ctx, 0, nil) {
		return err == nil, err
	}
	return false, nil
}

// choose returns the ID of the only cluster, or of the only one that has not been replaced.
func (all candidates) choose() (string, error) {
	current := slices.DeleteFunc(slices.Clone(all.restorable), func(c candidate) bool { return c.replaced })
	switch {
	case len(all.restorable) == 0:
		return "", errs.New(errs.NotFound, "the URL has no full backup (CLUSTER-ID/base/…), so nothing can be restored; compare it with backup.url")
	case len(all.restorable) == 1:
		return all.restorable[0].id, nil
	case len(current) == 1:
		return current[0].id, nil
	case len(current) == 0:
		return "", errs.New(errs.NotFound, "the clusters at the URL were all replaced, and the new cluster has not uploaded a full backup there yet; "+
			"wait for it, or choose an old one with --cluster: %s", all)
	}
	return "", errs.New(errs.InvalidArgument, "the URL has the backups of %d clusters; choose one with --cluster: %s", len(all.restorable), all)
}

// String lists the choices for --cluster.
func (all candidates) String() string {
	var choices []string
	for _, c := range all.restorable {
		details := "last full backup at " + FormatTime(c.lastFull)
		if c.replaced {
			details += "; replaced"
		}
		choices = append(choices, c.id+" ("+details+")")
	}
	return strings.Join(choices, ", ")
}
