package keycopy

import (
	"bytes"
	"context"
	"fmt"
	"math"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
	migration "nekoq/services/migration/api"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

// reservedPrefix starts the keys of the system, with or without a leading slash.
const reservedPrefix = "_sys/"

// rowOverhead estimates the bytes that a key takes on disk besides its name and value.
const rowOverhead = 64

// Target knows what NekoQ can store, and sums what a source needs.
type Target struct {
	// Revision is the source's revision at which the copy is complete. It is 0 if a Load must come first.
	Revision uint64

	status *api.ImportStatus
	quotas []api.QuotaUse // with the usage of the added keys

	keys, bytes uint64
}

// Inspect reads NekoQ's limits. It fails if NekoQ has keys or locks that are not this migration's copy.
func Inspect(ctx context.Context, run *migrate.Run) (*Target, error) {
	status, err := migrate.Call(ctx, run, &api.GetImport, &operation.Empty{})
	if err != nil {
		return nil, err
	}
	copied := run.Record != nil && (status.Active || run.Record.Phase == migration.Opening || run.Record.Phase == migration.Open)
	if status.Keys > 0 && !copied && run.Mode != migrate.Verify {
		return nil, errs.New(errs.FailedPrecond, "NekoQ already has %d keys or locks, and a migration needs an empty key-value store; "+
			"end any migration in progress with --abort and delete them, or use a new cluster", status.Keys)
	}

	list, err := migrate.Call(ctx, run, &api.ListQuotas, &operation.Empty{})
	if err != nil {
		return nil, err
	}
	t := &Target{Revision: status.Revision, status: status}
	for _, q := range list.Quotas {
		t.quotas = append(t.quotas, api.QuotaUse{Quota: q.Quota})
	}
	return t, nil
}

// Reject returns why NekoQ cannot store a key, or "".
func (t *Target) Reject(k Key) (reason string) {
	switch {
	case len(k.Key) == 0:
		return "the key is empty"
	case isReserved(k.Key):
		return "the prefix /" + reservedPrefix + " is reserved in NekoQ"
	case int64(len(k.Key)) > t.status.MaxKeyBytes:
		return fmt.Sprintf("the key has %d bytes, over the limit of %d (warehouse.max_key_bytes)", len(k.Key), t.status.MaxKeyBytes)
	case int64(len(k.Value)) > t.status.MaxValueBytes:
		return fmt.Sprintf("the value has %d bytes, over the limit of %d (warehouse.max_value_bytes)", len(k.Value), t.status.MaxValueBytes)
	case k.Lease > math.MaxInt64:
		return fmt.Sprintf("its lease has the negative ID %d", int64(k.Lease))
	}
	return ""
}

func isReserved(key []byte) bool {
	return bytes.HasPrefix(bytes.TrimPrefix(key, []byte("/")), []byte(reservedPrefix))
}

// Add counts a key for CheckRoom.
func (t *Target) Add(k Key) {
	size := uint64(len(k.Key) + len(k.Value))
	t.keys, t.bytes = t.keys+1, t.bytes+size
	for i := range t.quotas {
		if q := &t.quotas[i]; bytes.HasPrefix(k.Key, []byte(q.Prefix)) {
			q.Keys, q.Bytes = q.Keys+1, q.Bytes+size
		}
	}
}

// CheckRoom returns an error if the added keys exceed the store's limit or a quota or, before the first copy,
// the free disk space.
func (t *Target) CheckRoom(ctx context.Context, run *migrate.Run) error {
	if t.bytes >= t.status.LimitBytes {
		return errs.New(errs.FailedPrecond, "NekoQ has too little room: the keys and values have %d bytes, and the limit of "+
			"the key-value store is %d; raise the limit", t.bytes, t.status.LimitBytes)
	}

	const overQuota = "NekoQ has too little room: the source has %d %s with the prefix %q, whose quota is %d; raise the quota"
	for _, q := range t.quotas {
		if q.MaxKeys > 0 && q.Keys > q.MaxKeys {
			return errs.New(errs.FailedPrecond, overQuota, q.Keys, "keys", q.Prefix, q.MaxKeys)
		}
		if q.MaxBytes > 0 && q.Bytes > q.MaxBytes {
			return errs.New(errs.FailedPrecond, overQuota, q.Bytes, "bytes", q.Prefix, q.MaxBytes)
		}
	}

	if t.status.Keys > 0 {
		return nil
	}
	return run.CheckDisk(ctx, int64(t.bytes+t.keys*rowOverhead))
}
