package extract

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"nekoq/internal/backup/keyfile"
	"nekoq/internal/consulkv"
	"nekoq/services/errs"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// A key may take two of the 128 operations that a transaction has by default.
const batchKeys, batchBytes = 64, 1 << 20

var errRaced = errs.New(errs.Conflict, "it changed while this command ran")

// pastKey is a key of the backup. meta is nil unless it may have Consul's flags, then or now.
type pastKey struct {
	api.KV
	meta *consulkv.Meta
}

func metaKey(key []byte) []byte { return append([]byte(consulkv.MetaPrefix), key...) }

func decodeMeta(value []byte) (meta consulkv.Meta) {
	_ = json.Unmarshal(value, &meta) // anything else counts as none
	return meta
}

// Keys brings back the keys that start with prefix.
func (r *Run) Keys(ctx context.Context, prefix []byte) error {
	flagged, err := r.hasFlags(ctx, prefix)
	if err != nil {
		return err
	}

	batch := []pastKey{}
	size := 0
	err = warehouse.ScanKeys(r.Past, api.Prefix(prefix), func(kv api.KV) error {
		if bytes.HasPrefix(kv.Key, []byte(consulkv.MetaPrefix)) {
			return nil // it goes with its key
		}
		if len(batch) == batchKeys || (size > 0 && size+len(kv.Value) > batchBytes) {
			if err := r.copyKeys(ctx, batch); err != nil {
				return err
			}
			r.Progress(len(batch))
			batch = nil
			size = 0
		}

		key := pastKey{KV: kv}
		if flagged {
			key.meta = &consulkv.Meta{}
		}
		err := warehouse.ScanKeys(r.Past, api.One(metaKey(kv.Key)), func(meta api.KV) error {
			key.meta = new(decodeMeta(meta.Value))
			return nil
		})
		batch = append(batch, key)
		size = size + len(kv.Key) + len(kv.Value)
		return err
	})
	if err != nil {
		return err
	}
	if len(batch) == 0 {
		return errs.New(errs.NotFound, "the backup has no key with the prefix %q at that moment; check the prefix, or choose an earlier moment", prefix)
	}
	return r.copyKeys(ctx, batch)
}

// Import writes the keys of a file, without leases.
func (r *Run) Import(ctx context.Context, keys []keyfile.Key) error {
	flagged, err := r.hasFlags(ctx, nil)
	for err == nil && len(keys) > 0 {
		var batch []pastKey
		for size := 0; len(keys) > 0 && len(batch) < batchKeys && size < batchBytes; keys = keys[1:] {
			key := pastKey{KV: api.KV{Key: keys[0].Name, Value: keys[0].Value}}
			if flags := keys[0].Flags; flags != nil && (flagged || *flags != 0) {
				key.meta = &consulkv.Meta{Flags: *flags}
			}
			batch = append(batch, key)
			size = size + len(key.Key) + len(key.Value)
		}
		err = r.copyKeys(ctx, batch)
		r.Progress(len(batch))
	}
	return err
}

// hasFlags reports whether the caller can see Consul's metadata for any key with the prefix.
func (r *Run) hasFlags(ctx context.Context, prefix []byte) (bool, error) {
	found, err := invoke(ctx, r, &api.Range, &api.RangeRequest{Span: api.Prefix(metaKey(prefix)), Limit: 1, SkipCount: true})
	if errs.Has(err, errs.Forbidden) {
		return false, nil
	}
	return err == nil && len(found.Items) > 0, err
}

// copyKeys halves a rejected batch, until it fits the cluster's limits or the key at fault is alone.
func (r *Run) copyKeys(ctx context.Context, batch []pastKey) error {
	switch err := r.tryKeys(ctx, batch); {
	case !isRejection(err):
		return err
	case len(batch) == 1:
		return r.report(Skip, "key", string(batch[0].Key), err)
	}
	if err := r.copyKeys(ctx, batch[:len(batch)/2]); err != nil {
		return err
	}
	return r.copyKeys(ctx, batch[len(batch)/2:])
}

