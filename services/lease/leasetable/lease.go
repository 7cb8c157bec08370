package leasetable

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The tables of leases. ID 25 is retired.
const (
	TableLeases   state.TableID = 24 // lease ID → Lease
	TableAttached state.TableID = 26 // lease ID, owner, key → empty; for keys that are not inline
	TableClock    state.TableID = 27 // one row: step number and lease clock
)

// Constants of the lease clock, in milliseconds; see the package comment. They affect results, so they
// are the same on every node and not configurable.
const (
	MaxStep = 400
	Slack   = 2 * MaxStep
)

// TTL bounds in milliseconds: 1 s to 9,000,000,000 s, which is etcd's maximum.
const (
	MinTTL = 1_000
	MaxTTL = 9_000_000_000_000
)

// MaxMeta is the maximum size of a lease's metadata, in bytes.
const MaxMeta = 4 << 10

// Owner identifies the service that owns an attached key or a lease. Values are only ever added.
type Owner uint8

const (
	OwnerNone       Owner = 0
	OwnerWarehouse  Owner = 1
	OwnerNaming     Owner = 2
	OwnerScheduling Owner = 3
	OwnerNumgen     Owner = 4
	OwnerMQ         Owner = 5
)

// Lease is a row of TableLeases.
type Lease struct {
	ID uint64
	// TTL is the granted time to live, in milliseconds.
	TTL uint64
	// Deadline is the time of expiry, in lease-clock milliseconds.
	Deadline uint64
	// Owner is the service that granted the lease, or OwnerNone if a user did.
	Owner Owner
	// Auto marks a lease that exists only for its keys, and ends when the last key is detached.
	Auto bool
	// Granted is the store revision of the grant: a fencing token.
	Granted uint64
	// Meta names the user who granted the lease, if any. After a read it points into the state and must not be modified.
	Meta []byte

	// inline is the attached key that is stored in the lease's row; its Key is nil if there is none. Most
	// leases have a single key, which then needs no row of its own.
	inline attachment
	// hasOverflow is set if the lease may have keys in TableAttached.
	hasOverflow bool
}

// attachment is a key attached to a lease.
type attachment struct {
	Owner Owner
	Key   []byte
}

func (a attachment) compare(o Owner, key []byte) int {
	return cmp.Or(cmp.Compare(a.Owner, o), bytes.Compare(a.Key, key))
}

// Remaining returns the milliseconds left at the lease-clock time now, excluding Slack and capped at TTL.
func (l Lease) Remaining(now uint64) uint64 {
	if l.Deadline <= now+Slack {
		return 0
	}
	return min(l.Deadline-now-Slack, l.TTL)
}

// HeldBy reports whether user granted the lease.
func (l Lease) HeldBy(user string) bool { return len(l.Meta) > 0 && string(l.Meta) == user }

// Grant is a request for a new lease.
type Grant struct {
	ID    uint64 // 0 generates an ID
	TTL   uint64 // milliseconds
	Owner Owner
	Auto  bool
	Meta  []byte
}

// CheckTTL returns an error unless ms is between MinTTL and MaxTTL.
func CheckTTL(ms uint64) error {
	if ms < MinTTL || ms > MaxTTL {
		return errs.Invalid("ttl", formatMillis(ms), "1s to 9000000000s")
	}
	return nil
}

// CheckGrant returns an error if g is invalid or its ID is in use. It writes nothing.
func CheckGrant(r state.Reader, g Grant) error {
	if err := CheckTTL(g.TTL); err != nil {
		return err
	}
	if len(g.Meta) > MaxMeta {
		return errs.New(errs.TooLarge, "metadata: %d bytes, over the limit of %d", len(g.Meta), MaxMeta)
	}

	if g.ID == 0 {
		return nil
	}
	if g.ID > 1<<63-1 {
		return errs.Invalid("id", g.ID, "1 to 9223372036854775807")
	}
	if _, ok := r.Get(TableLeases, idKey(g.ID)); ok {
		return errs.New(errs.AlreadyExists, "lease %d already exists", g.ID)
	}
	return nil
}

