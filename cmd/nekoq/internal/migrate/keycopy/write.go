package keycopy

import (
	"bytes"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

// Load makes the copy equal to keys, which are the source's at a revision. It writes only the differences,
// and drops the history unless the copy is already equal.
func Load(ctx context.Context, run *migrate.Run, revision uint64, keys Keys) error {
	status, err := migrate.Call(ctx, run, &api.GetImport, &operation.Empty{})
	if err != nil {
		return err
	}
	if revision < status.MinRevision { // the source was restored from a backup
		if err := Discard(ctx, run); err != nil {
			return err
		}
	}

	// One batch is in flight while the next is filled. Both hold only keys that Compare has passed.
	var sending errgroup.Group
	var next batch
	err = Compare(ctx, run, 0, keys, func(source, stored *Key) error {
		if source == nil {
			source = &Key{Key: stored.Key, Deleted: true}
		}
		if !next.fits(source) {
			if err := sending.Wait(); err != nil {
				return err
			}
			req := api.ImportRequest{Action: api.ImportLoad, Revision: revision, More: true, Keys: next.take()}
			sending.Go(func() error { return send(ctx, run, req) })
		}

		k := *source
		k.Key, k.Value = bytes.Clone(k.Key), bytes.Clone(k.Value)
		next.add(k)
		return nil
	})
	if sendErr := sending.Wait(); sendErr != nil {
		return sendErr
	}

	if err != nil {
		return err
	}
	isLoaded := status.Revision != 0 && status.Revision == revision && status.MinRevision == revision
	if isLoaded && len(next.keys) == 0 {
		return nil
	}
	return sendLast(ctx, run, api.ImportRequest{Action: api.ImportLoad, Revision: revision, Keys: next.take()})
}

// Replay applies the changes of whole revisions with history, after which the copy is at revision. It skips
// what the copy already has. If the changes do not continue the copy, it fails with errs.Compacted.
func Replay(ctx context.Context, run *migrate.Run, revision uint64, changes []Key) error {
	// A store keeps one version of a key for each revision.
	type version struct {
		key      string
		revision uint64
	}
	last := make(map[version]int, len(changes))
	for i, k := range changes {
		last[version{string(k.Key), k.ModRevision}] = i
	}

	var next batch
	for i, k := range changes {
		neverStored := isReserved(k.Key) || len(k.Key) > api.MaxImportKey
		if (k.Deleted && neverStored) || last[version{string(k.Key), k.ModRevision}] != i {
			continue
		}
		if k.Deleted {
			k.Value = nil
		}

		if !next.fits(&k) {
			if err := send(ctx, run, api.ImportRequest{Action: api.ImportReplay, Revision: k.ModRevision - 1, Keys: next.take()}); err != nil {
				return err
			}
		}
		next.add(k)
	}
	return sendLast(ctx, run, api.ImportRequest{Action: api.ImportReplay, Revision: revision, Keys: next.take()})
}

// batch collects the keys of one request.
type batch struct {
	keys  []Key
	bytes int
}

func (b *batch) fits(k *Key) bool {
	return len(b.keys) == 0 || (len(b.keys) < api.MaxImportBatch && b.bytes+len(k.Key)+len(k.Value) <= batchBytes)
}

func (b *batch) add(k Key) {
	b.keys = append(b.keys, k)
	b.bytes += len(k.Key) + len(k.Value)
}

func (b *batch) take() []Key {
	keys := b.keys
	*b = batch{}
	return keys
}

// SetLeases makes the imported leases equal to all, except that a lease stays while it has keys. It must
// follow a Load.
func SetLeases(ctx context.Context, run *migrate.Run, all []Lease) error {
	var changes []Lease
	err := compareLeases(ctx, run, all, func(id, sourceTTL, _ uint64) { changes = append(changes, Lease{ID: id, TTL: sourceTTL}) })
	if err != nil {
		return err
	}

	for leases := range slices.Chunk(changes, api.MaxImportBatch) {
		if err := send(ctx, run, api.ImportRequest{Action: api.ImportLeases, Leases: leases}); err != nil {
			return err
		}
	}
	return nil
}
