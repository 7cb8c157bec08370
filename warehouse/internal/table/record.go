package table

import (
	"encoding/binary"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Record is one version of a key. Byte slices of a decoded record alias the row.
type Record struct {
	CreateRevision uint64 // key revision of the put that created the key
	ModRevision    uint64 // key revision of this version
	Version        uint64 // 1 at creation, one more with each put; 0 in a tombstone
	Lease          uint64 // 0 for none
	StoreRevision  uint64 // store revision of the command
	Created        int64  // Unix nanoseconds of the leader's clock
	Modified       int64
	Deleted        bool   // a tombstone: only ModRevision, StoreRevision, Modified and Actor are valid
	Actor          []byte // "listener:principal" of the last write
	Value          []byte

	links []byte // encoded versionChain
}

const (
	flagDeleted = 1 << 0
	flagLinks   = 1 << 1 // length-prefixed links follow the create revision

	// A new field needs a new flag, which only commands of a new kind may set.
	knownFlags = flagDeleted | flagLinks

	// recordOverhead is the maximum size of a record without its links, actor and value.
	recordOverhead = 1 + 10*binary.MaxVarintLen64
)

// appendRecord encodes r as flags, mod and create revision, links, other varints, actor and value.
// Revisions and times that are often equal are stored as differences.
func appendRecord(b []byte, r *Record) []byte {
	flags := byte(0)
	if r.Deleted {
		flags |= flagDeleted
	}
	if len(r.links) > 0 {
		flags |= flagLinks
	}

	b = append(b, flags)
	b = binary.AppendUvarint(b, r.ModRevision)
	b = binary.AppendUvarint(b, r.ModRevision-r.CreateRevision)
	if len(r.links) > 0 {
		b = record.AppendBytes(b, r.links)
	}
	b = binary.AppendUvarint(b, r.Version)
	b = binary.AppendUvarint(b, r.Lease)
	b = binary.AppendUvarint(b, uint64(r.Modified))
	b = binary.AppendVarint(b, r.Modified-r.Created)
	b = binary.AppendVarint(b, int64(r.StoreRevision-r.ModRevision))
	b = record.AppendBytes(b, r.Actor)
	return append(b, r.Value...)
}

// ErrRecord reports a corrupt row.
var ErrRecord error = errs.Damaged("a key-value record", "its fields are inconsistent or truncated")

// DecodeRecord decodes a row of TableKV, or a record stored in a log row.
func DecodeRecord(b []byte) (r Record, err error) {
	d := record.NewReader(b)
	flags := d.Flags(knownFlags)
	r.Deleted = flags&flagDeleted != 0
	r.ModRevision = d.Uint()
	r.CreateRevision = r.ModRevision - d.Uint()
	if flags&flagLinks != 0 {
		r.links = d.Bytes()
	}

	r.Version = d.Uint()
	r.Lease = d.Uint()
	r.Modified = int64(d.Uint())
	r.Created = r.Modified - d.Int()
	r.StoreRevision = r.ModRevision + uint64(d.Int())
	r.Actor = d.Bytes()
	r.Value = d.Rest()
	if d.Failed() {
		return Record{}, ErrRecord
	}
	return r, nil
}

func (r *Record) chain() versionChain { return versionChain{mod: r.ModRevision, links: r.links} }

// decodeRevisions decodes only a record's mod revision, create revision and links.
func decodeRevisions(row []byte) (mod, create uint64, links []byte, err error) {
	d := record.NewReader(row)
	flags := d.Flags(knownFlags)
	mod = d.Uint()
	create = mod - d.Uint()
	if flags&flagLinks != 0 {
		links = d.Bytes()
	}
	if d.Failed() || create > mod {
		err = ErrRecord
	}
	return mod, create, links, err
}

// valueLen returns the length of a record's value without decoding the record. It panics on a corrupt
// row, which halts an applier or fails the loading of a file.
func valueLen(row []byte) int {
	if len(row) == 0 || row[0]&^knownFlags != 0 {
		panic(ErrRecord)
	}
	off := skipVarints(row, 1, 2) // mod and create revision
	if row[0]&flagLinks != 0 {
		off = skipLengthPrefixed(row, off)
	}
	off = skipLengthPrefixed(row, skipVarints(row, off, 5)) // the other varints and the actor
	return len(row) - off
}

func skipVarints(row []byte, off, n int) int {
	for range n {
		for row[off] >= 0x80 {
			off++
		}
		off++
	}
	return off
}

func skipLengthPrefixed(row []byte, off int) int {
	u, n := binary.Uvarint(row[off:])
	if n <= 0 || u > uint64(len(row)-off-n) {
		panic(ErrRecord)
	}
	return off + n + int(u)
}

// appendEscaped appends key, with each 0x00 replaced by 0x00 0xff, and then the terminator 0x00 0x01.
// This preserves key order and keeps the TableHist rows of one key adjacent.
func appendEscaped(b, key []byte) []byte {
	for _, c := range key {
		b = append(b, c)
		if c == 0 {
			b = append(b, 0xff)
		}
	}
	return append(b, 0, 1)
}

// escapedLen returns the number of bytes that appendEscaped appends.
func escapedLen(key []byte) int {
	n := len(key) + 2
	for _, c := range key {
		if c == 0 {
			n++
		}
	}
	return n
}

// splitHistKey decodes the key of a TableHist row into the unescaped key, which it appends to dst, and
// the mod revision.
func splitHistKey(dst, row []byte) (key []byte, rev uint64, err error) {
	if len(row) < 10 {
		return nil, 0, ErrRecord
	}
	body := row[:len(row)-8]
	rev = binary.BigEndian.Uint64(row[len(row)-8:])

	key = dst
	for i := 0; i < len(body); i++ {
		c := body[i]
		key = append(key, c)
		if c != 0 {
			continue
		}
		i++
		switch {
		case i == len(body):
			return nil, 0, ErrRecord
		case body[i] == 0xff:
		case body[i] == 1 && i == len(body)-1:
			return key[:len(key)-1], rev, nil
		default:
			return nil, 0, ErrRecord
		}
	}
	return nil, 0, ErrRecord
}

func appendHistKey(b, key []byte, rev uint64) []byte {
	return binary.BigEndian.AppendUint64(appendEscaped(b, key), rev)
}

func histKey(key []byte, rev uint64) []byte {
	return appendHistKey(make([]byte, 0, escapedLen(key)+8), key, rev)
}

// ChangeKind says whether a change is a put or a delete.
type ChangeKind byte

const (
	Put    ChangeKind = 1
	Delete ChangeKind = 2
)

func appendLogKey(b []byte, rev uint64, sub uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, rev), sub)
}

