package table

import (
	"slices"
	"testing"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	migration "nekoq/services/migration/api"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/warehouse/api"
)

func TestFormats(t *testing.T) {
	span := api.Span{Key: []byte("a"), End: []byte("m")}
	every := &api.Txn{
		If: []api.Compare{
			{Span: api.One([]byte("a")), Target: api.CompareValue, Result: api.Equal, Value: []byte("two")},
			{Span: span, Target: api.CompareLease, Result: api.Less, Number: 99},
		},
		Holding: []api.Token{{Kind: api.TokenKey, Name: "a", Token: 2}},
		Then: []api.Op{
			{Range: &api.RangeRequest{
				Span: span, Limit: 5, Revision: 3, SortBy: api.SortByMod, Order: api.Descending, KeysOnly: true,
				MinMod: 1, MaxMod: 40, MinCreate: 1, MaxCreate: 50,
			}},
			{Put: &api.PutOp{Key: []byte("a"), Value: []byte("three"), TTL: 5000, Prev: true}},
			{Put: &api.PutOp{Key: []byte("b"), Lease: 7, Prev: true, IgnoreValue: true}},
			{Delete: &api.DeleteOp{Span: api.One([]byte("c")), Prev: true}},
			{Txn: &api.Txn{Else: []api.Op{{Range: &api.RangeRequest{Span: span, CountOnly: true}}}}},
		},
		Else: []api.Op{{Put: &api.PutOp{Key: []byte("d"), Value: []byte("else"), IgnoreLease: true}}},
	}
	put := func(c PutCommand) formats.Command { return formats.Command{Kind: KindPut, Payload: c.Encode()} }
	number := func(k command.Kind, n uint64) formats.Command {
		return formats.Command{Kind: k, Payload: EncodeNumber(n)}
	}
	quota := QuotaCommand{Prefix: []byte("a"), MaxBytes: 1 << 20, MaxKeys: 100, MaxWatches: 7, WriteRate: 50}
	remove := DeleteCommand{Key: []byte("a"), IfRevision: 6}
	revert := RevertCommand{Span: span, Revision: 6}
	move := CopyCommand{From: []byte("a"), To: []byte("e"), Move: true, IfExists: ExistReplace, UnchangedSince: 99, MaxKey: 4096}

	formats.Check(t, registerWithMigrations, slices.Concat([]formats.Command{
		{Kind: leasetable.KindGrant, Payload: (&leasetable.Grant{ID: 7, TTL: 60_000}).Encode()},
		{Kind: KindQuota, Payload: quota.Encode()},
		put(PutCommand{Key: []byte("a"), Value: []byte("one"), IfRevision: 0, TTL: 3000}),
		put(PutCommand{Key: []byte("a"), Value: []byte("two"), IfRevision: AnyRevision, Lease: 7}),
		put(PutCommand{Key: []byte("b"), Value: []byte("b"), IfRevision: AnyRevision}),
		put(PutCommand{Key: []byte("c"), Value: []byte("c"), IfRevision: AnyRevision}),
		{Kind: KindTxn, Payload: record.Encode((*Txn)(every))},
		{Kind: KindDelete, Payload: remove.Encode()},
		{Kind: KindRevert, Payload: revert.Encode()},
		number(KindLimit, 1<<30),
		number(KindCompact, 5),
		number(KindSweep, 2),
		{Kind: KindCopy, Payload: record.Encode(&move)},
		{Kind: state.KindRestored, Payload: state.Restored(time.Unix(1_800_000_000, 0), 1000).Payload},
	}, importSamples(), historySamples()))
}

// historySamples write a quota that counts history.
func historySamples() []formats.Command {
	upgrade := state.SetClusterVersion(clusterversion.KeyHistoryShares)
	fence := migrationtable.Fence{System: migration.Etcd, Token: migrationToken, Batch: 7}
	samples := []formats.Command{{Kind: upgrade.Kind, Payload: upgrade.Payload}}
	for _, req := range []api.ImportRequest{
		{Action: api.ImportLoad, Revision: 70, Keys: []api.ImportedKey{version37("a", 0)}},
		{Action: api.ImportReplay, Revision: 72, Keys: []api.ImportedKey{{Key: []byte("a"), ModRevision: 71, Deleted: true}}},
		{Action: api.ImportDiscard},
	} {
		req.Fence = migration.Fence(fence)
		fence.Batch++
		samples = append(samples, formats.Command{Kind: KindImport, Payload: record.Encode(&req)})
	}
	return samples
}

// migrationToken is the store revision at which importSamples begins its migration.
const migrationToken = 1016

// importSamples empties the store, and imports into it.
func importSamples() []formats.Command {
	upgrade := state.SetClusterVersion(clusterversion.Migrations)
	samples := []formats.Command{
		{Kind: upgrade.Kind, Payload: upgrade.Payload},
		{Kind: KindTxn, Payload: record.Encode(&Txn{Then: []api.Op{{Delete: &api.DeleteOp{Span: api.FromKey([]byte("a"))}}}})},
		{Kind: migrationtable.KindBegin, Payload: record.Encode(&migrationtable.Begin{System: migration.Etcd, Source: "source"})},
	}

	for i, req := range []api.ImportRequest{
		{Action: api.ImportLoad, Revision: 60, More: true},
		{Action: api.ImportLoad, Revision: 60, Keys: []api.ImportedKey{version37("a", 8)}},
		{Action: api.ImportLeases, Leases: []api.ImportedLease{{ID: 8, TTL: 9000}}},
		{Action: api.ImportReplay, Revision: 62, Keys: []api.ImportedKey{{Key: []byte("a"), ModRevision: 61, Deleted: true}}},
		{Action: api.ImportDiscard},
		{Action: api.ImportDiscard},
	} {
		req.Fence = migration.Fence{System: migration.Etcd, Token: migrationToken, Batch: uint64(i + 1)}
		samples = append(samples, formats.Command{Kind: KindImport, Payload: record.Encode(&req)})
	}
	return samples
}

// The golden samples would not detect a flag that is added to an existing command kind.
func TestUnknownFlagsAreRejected(t *testing.T) {
	for bit := range 8 {
		flags := byte(1 << bit)
		if _, err := DecodePut([]byte{flags, 1, 1, 'k', 0}); (err == nil) != (bit < 3) {
			t.Errorf("put with the flags %#x: %v", flags, err)
		}
		if _, err := DecodeDelete([]byte{flags, 1, 1, 'k'}); (err == nil) != (bit < 1) {
			t.Errorf("delete with the flags %#x: %v", flags, err)
		}
		if _, err := DecodeRecord([]byte{flags, 9, 1, 0, 1, 0, 0, 0, 0, 0}); (err == nil) != (bit < 2) {
			t.Errorf("record with the flags %#x: %v", flags, err)
		}
	}
	if !errs.Has(ErrRecord, errs.Corrupt) {
		t.Error(ErrRecord)
	}
}
