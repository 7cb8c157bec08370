package backuprepo

import (
	"context"
	"strings"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/errs"
	"nekoq/services/seal"
)

// Find returns the Repo of a cluster. Without its ID, the store must have only one, apart from those whose
// standby was promoted.
func Find(ctx context.Context, store objectstore.Store, cluster string, keys *seal.Keyring) (*Repo, error) {
	dirs, err := store.Dirs(ctx)
	if err != nil {
		return nil, err
	}

	var all, current []*Repo
	var choices, replaced []string
	for _, dir := range dirs {
		r := &Repo{Store: store, Cluster: dir, Keys: keys}
		bases, _, err := r.Bases(ctx)
		switch {
		case err != nil:
			return nil, err
		case len(bases) == 0:
			continue
		case dir == cluster:
			return r, nil
		}
		all = append(all, r)
		choices = append(choices, dir+" (last full backup at "+FormatTime(bases[len(bases)-1].Time)+")")
		if standby, _ := r.PromotedStandby(ctx); standby == "" {
			current = append(current, r)
		} else {
			replaced = append(replaced, dir)
		}
	}

	switch {
	case len(all) == 0:
		return nil, errs.New(errs.NotFound, "the URL has no full backup (CLUSTER-ID/base/…), so nothing can be restored; compare it with backup.url")
	case cluster != "":
		return nil, errs.New(errs.NotFound, "the URL has no full backup of cluster %.64q, only of %s", cluster, strings.Join(choices, ", "))
	case len(all) == 1:
		return all[0], nil
	case len(current) == 1:
		current[0].Others = replaced
		return current[0], nil
	}
	return nil, errs.New(errs.InvalidArgument, "the URL has the backups of %d clusters; choose one with --cluster: %s", len(all), strings.Join(choices, ", "))
}
