package backuprepo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/services/errs"
)

// quietPeriod is how long after its last upload a cluster counts as running. It has a heartbeat each minute.
const quietPeriod = 2 * time.Minute

// DeletionRisks returns the reasons not to delete the objects of c, which is one of all clusters of a store.
func DeletionRisks(c ClusterSummary, all []ClusterSummary, now time.Time) (risks []string) {
	switch c.State {
	case Current:
		risks = append(risks, "no promotion has replaced it")
	case Unknown:
		risks = append(risks, "it is unknown whether it was replaced, because "+c.Error)
	}

	if silence := now.Sub(c.LastUpload); silence < quietPeriod {
		risks = append(risks, fmt.Sprintf("it may still run, because it uploaded %s ago (stop its nodes, and wait %s)",
			max(silence, 0).Round(time.Second), quietPeriod))
	}

	canStandIn := func(other ClusterSummary) bool {
		return other.ID != c.ID && other.State == Current && other.Usable && !other.isOutdated(all)
	}
	if len(c.Periods) > 0 && !slices.ContainsFunc(all, canStandIn) {
		risks = append(risks, "no other current cluster at the URL has a complete full backup that the key opens, and ends after the replaced ones")
	}
	return risks
}

// isOutdated reports whether c ended before one of the clusters that have a marker.
func (c ClusterSummary) isOutdated(all []ClusterSummary) bool {
	return slices.ContainsFunc(all, func(other ClusterSummary) bool {
		return other.State != Current && c.span.isOutdatedBy(other.span)
	})
}

// DeleteAll deletes the cluster's objects. The marker stays, so that the cluster stops if it ever returns. An
// interrupted call can be repeated.
func (r *Repo) DeleteAll(ctx context.Context) error {
	// The full backups go first, so that an interruption leaves none whose log is missing.
	bases, _, err := r.Bases(ctx)
	if err != nil {
		return err
	}
	for _, b := range bases {
		if err := r.Store.Delete(ctx, r.Path(b.Name())); err != nil {
			return err
		}
	}

	// The log and the packages go last, because isCluster knows their names.
	identifiesCluster := func(name string) bool {
		return strings.HasPrefix(name, r.Path("log/")) || strings.HasPrefix(name, r.Path("packages/"))
	}
	if err := r.deleteAllBut(ctx, identifiesCluster); err != nil {
		return err
	}
	if err := r.deleteAllBut(ctx, func(string) bool { return false }); err != nil {
		return err
	}

	remain, err := r.HasObjects(ctx)
	if remain {
		return errs.New(errs.Conflict, "cluster %s still has objects after their deletion; stop its nodes, and delete them again", r.Cluster)
	}
	return err
}

// deleteAllBut deletes the cluster's objects, except for the marker and those that stay.
func (r *Repo) deleteAllBut(ctx context.Context, stays func(name string) bool) error {
	deletes, deleting := errgroup.WithContext(ctx)
	deletes.SetLimit(concurrentDeletes)

	var listErr error
	for object, err := range r.Store.List(deleting, r.Cluster, "") {
		if err != nil {
			listErr = err
			break
		}
		if object.Name != r.Path(promotedMarker) && !stays(object.Name) {
			deletes.Go(func() error { return r.Store.Delete(deleting, object.Name) })
		}
	}

	deleteErr := deletes.Wait()
	return cmp.Or(deleteErr, listErr)
}
