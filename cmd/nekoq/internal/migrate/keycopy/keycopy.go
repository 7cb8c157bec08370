// Package keycopy makes NekoQ's keys and leases equal to those of a source. It is what the migrations from
// etcd and Consul share.
//
// All state is in NekoQ, so every function is safe to repeat after a failure. Keys are streamed, and only
// a few batches of them are in memory at a time.
package keycopy

import (
	"context"
	"iter"
	"strconv"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
	"nekoq/warehouse/api"
)

type (
	// Key is a version of a key, or its deletion.
	Key = api.ImportedKey
	// Lease is a lease with its TTL in milliseconds.
	Lease = api.ImportedLease
	// Keys yields existing keys in ascending order. A key's slices need only be valid during its yield.
	Keys = iter.Seq2[Key, error]
)

// batchBytes is the size of keys and values at which a batch or a page ends.
const batchBytes = 1 << 20

// Open keeps the copy. The TTLs of its leases start when the migration's record is open.
func Open(ctx context.Context, run *migrate.Run) error {
	return send(ctx, run, api.ImportRequest{Action: api.ImportOpen})
}

// Discard deletes the copy with its history and leases. Keys that NekoQ had before the migration stay.
func Discard(ctx context.Context, run *migrate.Run) error {
	err := send(ctx, run, api.ImportRequest{Action: api.ImportDiscard})
	if err == nil {
		run.Record.Position = ""
	}
	return err
}

// send commits a request, in as many batches as NekoQ needs for it.
func send(ctx context.Context, run *migrate.Run, req api.ImportRequest) error {
	for {
		res, err := migrate.Commit(ctx, run, &api.Import, &req, &req.Fence)
		if errs.Has(err, errs.QuotaExceeded) {
			return errs.New(errs.FailedPrecond, "NekoQ has too little room: %s", errs.From(err).Message)
		}
		if err != nil || res.Done {
			return err
		}
		req.Keys = req.Keys[res.Applied:]
	}
}

// sendLast is send for the request that completes req.Revision.
func sendLast(ctx context.Context, run *migrate.Run, req api.ImportRequest) error {
	err := send(ctx, run, req)
	if err == nil {
		run.Record.Position = strconv.FormatUint(req.Revision, 10)
	}
	return err
}
