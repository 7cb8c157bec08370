package warehouse

import (
	"bytes"
	"context"
	"time"

	"nekoq/services/lease"
	"nekoq/services/state"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// Export is a consistent snapshot of the keys and leases, including the history since the last
// compaction. The caller must call Release.
type Export struct{ v view }

// Exported is one version of a key. Its slices are valid only during the callback of Export.Changes.
type Exported struct {
	Revision uint64
	Sub      uint32 // position within the revision
	KV       api.KV // has Deleted set for a deletion
}

// exportLeaderTimeout limits how long Export waits for the leader.
const exportLeaderTimeout = 2 * time.Second

// Export returns a snapshot of the latest state. Without a leader, it falls back to this node's local state.
func (s *Service) Export(ctx context.Context) (*Export, error) {
	leaderCtx, cancel := context.WithTimeout(ctx, exportLeaderTimeout)
	defer cancel()
	v, err := s.view(leaderCtx, false /* stale */)
	if err != nil && ctx.Err() == nil {
		v, err = s.view(ctx, true /* stale */)
	}
	if err != nil {
		return nil, err
	}

	imported, err := table.ReadImport(v)
	if err == nil {
		err = imported.CheckConsistent(v.meta)
	}
	if err != nil {
		v.Release()
		return nil, err
	}
	return &Export{v}, nil
}

// Release releases the snapshot.
func (x *Export) Release() { x.v.Release() }

// Reader gives access to the other tables of the same snapshot.
func (x *Export) Reader() state.Reader { return x.v.View }

// Revision returns the snapshot's key revision.
func (x *Export) Revision() uint64 { return x.v.meta.Revision }

// Compacted returns the compact revision, or 0 if the store was never compacted.
func (x *Export) Compacted() uint64 { return x.v.meta.Compact }

// Changes calls fn with the versions in the order in which they were written.
func (x *Export) Changes(fn func(c *Exported) error) error {
	var c Exported
	return table.Dump(x.v, x.v.meta, func(rev uint64, sub uint32, key []byte, rec *table.Record) error {
		c.Revision, c.Sub = rev, sub
		table.FillKV(&c.KV, key, rec)
		return fn(&c)
	})
}

// Leases calls fn with each lease, including the automatic leases of keys with a TTL, until fn returns false.
func (x *Export) Leases(fn func(l LeaseInfo) bool) { lease.Each(x.v.View, fn) }

// ScanKeys calls fn with the users' keys of a span in the state of a backup, in order, until fn fails.
// Their slices are valid as long as the view.
func ScanKeys(v *state.View, span api.Span, fn func(api.KV) error) (err error) {
	start, end := span.Bounds()
	scanErr := table.Range(v, table.Meta{}, start, end, 0, func(key []byte, rec *table.Record) bool {
		if !bytes.HasPrefix(key, []byte(table.SystemPrefix)) {
			err = fn(table.NewKV(key, rec))
		}
		return err == nil
	})
	if err != nil {
		return err
	}
	if scanErr != nil {
		return scanErr
	}
	return v.Cut()
}