// Apply creates the lease. The caller must have validated g with CheckGrant.
func (g Grant) Apply(tx *state.Tx) Lease {
	_, now := Clock(tx)
	id := g.ID
	if id == 0 {
		id = unusedID(tx)
	}
	l := Lease{
		ID: id, TTL: g.TTL, Deadline: now + Slack + g.TTL, Owner: g.Owner, Auto: g.Auto,
		Granted: tx.Next(), Meta: g.Meta,
	}
	putLease(tx, l)
	txDeadlines(tx).add(deadline{l.Deadline, id})
	return l
}

// A generated ID is the store revision shifted left by autoShift, with autoBit set to keep it apart from
// the small IDs that users choose.
const (
	autoBit   = 1 << 62
	autoShift = 10
)

func unusedID(tx *state.Tx) uint64 {
	id := autoBit | (tx.Next() << autoShift & (autoBit - 1))
	for {
		if _, taken := tx.Get(TableLeases, idKey(id)); !taken {
			return id
		}
		id++
	}
}

// Find returns a live lease. A lease whose deadline has passed counts as ended, even if its expiry has
// not been applied yet.
func Find(r state.Reader, id uint64) (Lease, bool) {
	l, ok := getLease(r, id)
	if !ok {
		return Lease{}, false
	}
	if _, now := Clock(r); l.Deadline <= now {
		return Lease{}, false
	}
	return l, true
}

// Present is like Find, but also returns a lease whose deadline has passed and whose keys have not been deleted yet.
func Present(r state.Reader, id uint64) (Lease, bool) { return getLease(r, id) }

// ErrNotFound returns the error for an unknown or ended lease.
func ErrNotFound(id uint64) error {
	return errs.New(errs.LeaseNotFound, "lease %d is unknown or has expired", id)
}

// MaxHeadroom is the upper bound of Headroom, in milliseconds.
const MaxHeadroom = 1_000

// Headroom returns the extra time that a renewal adds to the TTL, so that the next keep-alives need no
// write. See Covered.
func Headroom(ttl uint64) uint64 { return min(ttl/4, MaxHeadroom) }

// Renew extends a lease to its full TTL plus Headroom. It skips the write if at least half of the
// headroom is left. It returns false if the lease is unknown or has ended.
func Renew(tx *state.Tx, id uint64) (Lease, bool) {
	l, spare, covered := Covered(tx, id)
	if l.ID == 0 {
		return l, false
	}
	if covered && spare >= Headroom(l.TTL)/2 {
		return l, true
	}
	_, now := Clock(tx)
	l.setDeadline(tx, now+Slack+l.TTL+Headroom(l.TTL))
	return l, true
}

// Covered reports whether a lease has at least its full TTL left. spare is the excess in milliseconds.
// l.ID is 0 if the lease is unknown or has ended.
func Covered(r state.Reader, id uint64) (l Lease, spare uint64, covered bool) {
	l, ok := getLease(r, id)
	if !ok {
		return Lease{}, 0, false
	}
	_, now := Clock(r)
	if l.Deadline <= now {
		return Lease{}, 0, false
	}
	if full := now + Slack + l.TTL; l.Deadline >= full {
		return l, l.Deadline - full, true
	}
	return l, 0, false
}

// Retime sets a new TTL, counted from now. The caller has validated ttl, and l must be the stored lease.
func Retime(tx *state.Tx, l Lease, ttl uint64) Lease {
	_, now := Clock(tx)
	l.TTL = ttl
	l.setDeadline(tx, now+Slack+ttl)
	return l
}

// maxInlineKeyBytes limits the key stored in a lease's row, because renewals rewrite that row.
const maxInlineKeyBytes = 256

