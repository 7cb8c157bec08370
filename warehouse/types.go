package warehouse

import (
	"context"
	"time"

	"nekoq/services/lease"
	"nekoq/warehouse/api"
)

// Alarm is an active warning that the store is running out of space.
type Alarm struct {
	Kind  AlarmKind
	Used  int64 // bytes in use
	Limit int64 // bytes
}

// AlarmKind names an alarm.
type AlarmKind string

// Alarms are raised at 80% and 95% of the store's size limit, and when less than 1.5 MiB or 2% remains,
// whichever is smaller. A full store rejects puts, but allows deletes and compaction.
const (
	AlarmEarly   AlarmKind = "space_80"
	AlarmLate    AlarmKind = "space_95"
	AlarmNoSpace AlarmKind = "no_space"
)

// Hash is a checksum of the key space at a revision.
type Hash struct {
	Revision        uint64 // latest key revision at the time of hashing
	HashRevision    uint64 // revision that was hashed
	CompactRevision uint64
	Hash            uint32
}

// Leased describes a lease in a response.
type Leased struct {
	ID        uint64
	TTL       time.Duration // as granted
	Remaining time.Duration
	Keys      [][]byte // only if requested
	Revision  uint64   // current key revision, for the response header
	Token     uint64   // store revision of the grant
}

// LeaseInfo describes a lease independently of the key space. Its Revision is the store revision of the grant.
type LeaseInfo = lease.Info

// Store is the interface that protocol listeners use. *Service implements it.
type Store interface {
	// Range reads a span. An unavailable revision fails with future_revision or compacted.
	Range(ctx context.Context, r *api.RangeRequest) (api.RangeResult, error)
	// Parts is like Range, but delivers the result in parts of about size bytes, all at one revision.
	Parts(ctx context.Context, r *api.RangeRequest, size int64, use func(part *api.RangeResult, last bool) error) error
	Put(ctx context.Context, op *api.PutOp) (api.PutResult, error)
	// Delete deletes a span.
	Delete(ctx context.Context, op *api.DeleteOp) (api.DeleteResult, error)
	// Txn executes a transaction. A transaction without writes creates no revision. It is a linearizable
	// read unless all its ranges ask to be stale.
	Txn(ctx context.Context, t *api.Txn) (api.TxnResult, error)
	// CompactTo discards the history before rev. If physical is set, it waits until the space is freed.
	CompactTo(ctx context.Context, rev uint64, physical bool) (api.Header, error)

	GrantLease(ctx context.Context, id uint64, ttl time.Duration) (Leased, error)
	RevokeLease(ctx context.Context, id uint64) (revision uint64, err error)
	KeepLease(ctx context.Context, id uint64) (Leased, error)
	KeepLeases(ctx context.Context, ids []uint64, dst []LeaseInfo) ([]LeaseInfo, error)
	LeaseTTL(ctx context.Context, id uint64, keys bool) (Leased, error)
	Leases(ctx context.Context) (ids []uint64, revision uint64, err error)

	// Watch starts a watch that needs its own reading goroutine. NewWatches lets one goroutine read many.
	Watch(ctx context.Context, req *api.WatchRequest) (*Watcher, error)
	NewWatches() *Watches

	// HashKV hashes the key space at rev, or at the latest revision if rev is 0.
	HashKV(ctx context.Context, rev uint64) (Hash, error)
	Sizes() api.Space
	// Export returns a consistent snapshot of the keys, their history and the leases.
	Export(ctx context.Context) (*Export, error)
	// Defragment returns the unused space in this node's state file to the file system.
	Defragment(ctx context.Context) error
	Alarms(ctx context.Context) ([]Alarm, error)
	// Head returns the latest key revision and store revision.
	Head(ctx context.Context, stale bool) (api.Header, error)
}
