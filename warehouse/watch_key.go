package warehouse

import (
	"bytes"
	"context"

	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// KeyWait waits for one key to change.
type KeyWait struct {
	// Changed is set if the key has already changed, so that Next does not wait.
	Changed bool
	s       *Service
	key     []byte
	w       *Watcher
}

// WatchKey starts waiting for a key to change after req.Revision or, if that is nil, for its next change.
// It reads only that key's history, so an old revision adds no cost.
func (s *Service) WatchKey(ctx context.Context, req *api.WatchKeyRequest) (*KeyWait, error) {
	if err := s.checkKey(req.Key); err != nil {
		return nil, err
	}
	w, err := s.Watch(ctx, &api.WatchRequest{Start: req.Key, Exact: true, Now: true})
	if err != nil {
		return nil, err
	}
	k := &KeyWait{s: s, key: bytes.Clone(req.Key), w: w}
	if req.Revision == nil {
		return k, nil
	}
	if k.Changed, err = s.changedAfter(ctx, k.key, *req.Revision, w.From()); err != nil {
		w.Close()
		return nil, err
	}
	return k, nil
}

// changedAfter reports whether the key's newest version or tombstone is newer than after. watchRev is the
// revision at which the watch started; the watch delivers any later change.
func (s *Service) changedAfter(ctx context.Context, key []byte, after, watchRev uint64) (bool, error) {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return false, err
	}
	defer v.Release()

	if after > max(watchRev, v.meta.Revision) {
		return false, table.FutureRevision(after, watchRev)
	}
	if err := table.CheckNotLost(v, after); err != nil {
		return false, err
	}

	changed, found := false, false
	err = table.History(v, key, ^uint64(0), func(rec *table.Record) bool {
		found = true
		changed = rec.ModRevision > after
		return false
	})
	if err != nil {
		return false, err
	}

	if !found && after < v.meta.Compact {
		return false, table.CompactedError(after, v.meta.Compact)
	}
	return changed, nil
}

// Next blocks until the key has changed, and returns its current state.
func (k *KeyWait) Next(ctx context.Context) (*api.GetResult, error) {
	if !k.Changed {
		if err := k.Wait(ctx); err != nil {
			return nil, err
		}
	}
	k.Changed = false
	return k.Get(ctx)
}

// Get returns the key's current state.
func (k *KeyWait) Get(ctx context.Context) (*api.GetResult, error) {
	return toPointer(k.s.Get(ctx, &api.GetRequest{Key: k.key}))
}

// Wait blocks until the key changes.
func (k *KeyWait) Wait(ctx context.Context) error {
	_, err := k.w.NextEvents(ctx)
	return err
}

// Close ends the wait.
func (k *KeyWait) Close() { k.w.Close() }
