package backuprepo

import (
	"context"
	"slices"
	"strings"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/errs"
	"nekoq/services/seal"
)

// Find returns the Repo of a cluster. Without its ID, the store must have the full backups of only one cluster, or
// of only one that is neither replaced nor outdated by a replaced one.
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

	if err := found.markOutdated(ctx); err != nil {
		return nil, err
	}
	if repo.Cluster, err = found.choose(); err != nil {
		return nil, err
	}
	for _, c := range found.restorable {
		if c.Cluster != repo.Cluster {
			repo.Others = append(repo.Others, c.Cluster)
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
	*Repo
	bases    []Base
	replaced bool
	outdated bool // see span.isOutdatedBy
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
		all.restorable = append(all.restorable, candidate{Repo: r, bases: bases, replaced: replaced})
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

// markOutdated finds the clusters that ended before a replaced one.
func (all *candidates) markOutdated(ctx context.Context) error {
	isReplaced := func(c candidate) bool { return c.replaced }
	if len(all.restorable) == 1 || !slices.ContainsFunc(all.restorable, isReplaced) {
		return nil
	}

	spans := make([]span, len(all.restorable))
	var replaced []span
	for i, c := range all.restorable {
		var err error
		if spans[i], err = c.readSpan(ctx, c.bases); err != nil {
			return err
		}
		if c.replaced {
			replaced = append(replaced, spans[i])
		}
	}

	for i := range all.restorable {
		all.restorable[i].outdated = slices.ContainsFunc(replaced, spans[i].isOutdatedBy)
	}
	return nil
}

// choose returns the ID of the only cluster, or of the only one that is neither replaced nor outdated.
func (all candidates) choose() (string, error) {
	current := slices.DeleteFunc(slices.Clone(all.restorable), func(c candidate) bool { return c.replaced || c.outdated })
	switch {
	case len(all.restorable) == 0:
		return "", errs.New(errs.NotFound, "the URL has no full backup (CLUSTER-ID/base/…), so nothing can be restored; compare it with backup.url")
	case len(all.restorable) == 1:
		return all.restorable[0].Cluster, nil
	case len(current) == 1:
		return current[0].Cluster, nil
	case len(current) == 0:
		return "", errs.New(errs.NotFound, "the latest cluster at the URL was replaced, and the new cluster has not uploaded a full backup there since; "+
			"wait for it, or choose an old one with --cluster: %s", all)
	}
	return "", errs.New(errs.InvalidArgument, "the URL has the backups of %d clusters; choose one with --cluster: %s", len(all.restorable), all)
}

// String lists the choices for --cluster.
func (all candidates) String() string {
	var choices []string
	for _, c := range all.restorable {
		details := "last full backup at " + FormatTime(c.bases[len(c.bases)-1].Time)
		if c.replaced {
			details += "; replaced"
		} else if c.outdated {
			details += "; ends before a replaced one"
		}
		choices = append(choices, c.Cluster+" ("+details+")")
	}
	return strings.Join(choices, ", ")
}
