package fence

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// finding is what a store has of a predecessor. A greater one is more important.
type finding int

const (
	unreachable finding = iota
	noObjects           // they were deleted, so there is nothing to mark
	inPlace
	rival   // the marker is, or was, that of another standby
	missing // the marker is needed, and cannot be written
)

// check is the result of one visit to a store.
type check struct {
	finding finding
	wrote   bool
	err     error // of an unreachable store or a missing marker
}

// combine joins the checks at the predecessor's URL and at this cluster's own, which matters only if it has
// the predecessor too.
func combine(original, own check) check {
	if own.finding > max(original.finding, noObjects) {
		return own
	}
	return original
}

// marker is the marker of one predecessor.
type marker struct {
	state.Predecessor
	keys        *seal.Keyring
	mayTakeOver bool // replace the marker of another standby
}

// keepIn writes the marker if it is missing or damaged, unless the predecessor has no objects in the store.
func (m marker) keepIn(ctx context.Context, store objectstore.Store, isDirectory bool) check {
	repo := &backuprepo.Repo{Store: store, Cluster: m.Cluster, Keys: m.keys}
	standby, err := repo.PromotedStandby(ctx)
	needsOtherKey := errs.Has(err, errs.FailedPrecond)
	_, hasOwnKey := m.key()

	switch {
	case err == nil && standby == m.Standby:
		return check{finding: inPlace}
	case needsOtherKey && !hasOwnKey: // it is presumably ours
		return check{finding: inPlace}
	case needsOtherKey, err == nil && standby != "":
		// The old cluster stops even if the write fails.
		return check{finding: rival, wrote: m.mayTakeOver && m.write(ctx, store) == nil}
	case err != nil && !backuprepo.IsUnreadableMarker(err):
		return check{err: err}
	}

	switch hasObjects, err := repo.HasObjects(ctx); {
	case err != nil:
		return check{finding: missing, err: err}
	case !hasObjects && isDirectory:
		return checkMounted(ctx, store)
	case !hasObjects:
		return check{finding: noObjects}
	}

	if err := m.write(ctx, store); err != nil {
		return check{finding: missing, err: err}
	}
	return check{finding: inPlace, wrote: true}
}

// checkMounted tells a directory from which the predecessor was deleted from one that is not mounted.
func checkMounted(ctx context.Context, store objectstore.Store) check {
	switch dirs, err := store.Dirs(ctx); {
	case err != nil:
		return check{err: err}
	case len(dirs) == 0:
		return check{err: errs.New(errs.Unavailable, "its backup directory is empty or not mounted")}
	}
	return check{finding: noObjects}
}

// write encrypts the marker with the key of the promotion, which both sites keep when they rotate theirs.
func (m marker) write(ctx context.Context, store objectstore.Store) error {
	key, ok := m.key()
	if !ok {
		return errs.New(errs.FailedPrecond, "the marker needs cluster key %s, which this node lacks", m.Key)
	}
	repo := &backuprepo.Repo{Store: store, Cluster: m.Cluster, Keys: seal.NewKeyring(key)}
	return repo.MarkPromoted(ctx, m.Standby)
}

func (m marker) key() (seal.Key, bool) {
	keys := m.keys.Keys()
	i := slices.IndexFunc(keys, func(k seal.Key) bool { return k.ID() == m.Key })
	if i < 0 {
		return seal.Key{}, false
	}
	return keys[i], true
}

// markerStatus is what the leader has learned about one marker.
type markerStatus struct {
	// err says why the marker may be missing. It is nil if the last check that reached the store was good.
	err          error
	failingSince time.Time

	rivalSeenAt, tookOverAt time.Time
}

// after returns the status after a check.
func (s markerStatus) after(c check, now time.Time) markerStatus {
	if c.finding == unreachable && s.err == nil {
		return s // an outage does not remove a marker
	}

	if s.err == nil {
		s.failingSince = now
	}
	s.err = c.err

	if c.finding == rival {
		s.rivalSeenAt = now
		if c.wrote {
			s.tookOverAt = now
		}
	}
	return s
}

// stores keeps the open stores, by their URLs.
type stores map[string]objectstore.Store

func (s stores) open(url string) (objectstore.Store, error) {
	if store, ok := s[url]; ok {
		return store, nil
	}

	store, err := objectstore.Open(url, nil)
	if err != nil {
		return nil, err
	}
	s[url] = store
	return store, nil
}

func (s stores) close() {
	for _, store := range s {
		store.Close()
	}
}

func isDirectory(url string) bool { return strings.HasPrefix(url, "file:") }
