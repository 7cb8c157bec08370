package backuprepo

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"path"
	"slices"
	"time"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/seal"
)

// ClusterState says what has become of a cluster, as far as its store knows.
type ClusterState string

// The states of a cluster.
const (
	Current  ClusterState = "current"  // it has no marker
	Replaced ClusterState = "replaced" // its standby was promoted
	Unknown  ClusterState = "unknown"  // its marker cannot be read
	Deleted  ClusterState = "deleted"  // only its marker is left
)

// ClusterSummary describes the objects of one cluster, apart from its marker.
type ClusterSummary struct {
	ID    string       `json:"cluster_id"`
	State ClusterState `json:"state"`

	Objects    int       `json:"objects"`
	Bytes      int64     `json:"bytes"`
	LastUpload time.Time `json:"last_upload,omitzero"` // by the store's clock

	// Periods is what the names of the objects promise.
	Periods []api.Period `json:"periods"`
	// Usable says that there is a complete full backup, and that the keys open the newest one.
	Usable bool `json:"usable"`
	// Error says why the marker or that backup cannot be read.
	Error string `json:"error,omitempty"`

	span span
}

// Clusters lists all objects of the clusters in a store, and summarizes them in the order of their last uploads.
func Clusters(ctx context.Context, store objectstore.Store, keys *seal.Keyring) ([]ClusterSummary, error) {
	dirs, err := store.Dirs(ctx)
	if err != nil {
		return nil, err
	}

	all := []ClusterSummary{}
	for _, dir := range dirs {
		r := &Repo{Store: store, Cluster: dir, Keys: keys}
		isCluster, err := r.isCluster(ctx)
		if err != nil {
			return nil, err
		}
		if !isCluster {
			continue
		}

		summary, err := r.summarize(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, summary)
	}

	slices.SortStableFunc(all, func(a, b ClusterSummary) int { return a.LastUpload.Compare(b.LastUpload) })
	return all, nil
}

// isCluster tells a cluster from another directory of the store, by the names of its objects.
func (r *Repo) isCluster(ctx context.Context) (bool, error) {
	for _, has := range []func(context.Context) (bool, error){r.hasBase, r.hasLog, r.hasPackage, r.hasMarker} {
		if found, err := has(ctx); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

func (r *Repo) hasBase(ctx context.Context) (bool, error) {
	bases, _, err := r.Bases(ctx)
	return len(bases) > 0, err
}

func (r *Repo) hasPackage(ctx context.Context) (bool, error) {
	for object, err := range r.Store.List(ctx, r.Path("packages"), "") {
		name := path.Base(object.Name)
		hash, _ := hex.DecodeString(name) // another name has the wrong length
		return len(hash) == sha256.Size && object.Name == r.Path(PackageName(name)), err
	}
	return false, nil
}

// HasObjects reports whether the cluster has any object apart from its marker.
func (r *Repo) HasObjects(ctx context.Context) (bool, error) {
	for object, err := range r.Store.List(ctx, r.Cluster, "") {
		if err != nil || object.Name != r.Path(promotedMarker) {
			return err == nil, err
		}
	}
	return false, nil
}

func (r *Repo) summarize(ctx context.Context) (ClusterSummary, error) {
	s := ClusterSummary{ID: r.Cluster}
	if err := r.countObjects(ctx, &s); err != nil {
		return s, err
	}
	if err := r.describeBackups(ctx, &s); err != nil {
		return s, err
	}

	switch standby, err := r.PromotedStandby(ctx); {
	case IsUnreadableMarker(err):
		s.State = Unknown
		s.Error = errs.From(err).Message
	case err != nil:
		return s, err
	case standby == "":
		s.State = Current
	case s.Objects == 0:
		s.State = Deleted
	default:
		s.State = Replaced
	}
	return s, nil
}

func (r *Repo) countObjects(ctx context.Context, s *ClusterSummary) error {
	for object, err := range r.Store.List(ctx, r.Cluster, "") {
		if err != nil {
			return err
		}
		if object.Name == r.Path(promotedMarker) {
			continue
		}

		s.Objects++
		s.Bytes += object.Size
		if object.Modified.After(s.LastUpload) {
			s.LastUpload = object.Modified.UTC()
		}
	}
	return nil
}

func (r *Repo) describeBackups(ctx context.Context, s *ClusterSummary) error {
	catalog, err := r.Scan(ctx, nil)
	if err != nil {
		return err
	}
	s.Periods = catalog.Periods()
	s.span = catalog.span()

	complete := slices.DeleteFunc(catalog.Bases, func(b Base) bool { return b.Incomplete })
	if len(complete) == 0 {
		return nil
	}
	_, err = r.Manifest(ctx, complete[len(complete)-1])
	if errs.Has(err, errs.Unavailable) || ctx.Err() != nil {
		return err
	}

	s.Usable = err == nil
	if err != nil {
		s.Error = errs.From(err).Message
	}
	return nil
}
