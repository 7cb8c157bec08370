// Package api declares the operations of the key-value store, including leases, locks and elections, and
// their request and response types. The server and the Go SDK share it. Package client has methods for
// the common operations, and client.Call invokes any unary operation.
//
// There are two revisions. The key revision counts changes to the key-value store, as in etcd. The store
// revision counts the changes of all services. "Revision" alone means the key revision.
//
// Frequent operations have a hand-written binary encoding on the client port, because encoding is on the
// hot path of both client and server: a byte of flags, then the fields in a fixed order. New fields are
// only appended, and decoders ignore trailing bytes. Decoded byte slices alias the input unless
// documented otherwise. All other operations use JSON.
package api

import (
	"strconv"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Condition is the precondition of a write. If Set is true, the key's mod revision must equal Revision,
// where 0 means that the key must not exist. The zero Condition always holds.
type Condition struct {
	Set      bool
	Revision uint64
	// Exists requires that the key exists, at any revision. Use it without Set.
	Exists bool
}

// If returns the condition that a key's mod revision is rev.
func If(rev uint64) Condition { return Condition{Set: true, Revision: rev} }

// KV is one version of a key, with its value and metadata.
type KV struct {
	Key            []byte
	Value          []byte
	CreateRevision uint64
	ModRevision    uint64
	Version        uint64 // number of puts since the key was created, starting at 1
	Lease          uint64 // ID of the attached lease, or 0
	StoreRevision  uint64 // store revision of the last write, usable as a fencing token
	Created        int64  // Unix nanoseconds on the leader's clock, like Modified
	Modified       int64
	Actor          string // author of the last write, as "listener:principal"
	Deleted        bool   // marks a deletion in a key's history
}

// Header holds the revisions that a response reflects.
type Header struct {
	Revision      uint64 `json:"revision" doc:"Revision of the key-value store that the response reflects."`
	StoreRevision uint64 `json:"store_revision" doc:"Global store revision, shared by all services."`
	// Stale is set if the node served the read from its local state, without contacting the leader.
	Stale *Lag `json:"stale,omitempty"`
}

// Lag describes how far a stale read may be behind the leader.
type Lag struct {
	Entries     uint64             `json:"lag_entries" doc:"Committed log entries that this node is known to lack."`
	Age         operation.Duration `json:"lag_age" doc:"Time since this node last was known to have applied all committed entries. The result is at most this old."`
	LeaderKnown bool               `json:"leader_known" doc:"False if this node has no leader, or has not caught up with one since it started. In the second case, lag_age counts from its start."`
}

// GetRequest reads a key at Revision, or at the latest revision if Revision is 0.
type GetRequest struct {
	Key      []byte `maxBytes:"8192" setting:"warehouse.max_key_bytes"`
	Revision uint64
	Stale    bool
}

// GetResult is the response to a [GetRequest]. KV is valid only if Found is true.
type GetResult struct {
	Header
	Found bool
	KV    KV
}

// HistoryRequest lists the versions of a key, newest first.
type HistoryRequest struct {
	Key    []byte `maxBytes:"8192" setting:"warehouse.max_key_bytes"`
	Before uint64 // only versions older than this revision; 0 for all
	Limit  int    // 0 for the server's default
	Stale  bool
	// KeysOnly omits the values.
	KeysOnly bool
}

// HistoryResult is the response to a [HistoryRequest]. Deletions appear as items with Deleted set. The
// oldest versions are missing if they have been compacted.
type HistoryResult struct {
	Header
	CompactRevision uint64
	Items           []KV
	More            bool
}

// WatchRequest watches the keys in the range [Start, End). An empty End means no upper bound. If Exact is
// set, only the key Start is watched.
type WatchRequest struct {
	Start []byte `maxBytes:"8192"`
	End   []byte `maxBytes:"8192"`
	Exact bool
	// The watch replays the changes after the revision After, and then follows new changes. If Now is
	// set, it starts at the current revision instead.
	After uint64
	Now   bool
	Prev  bool // include each key's previous version, unless it was compacted
	// From is the first revision to report. It may be a future revision, in which case earlier changes
	// are skipped. It cannot be combined with After or Now.
	From uint64
	// NoPut and NoDelete filter out put and delete events, respectively.
	NoPut, NoDelete bool
	// KeysOnly omits the values.
	KeysOnly bool
}

// WatchKeyRequest watches one key, and returns its state after each change.
type WatchKeyRequest struct {
	Key      []byte  `json:"key" maxBytes:"8192" setting:"warehouse.max_key_bytes"`
	Revision *uint64 `json:"revision,omitempty"` // last revision that the caller saw; nil starts now
}

// EventKind is the type of a change to a key.
type EventKind byte

const (
	EventPut    EventKind = 1
	EventDelete EventKind = 2
)

// Event is one change to a key. Sub is its index within the revision, starting at 0.
type Event struct {
	Kind EventKind
	Sub  uint32
	// KV is the new version. For a deletion it has only the key, revision, time and actor.
	KV           KV
	PrevRevision uint64 // mod revision before the change, 0 for none or unknown
	Prev         *KV
}

// WatchBatch is one message of a watch. It holds the events of complete revisions, in order. An empty
// batch is a progress notification: nothing changed up to Revision, and a new watch can resume from
// there.
type WatchBatch struct {
	Revision uint64
	Events   []Event
}

// PrefixEnd returns the exclusive end of the range of keys that begin with prefix, or nil if the range
// has no upper bound.
func PrefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			end := append([]byte(nil), prefix[:i+1]...)
			end[i]++
			return end
		}
	}
	return nil
}

// Mismatch returns the error for a write that expected the mod revision want but found have. The revision
// 0 stands for a key that does not exist.
func Mismatch(want, have uint64) error {
	e := errs.New(errs.RevisionMismatch, "if_revision: the key is at revision %d, not %d", have, want)
	switch {
	case have == 0:
		e = errs.New(errs.RevisionMismatch, "if_revision: the key does not exist (expected revision %d)", want)
	case want == 0:
		e = errs.New(errs.RevisionMismatch, "if_revision: the key already exists at revision %d", have)
	}
	return e.With(errs.Detail{
		Field: "if_revision", Value: strconv.FormatUint(want, 10), Limit: strconv.FormatUint(have, 10),
	})
}

// CompactRevision returns the compaction revision carried by an [errs.Compacted] error. It returns false
// for any other error.
func CompactRevision(err error) (uint64, bool) {
	if !errs.Has(err, errs.Compacted) {
		return 0, false
	}
	for _, d := range errs.From(err).Details {
		if d.Field == "revision" {
			n, perr := strconv.ParseUint(d.Limit, 10, 64)
			return n, perr == nil
		}
	}
	return 0, false
}
