package api

import (
	"bytes"
	"cmp"

	"nekoq/services/operation"
)

// Span is a key or a range of keys, with the same conventions as in etcd:
//
//   - If End is empty, the span is the single key Key.
//   - If End is "\x00", the span is all keys greater than or equal to Key.
//   - Otherwise the span is [Key, End).
//
// Key may be empty if End is not.
type Span struct {
	Key []byte `json:"key,omitempty" maxBytes:"8192"`
	End []byte `json:"end,omitempty" maxBytes:"8192"`
}

// One returns the span of a single key.
func One(key []byte) Span { return Span{Key: key} }

// FromKey returns the span of all keys greater than or equal to key.
func FromKey(key []byte) Span { return Span{Key: key, End: []byte{0}} }

// Prefix returns the span of all keys that begin with prefix.
func Prefix(prefix []byte) Span {
	end := PrefixEnd(prefix)
	if end == nil {
		return FromKey(prefix)
	}
	return Span{Key: prefix, End: end}
}

// Single reports whether the span is a single key.
func (s Span) Single() bool { return len(s.End) == 0 }

// Bounds returns the span as the range [start, end). A nil end means no upper bound.
func (s Span) Bounds() (start, end []byte) {
	switch {
	case len(s.End) == 0:
		return s.Key, append(append(make([]byte, 0, len(s.Key)+1), s.Key...), 0)
	case len(s.End) == 1 && s.End[0] == 0:
		return s.Key, nil
	}
	return s.Key, s.End
}

// SortTarget is the field by which a range is ordered.
type SortTarget byte

// The sort targets. SortByKey is the order in which keys are stored.
const (
	SortByKey SortTarget = iota
	SortByVersion
	SortByCreate
	SortByMod
	SortByValue
)

// SortOrder is the direction in which a range is sorted. Unsorted means key order.
type SortOrder byte

// The sort orders.
const (
	Unsorted SortOrder = iota
	Ascending
	Descending
)

// RangeRequest reads the keys of a span.
type RangeRequest struct {
	Span
	Limit     int64  // maximum number of items; 0 for no limit
	Revision  uint64 // 0 for the latest revision
	SortBy    SortTarget
	Order     SortOrder
	Stale     bool // allow a read from the node's local state
	KeysOnly  bool
	CountOnly bool
	SkipCount bool // the caller does not need RangeResult.Count
	// MaxBytes ends the response, as Limit does, once its keys and values reach this size. It applies
	// only to results in key order. 0 means no limit.
	MaxBytes int64
	// Inclusive bounds on the mod and create revisions of the items; 0 means no bound. RangeResult.Count
	// ignores them.
	MinMod, MaxMod, MinCreate, MaxCreate uint64
}

// After returns the request for the next page, at the same revision. page must be a non-empty result of r
// in key order.
func (r RangeRequest) After(page *RangeResult) RangeRequest {
	r.Revision = cmp.Or(r.Revision, page.Revision)
	_, end := r.Bounds()
	r.End = end
	if end == nil {
		r.End = []byte{0}
	}
	r.Key = append(bytes.Clone(page.Items[len(page.Items)-1].Key), 0)
	return r
}

// RangeResult is the response to a [RangeRequest]. Header.Revision is the latest key revision, even if an
// older revision was read.
type RangeResult struct {
	Header
	Items []KV
	More  bool // a limit cut the result short
	operation.Part
	Count uint64 // number of keys in the span, ignoring limits and revision bounds
}

// CompareTarget is the field of a key that is compared.
type CompareTarget byte

// The compare targets. For a key that does not exist, all numeric targets are 0 and every comparison of
// the value is false.
const (
	CompareVersion CompareTarget = iota
	CompareCreate
	CompareMod
	CompareValue
	CompareLease
)

// CompareResult is the operator of a [Compare].
type CompareResult byte

// The comparison operators.
const (
	Equal CompareResult = iota
	Greater
	Less
	NotEqual
)