// Attach attaches a key to a lease. The caller has checked that the lease exists. key is not retained.
func Attach(tx *state.Tx, id uint64, o Owner, key []byte) {
	l, ok := getLease(tx, id)
	switch {
	case ok && l.inline.Key == nil && !l.hasOverflow && len(key) > 0 && len(key) <= maxInlineKeyBytes:
		l.inline = attachment{o, key}
		putLease(tx, l)
		return
	case ok && l.inline.Key != nil && l.inline.compare(o, key) == 0:
		return
	case ok && !l.hasOverflow:
		l.hasOverflow = true
		putLease(tx, l)
	}
	tx.Put(TableAttached, attachKey(id, o, key), emptyValue)
}

// Detach detaches a key, and reports whether that left an Auto lease without keys. If so, the caller
// calls CloseIdle after the command's last Attach.
func Detach(tx *state.Tx, id uint64, o Owner, key []byte) (idle bool) {
	l, ok := getLease(tx, id)
	switch {
	case ok && l.inline.Key != nil && l.inline.compare(o, key) == 0:
		l.inline = attachment{}
		putLease(tx, l)
	case !ok || l.hasOverflow:
		tx.Delete(TableAttached, attachKey(id, o, key))
	}
	return ok && l.isIdle(tx)
}

// CloseIdle deletes the lease if it is an Auto lease without keys.
func CloseIdle(tx *state.Tx, id uint64) {
	if l, ok := getLease(tx, id); ok && l.isIdle(tx) {
		tx.DeleteFound(TableLeases, idKey(l.ID))
		txDeadlines(tx).remove(deadline{l.Deadline, l.ID})
	}
}

func (l *Lease) isIdle(r state.Reader) bool { return l.Auto && !l.hasKeys(r) }

func (l *Lease) hasKeys(r state.Reader) bool {
	return l.inline.Key != nil || (l.hasOverflow && anyAttached(r, l.ID))
}

// HoldsOnly reports whether the lease has no attached key other than key.
func (l *Lease) HoldsOnly(r state.Reader, o Owner, key []byte) bool {
	only := true
	l.forEachKey(r, func(_ []byte, a attachment) bool {
		only = a.compare(o, key) == 0
		return only
	})
	return only
}

func anyAttached(r state.Reader, id uint64) bool {
	return statetable.Any(r, TableAttached, idKey(id), idKey(id+1))
}

// Keys calls fn with each key attached to a lease, ordered by owner and key, until fn returns false. The
// key points into the state and must not be modified.
func Keys(r state.Reader, id uint64, fn func(o Owner, key []byte) bool) {
	if l, ok := getLease(r, id); ok {
		l.forEachKey(r, func(_ []byte, a attachment) bool { return fn(a.Owner, a.Key) })
	}
}

// forEachKey calls fn with each attached key in order, until fn returns false. row is the row's key in
// TableAttached, or nil for the inline key.
func (l *Lease) forEachKey(r state.Reader, fn func(row []byte, a attachment) bool) {
	inlinePending := l.inline.Key != nil
	proceed := true
	if l.hasOverflow {
		r.Scan(TableAttached, idKey(l.ID), idKey(l.ID+1), func(k, _ []byte) bool {
			a := attachment{Owner(k[8]), k[9:]}
			if inlinePending && l.inline.compare(a.Owner, a.Key) < 0 {
				inlinePending = false
				if proceed = fn(nil, l.inline); !proceed {
					return false
				}
			}
			proceed = fn(k, a)
			return proceed
		})
	}

	if inlinePending && proceed {
		fn(nil, l.inline)
	}
}

// List calls fn with each stored lease whose ID is at least from, in ID order, until fn returns false.
// Like Present, it includes leases past their deadline.
func List(r state.Reader, from uint64, fn func(l Lease) bool) {
	r.Scan(TableLeases, idKey(from), nil, func(k, v []byte) bool {
		l, err := decodeLease(binary.BigEndian.Uint64(k), v)
		if err != nil {
			return true
		}
		return fn(l)
	})
}

