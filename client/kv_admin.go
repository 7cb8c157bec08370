package client

import (
	"context"

	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

// Types used to maintain the key-value store.
type (
	// KeyQuota is the quota of a prefix. KeyQuotaUse adds its current usage.
	KeyQuota    = api.Quota
	KeyQuotaUse = api.QuotaUse
	// KeyDifferences are keys that differ between two revisions.
	KeyDifferences = api.Differences
	// KeyRollback reports what a rollback changed.
	KeyRollback = api.Rollback
	// KeySpace reports the size of the store.
	KeySpace = api.Space
	// KeyStoreStatus is the state of the store.
	KeyStoreStatus = api.Status
)

// Compact discards the history before a revision, and returns the compact revision.
func (k *KV) Compact(ctx context.Context, revision uint64) (uint64, error) {
	c, err := value(Call(ctx, k.client(), &api.Compact, &api.CompactRequest{Revision: revision}))
	return c.CompactRevision, err
}

// Status returns the status and size of the store. Options: Stale.
func (k *KV) Status(ctx context.Context, opts ...KVOption) (KeyStoreStatus, error) {
	var r api.StatusRequest
	for _, o := range opts {
		if o.kind != optStale {
			return KeyStoreStatus{}, o.unsupportedError("Status")
		}
		r.Stale = true
	}
	return value(Call(ctx, k.client(), &api.GetStatus, &r))
}

// Rollback restores the keys of a span to their state at rev, in one new revision. It rejects an empty prefix;
// see [SpanAll]. Options: DryRun.
func (k *KV) Rollback(ctx context.Context, s KeySpan, rev uint64, opts ...KVOption) (KeyRollback, error) {
	if err := rejectEmptyPrefix(s); err != nil {
		return KeyRollback{}, err
	}

	r := api.RollbackRequest{Span: s, Revision: rev}
	for _, o := range opts {
		if o.kind != optDryRun {
			return KeyRollback{}, o.unsupportedError("Rollback")
		}
		r.DryRun = true
	}
	return value(Call(ctx, k.client(), &api.RollBack, &r))
}

// Diff returns the keys of a span that differ between two revisions. If to is 0, the latest revision is used.
func (k *KV) Diff(ctx context.Context, s KeySpan, from, to uint64, limit int) (KeyDifferences, error) {
	return value(Call(ctx, k.client(), &api.Diff, &api.DiffRequest{Span: s, From: from, To: to, Limit: limit}))
}

// SetQuota sets the quota of a prefix, or removes it if all limits are zero.
func (k *KV) SetQuota(ctx context.Context, q KeyQuota) error {
	_, err := Call(ctx, k.client(), &api.SetQuota, &q)
	return err
}

// Quotas lists the quotas and their usage.
func (k *KV) Quotas(ctx context.Context) ([]KeyQuotaUse, error) {
	l, err := value(Call(ctx, k.client(), &api.ListQuotas, &operation.Empty{}))
	return l.Quotas, err
}

// SetStoreLimit sets the limit of the whole store in bytes; 0 restores the default.
func (k *KV) SetStoreLimit(ctx context.Context, limit uint64) error {
	_, err := Call(ctx, k.client(), &api.SetSpaceLimit, &api.SpaceLimit{LimitBytes: limit})
	return err
}

// Space returns the size of the store, and which thresholds of its limit it has exceeded.
func (k *KV) Space(ctx context.Context) (KeySpace, error) {
	return value(Call(ctx, k.client(), &api.GetSpace, &operation.Empty{}))
}

// Defragment shrinks the current server's state file, returning its free space to the file system.
func (k *KV) Defragment(ctx context.Context) (KeySpace, error) {
	return value(Call(ctx, k.client(), &api.Defragment, &operation.Empty{}))
}
