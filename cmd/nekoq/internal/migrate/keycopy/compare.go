package keycopy

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"strings"
	"time"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

// Stored returns NekoQ's keys at a revision. If that is 0, each page has the latest keys.
func Stored(ctx context.Context, run *migrate.Run, at uint64) Keys {
	return func(yield func(Key, error) bool) {
		if err := scan(ctx, run, at, func(k Key) bool { return yield(k, nil) }); err != nil {
			yield(Key{}, err)
		}
	}
}

func scan(ctx context.Context, run *migrate.Run, at uint64, fn func(Key) bool) error {
	status, err := migrate.Call(ctx, run, &api.GetImport, &operation.Empty{})
	if err != nil {
		return err
	}

	req := api.RangeRequest{Span: api.FromKey([]byte{0}), Revision: at, Limit: api.MaxImportBatch, MaxBytes: batchBytes, SkipCount: true}
	for {
		page, err := migrate.Call(ctx, run, &api.Range, &req)
		if err != nil {
			return err
		}
		if page.Filtered {
			return errs.New(errs.Forbidden, "a migration needs permission to read all keys of NekoQ")
		}

		for i := range page.Items {
			kv := &page.Items[i]
			if !fn(Key{
				Key: kv.Key, Value: kv.Value, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: kv.Lease,
			}) {
				return nil
			}
		}
		if !page.More {
			return nil
		}

		// A bound must not be longer than the longest key.
		if req.Key = req.After(page).Key; int64(len(req.Key)) == status.MaxKeyBytes+1 {
			req.Key = api.PrefixEnd(req.Key[:status.MaxKeyBytes])
		}
	}
}

// Compare calls differ for each key that is not the same in keys and in NekoQ at a revision; see Stored.
// The side that lacks the key is nil. differ must not retain its arguments.
func Compare(ctx context.Context, run *migrate.Run, at uint64, keys Keys, differ func(source, stored *Key) error) error {
	next, stop := iter.Pull2(Stored(ctx, run, at))
	defer stop()
	stored, storedErr, more := next()

	// skipTo reports the stored keys below end, or all if end is nil.
	skipTo := func(end []byte) error {
		for ; more && storedErr == nil && (end == nil || bytes.Compare(stored.Key, end) < 0); stored, storedErr, more = next() {
			if err := differ(nil, &stored); err != nil {
				return err
			}
		}
		return storedErr
	}

	var (
		source   Key // declared once, because it escapes
		previous []byte
		err      error
	)
	for source, err = range keys {
		if err != nil {
			return err
		}
		if bytes.Compare(previous, source.Key) >= 0 {
			return errs.New(errs.FailedPrecond, "the source lists the key %.200q out of order, after %.200q", source.Key, previous)
		}
		previous = append(previous[:0], source.Key...)
		if err := skipTo(source.Key); err != nil {
			return err
		}

		if !more || !bytes.Equal(stored.Key, source.Key) {
			err = differ(&source, nil)
		} else {
			if describe(&source, &stored) != "" {
				err = differ(&source, &stored)
			}
			stored, storedErr, more = next()
		}
		if err != nil {
			return err
		}
	}
	return skipTo(nil)
}

// Reasons in the report.
const (
	missing = "missing in NekoQ"
	extra   = "only in NekoQ"
)

// describe says how two versions of a key differ, without showing their values. It returns "" if they are equal.
func describe(source, stored *Key) string {
	if stored == nil {
		return missing
	}
	if source == nil {
		return extra
	}

	var found []string
	if !bytes.Equal(source.Value, stored.Value) {
		found = append(found, "the value differs")
	}
	number := func(name string, source, stored uint64) {
		if source != stored {
			found = append(found, fmt.Sprintf("%s %d in the source, %d in NekoQ", name, source, stored))
		}
	}
	number("create revision", source.CreateRevision, stored.CreateRevision)
	number("mod revision", source.ModRevision, stored.ModRevision)
	number("version", source.Version, stored.Version)
	number("lease", source.Lease, stored.Lease)
	return strings.Join(found, "; ")
}

// VerifyKeys reports each key that differs from NekoQ's at a revision.
func VerifyKeys(ctx context.Context, run *migrate.Run, at uint64, keys Keys) error {
	return Compare(ctx, run, at, keys, func(source, stored *Key) error {
		run.Report.Differ("key", string(cmp.Or(source, stored).Key), "%s", describe(source, stored))
		return nil
	})
}

// Verify is VerifyKeys, and also reports each lease that differs now.
func Verify(ctx context.Context, run *migrate.Run, at uint64, keys Keys, leases []Lease) error {
	if err := VerifyKeys(ctx, run, at, keys); err != nil {
		return err
	}

	return compareLeases(ctx, run, leases, func(id, sourceTTL, storedTTL uint64) {
		name := fmt.Sprintf("%016x", id)
		switch {
		case storedTTL == 0:
			run.Report.Differ("lease", name, missing)
		case sourceTTL == 0:
			run.Report.Differ("lease", name, extra)
		default:
			run.Report.Differ("lease", name, "TTL %s in the source, %s in NekoQ",
				time.Duration(sourceTTL)*time.Millisecond, time.Duration(storedTTL)*time.Millisecond)
		}
	})
}

// Leases returns the imported leases in ID order. Once NekoQ is open, it returns all leases of users.
func Leases(ctx context.Context, run *migrate.Run) (all []Lease, err error) {
	for req := (api.ImportedLeasesRequest{}); ; req.From = all[len(all)-1].ID + 1 {
		page, err := migrate.Call(ctx, run, &api.ListImportedLeases, &req)
		if err != nil {
			return nil, err
		}
		all = append(all, page.Leases...)
		if !page.More {
			return all, nil
		}
	}
}

// compareLeases calls differ for each lease that is not the same on both sides. A missing one has a TTL of 0.
func compareLeases(ctx context.Context, run *migrate.Run, source []Lease, differ func(id, sourceTTL, storedTTL uint64)) error {
	stored, err := Leases(ctx, run)
	if err != nil {
		return err
	}
	unmatched := make(map[uint64]uint64, len(source))
	for _, l := range source {
		unmatched[l.ID] = l.TTL
	}

	for _, l := range stored {
		if ttl := unmatched[l.ID]; ttl != l.TTL {
			differ(l.ID, ttl, l.TTL)
		}
		delete(unmatched, l.ID)
	}
	for _, l := range source {
		if _, ok := unmatched[l.ID]; ok {
			differ(l.ID, l.TTL, 0)
		}
	}
	return nil
}