// Compare is one condition of a transaction. For a range it must hold for every key in the range. A range
// without keys is evaluated as one key that does not exist.
type Compare struct {
	Span
	Target CompareTarget
	Result CompareResult
	Number int64  // the operand for all targets except CompareValue
	Value  []byte `maxBytes:"33554432" setting:"warehouse.max_value_bytes"`
}

// PutOp writes a key.
type PutOp struct {
	Key         []byte `maxBytes:"8192" setting:"warehouse.max_key_bytes"`
	Value       []byte `maxBytes:"33554432" setting:"warehouse.max_value_bytes"`
	Lease       uint64
	TTL         uint64 // in milliseconds; cannot be combined with Lease
	Prev        bool   // return the previous version
	IgnoreValue bool   // keep the value; the key must exist
	IgnoreLease bool   // keep the lease; the key must exist
	// If and Holding are the preconditions of a standalone put. In a transaction, use Txn.If and Txn.Holding.
	If      Condition
	Holding []Token `maxCount:"10000"`
}

// DeleteOp deletes the keys of a span.
type DeleteOp struct {
	Span
	Prev bool
	// If and Holding are the preconditions of a standalone delete. If requires a span of a single key.
	If      Condition
	Holding []Token `maxCount:"10000"`
	// DryRun makes a standalone delete report its effect without deleting anything.
	DryRun bool
}

// Op is one operation of a transaction. Exactly one field must be set.
type Op struct {
	Range  *RangeRequest
	Put    *PutOp
	Delete *DeleteOp
	Txn    *Txn `maxDepth:"64"`
}

// Txn is a transaction. It runs Then if all conditions in If hold, and Else otherwise. All conditions,
// including those of nested transactions, are evaluated before anything is written. Each key may be
// written at most once.
type Txn struct {
	If   []Compare `maxCount:"10000" setting:"warehouse.max_txn_ops"`
	Then []Op      `maxCount:"10000" setting:"warehouse.max_txn_ops"`
	Else []Op      `maxCount:"10000" setting:"warehouse.max_txn_ops"`
	// Holding lists the fencing tokens of the locks and elections that the writer must still hold. If any
	// of them was lost, the transaction is rejected with stale_token.
	Holding []Token `maxCount:"10000"`
}

// Token is the fencing token of a lock or election.
type Token struct {
	Kind  TokenKind
	Name  string `maxBytes:"8192" setting:"warehouse.max_key_bytes"`
	Token uint64
}

// TokenKind is the type of object that a fencing token belongs to.
type TokenKind byte

// The token kinds. With TokenKey, any key acts as a lock whose token is its create revision.
const (
	TokenLock     TokenKind = 1
	TokenElection TokenKind = 2
	TokenKey      TokenKind = 3
)

// OpResult is the result of an [Op]. The field that is set has the same name as in the Op.
type OpResult struct {
	Revision uint64 // key revision that the operation read or produced
	Range    *RangeResult
	Put      *PutResult
	Delete   *DeleteResult
	Txn      *TxnResult
}

// PutResult is the result of a [PutOp].
type PutResult struct {
	Header
	Prev           *KV    // the previous version, if requested and the key existed
	PrevRevision   uint64 // standalone put only: the replaced mod revision, or 0
	CreateRevision uint64
	Version        uint64
	Lease          uint64
}

// DeleteResult is the result of a [DeleteOp].
type DeleteResult struct {
	Header
	Deleted      uint64
	Prev         []KV   // the deleted versions, if requested; in a dry run, the first keys without values
	PrevRevision uint64 // standalone delete of one key only: its mod revision, or 0
}

// TxnResult is the result of a [Txn]. Succeeded reports whether its conditions held. Header.Revision is
// the latest key revision, which is the transaction's own if it changed a key.
type TxnResult struct {
	Header
	Succeeded bool
	Ops       []OpResult
}