func logKey(rev uint64, sub uint32) []byte { return appendLogKey(make([]byte, 0, 12), rev, sub) }

// LogRow is a row of TableLog: a change and the record that it superseded. Its slices alias the state.
type LogRow struct {
	Revision uint64
	Sub      uint32
	Kind     ChangeKind
	Key      []byte
	Prev     uint64 // previous mod revision; 0 if the change created the key

	tombstone []byte // encoded tombstone, for a delete
	old       []byte // encoded superseded record; empty if none or compacted
}

// append encodes l as kind, key, tombstone (for a delete), distance in revisions to the superseded record
// plus one (0 if none), and that record.
func (l *LogRow) append(b []byte) []byte {
	b = append(b, byte(l.Kind))
	b = record.AppendBytes(b, l.Key)
	if l.Kind == Delete {
		b = record.AppendBytes(b, l.tombstone)
	}
	distance := uint64(0)
	if l.Prev != 0 {
		distance = l.Revision - l.Prev + 1
	}
	return append(binary.AppendUvarint(b, distance), l.old...)
}

// logOverhead is the maximum size of a log row without its Key, tombstone and record.
const logOverhead = 12 + 1 + 3*binary.MaxVarintLen64

func decodeLog(k, v []byte) (LogRow, error) {
	if len(k) != 12 || len(v) < 1 || (v[0] != byte(Put) && v[0] != byte(Delete)) {
		return LogRow{}, ErrRecord
	}
	l := LogRow{
		Revision: binary.BigEndian.Uint64(k), Sub: binary.BigEndian.Uint32(k[8:]), Kind: ChangeKind(v[0]),
	}
	d := record.NewReader(v[1:])
	l.Key = d.Bytes()
	if l.Kind == Delete {
		l.tombstone = d.Bytes()
	}

	if distance := d.Uint(); distance > l.Revision {
		d.Fail("it supersedes a revision older than the store")
	} else if distance != 0 {
		l.Prev = l.Revision - distance + 1
	}
	l.old = d.Rest()
	if d.Failed() {
		return LogRow{}, ErrRecord
	}
	return l, nil
}

// Superseded returns the record before the change. ok is false if there was none or it was compacted.
func (l *LogRow) Superseded() (rec Record, ok bool, err error) {
	if len(l.old) == 0 {
		return Record{}, false, nil
	}
	rec, err = DecodeRecord(l.old)
	return rec, err == nil, err
}

// Written returns the record that the change wrote, which is a tombstone for a delete.
func (l *LogRow) Written(r state.Reader) (rec Record, ok bool, err error) {
	if l.Kind == Delete {
		rec, err = DecodeRecord(l.tombstone)
		return rec, err == nil, err
	}
	return Version(r, l.Key, l.Revision)
}

// Meta is the row of TableMeta that holds the store's revisions and totals.
type Meta struct {
	Revision     uint64 // key revision of the last change; 1 for the empty store
	Compact      uint64 // reads below this revision are rejected; 0 if never compacted
	Swept        uint64 // log rows below this revision are deleted
	Keys         uint64 // number of current keys
	Bytes        uint64 // size of the current keys and values
	HistoryBytes uint64 // size of TableHist and TableLog
	Quotas       uint64 // prefixes with a quota
	Limit        uint64 // size limit of the store; 0 means DefaultLimit
	SweptSub     uint64 // once Swept equals Compact, the next sub-revision to sweep
}

// sweptAll is the value of SweptSub once the whole compact revision is swept.
const sweptAll = 1 << 32

// SweepDone reports whether all compacted history has been deleted.
func (m Meta) SweepDone() bool {
	return m.Swept > m.Compact || (m.Swept == m.Compact && (m.Compact == 0 || m.SweptSub >= sweptAll))
}

var metaKey = []byte("m")

// metaSize is the size of the encoded Meta. Its nine numbers have a fixed width, because every command
// reads and writes the row.
const metaSize = 9 * 8

func (m Meta) encode() []byte {
	b := make([]byte, 0, metaSize)
	for _, v := range [...]uint64{m.Revision, m.Compact, m.Swept, m.Keys, m.Bytes, m.HistoryBytes, m.Quotas, m.Limit, m.SweptSub} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return b
}

func decodeMeta(b []byte) (Meta, error) {
	if len(b) != metaSize {
		return Meta{}, ErrRecord
	}
	field := func(i int) uint64 { return binary.BigEndian.Uint64(b[8*i:]) }
	return Meta{
		Revision: field(0), Compact: field(1), Swept: field(2), Keys: field(3), Bytes: field(4),
		HistoryBytes: field(5), Quotas: field(6), Limit: field(7), SweptSub: field(8),
	}, nil
}