// Clock returns the number of the last step and the lease clock in milliseconds.
func Clock(r state.Reader) (step, now uint64) {
	c := readClock(r)
	return c.step, c.now
}

// clockRow is the one row of TableClock.
type clockRow struct{ step, now uint64 }

func readClock(r state.Reader) (c clockRow) {
	row, ok := r.Get(TableClock, clockKey)
	if !ok {
		return clockRow{}
	}
	if err := record.DecodeUints("the lease clock", row, &c.step, &c.now); err != nil {
		panicIfApplying(r, err)
	}
	return c
}

func (c clockRow) write(tx *state.Tx) {
	tx.Put(TableClock, clockKey, record.AppendUints(make([]byte, 0, 2*binary.MaxVarintLen64), c.step, c.now))
}

// panicIfApplying handles a row that cannot be decoded. In an applier it halts the node, because treating
// the row as missing would diverge from the other nodes. A reader of a view continues without the row.
func panicIfApplying(r state.Reader, err error) {
	if _, applying := r.(*state.Tx); applying {
		panic(err)
	}
}

var clockKey = []byte("clock")

// emptyValue is the value of rows whose key holds all their data.
var emptyValue = []byte{}

func getLease(r state.Reader, id uint64) (Lease, bool) {
	v, ok := r.Get(TableLeases, idKey(id))
	if !ok {
		return Lease{}, false
	}
	l, err := decodeLease(id, v)
	if err != nil {
		panicIfApplying(r, err)
	}
	return l, err == nil
}

func putLease(tx *state.Tx, l Lease) { tx.Put(TableLeases, idKey(l.ID), l.encode()) }

// setDeadline changes the deadline in the index and writes the row. l.Deadline must be the stored deadline.
func (l *Lease) setDeadline(tx *state.Tx, to uint64) {
	x := txDeadlines(tx)
	x.remove(deadline{l.Deadline, l.ID})
	l.Deadline = to
	x.add(deadline{l.Deadline, l.ID})
	putLease(tx, *l)
}

func idKey(id uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 0, 8), id) }

func attachKey(id uint64, o Owner, key []byte) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 9+len(key)), id)
	return append(append(b, byte(o)), key...)
}

const (
	flagAuto = 1 << iota
	flagInline
	flagOverflow

	knownFlags = flagAuto | flagInline | flagOverflow
)

// encode returns the row: flags, owner, TTL, deadline, grant revision, the inline key's owner and bytes
// if flagInline is set, and the metadata. It bypasses record.Codec because this is a hot path.
func (l Lease) encode() []byte {
	flags := byte(0)
	if l.Auto {
		flags |= flagAuto
	}
	if l.inline.Key != nil {
		flags |= flagInline
	}
	if l.hasOverflow {
		flags |= flagOverflow
	}

	b := make([]byte, 0, 3+5*binary.MaxVarintLen64+len(l.inline.Key)+len(l.Meta))
	b = record.AppendUints(append(b, flags, byte(l.Owner)), l.TTL, l.Deadline, l.Granted)
	if l.inline.Key != nil {
		b = record.AppendBytes(append(b, byte(l.inline.Owner)), l.inline.Key)
	}
	return record.AppendBytes(b, l.Meta)
}

func decodeLease(id uint64, b []byte) (Lease, error) {
	r := record.NewReader(b)
	flags := r.Flags(knownFlags)
	l := Lease{ID: id, Auto: flags&flagAuto != 0, Owner: Owner(r.Byte()), hasOverflow: flags&flagOverflow != 0}
	r.Uints(&l.TTL, &l.Deadline, &l.Granted)

	if flags&flagInline != 0 {
		l.inline = attachment{Owner(r.Byte()), r.Bytes()}
		if l.inline.Key == nil {
			r.Fail("an attached key is empty")
		}
	}
	l.Meta = r.Bytes()
	return l, r.Err("a lease")
}