// tryKeys reads the keys, and writes them in one transaction on the condition that they are still as read.
func (r *Run) tryKeys(ctx context.Context, batch []pastKey) error {
	current, err := r.readKeys(ctx, batch)
	if err != nil {
		return err
	}

	var txn api.Txn
	put := func(key, value []byte, lease uint64) {
		txn.If = append(txn.If, api.Compare{Span: api.One(key), Target: api.CompareMod, Number: int64(current[string(key)].ModRevision)})
		txn.Then = append(txn.Then, api.Op{Put: &api.PutOp{Key: key, Value: value, Lease: lease}})
	}
	actions := make([]string, len(batch))
	reasons := make([]error, len(batch))
	for i, key := range batch {
		now, exists := current[string(key.Key)]
		meta := decodeMeta(current[string(metaKey(key.Key))].Value)
		equal := bytes.Equal(now.Value, key.Value) && (now.Lease == 0) == (key.Lease == 0) && (key.meta == nil || key.meta.Flags == meta.Flags)
		actions[i], reasons[i] = r.decide(exists, equal)
		if actions[i] == Unchanged || actions[i] == Skip {
			continue
		}
		reasons[i] = r.checkWritable(ctx, &key.KV, &now)
		if reasons[i] != nil {
			continue
		}

		put(key.Key, key.Value, key.Lease)
		if key.meta != nil && cmp.Or(*key.meta, meta) != (consulkv.Meta{}) { // its lock stays as it is now
			meta.Flags = key.meta.Flags
			meta.Locks = max(meta.Locks, key.meta.Locks)
			put(metaKey(key.Key), meta.Encode(), key.Lease)
		}
	}

	if (r.Write || r.Validate) && len(txn.Then) > 0 {
		if !r.Write {
			txn = api.Txn{Else: txn.Then} // the cluster checks both branches, and never runs this one
		}
		if result, err := invoke(ctx, r, &api.Transact, &txn); err != nil || !result.Succeeded {
			return cmp.Or[error](err, errRaced)
		}
	}
	for i, key := range batch {
		err = cmp.Or(err, r.report(actions[i], "key", string(key.Key), reasons[i]))
	}
	return err
}

func (r *Run) readKeys(ctx context.Context, batch []pastKey) (map[string]api.KV, error) {
	var txn api.Txn
	for _, key := range batch {
		txn.Then = append(txn.Then, api.Op{Range: &api.RangeRequest{Span: api.One(key.Key)}})
		if key.meta != nil {
			txn.Then = append(txn.Then, api.Op{Range: &api.RangeRequest{Span: api.One(metaKey(key.Key))}})
		}
	}
	result, err := invoke(ctx, r, &api.Transact, &txn)
	if err != nil {
		return nil, err
	}

	r.planned = cmp.Or(r.planned, result.Revision)
	current := map[string]api.KV{}
	for _, op := range result.Ops {
		for _, kv := range op.Range.Items {
			current[string(kv.Key)] = kv
		}
	}
	return current, nil
}

func (r *Run) checkWritable(ctx context.Context, past, now *api.KV) error {
	switch name := string(past.Key); {
	case now.ModRevision > r.planned: // the plan may not have shown it
		return errRaced
	case past.Lease == 0:
		return nil
	case strings.HasPrefix(name, consulkv.LockPrefix), strings.HasPrefix(name, consulkv.SessionPrefix),
		strings.HasSuffix(name, fmt.Sprintf("/%x", past.Lease)): // etcd's locks and elections
		return errs.New(errs.FailedPrecond, "it is a lock or a session, which only its client can take again")
	}
	if _, err := invoke(ctx, r, &api.GetLease, &api.GetLeaseRequest{ID: past.Lease}); !errs.Has(err, errs.Forbidden) {
		return err
	}
	return nil // the write checks the lease too
}
