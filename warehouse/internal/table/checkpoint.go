package table

import (
	"bytes"
	"encoding/binary"
	"math"

	"nekoq/services/record"
	"nekoq/services/state"
)

// checkpointInterval is the number of versions of a key per row of TableHist. The versions between two
// checkpoints are found through the later checkpoint's version chain.
const checkpointInterval = 8

// logPos identifies a row of TableLog. An old record is stored in the row of the change that superseded it.
type logPos struct {
	revision uint64
	sub      uint32
}

func (l *LogRow) position() logPos { return logPos{l.Revision, l.Sub} }

func (p logPos) before(other logPos) bool {
	if p.revision != other.revision {
		return p.revision < other.revision
	}
	return p.sub < other.sub
}

// readLog returns the log row at p, which must have superseded key's record with the mod revision mod. ok
// is false if the row was compacted.
func (p logPos) readLog(r state.Reader, key []byte, mod uint64) (l LogRow, ok bool, err error) {
	k := logKey(p.revision, p.sub)
	v, found := r.Get(TableLog, k)
	if !found {
		return LogRow{}, false, p.checkCompacted(r)
	}
	if l, err = decodeLog(k, v); err == nil && !l.supersedes(key, mod) {
		err = ErrRecord
	}
	return l, err == nil, err
}

// supersedes reports whether l superseded key's record with the mod revision mod. This detects a corrupt
// chain or checkpoint that points to the wrong row.
func (l *LogRow) supersedes(key []byte, mod uint64) bool {
	return l.Prev == mod && bytes.Equal(l.Key, key)
}

// readRecord returns the superseded record stored at p. ok is false if it was compacted.
func (p logPos) readRecord(r state.Reader, key []byte, mod uint64) (rec Record, ok bool, err error) {
	l, ok, err := p.readLog(r, key, mod)
	if err != nil || !ok {
		return Record{}, false, err
	}
	if rec, ok, err = l.Superseded(); err == nil && !ok {
		err = p.checkCompacted(r)
	}
	return rec, ok, err
}

// checkCompacted is called when the record at p is missing. It returns ErrRecord unless compaction explains that.
func (p logPos) checkCompacted(r state.Reader) error {
	m, err := ReadMeta(r)
	if err == nil && p.revision > m.Compact {
		err = ErrRecord
	}
	return err
}

// versionChain iterates from a record to the key's earlier versions, back to the previous checkpoint or
// the key's creation. It has one link per change, newest first. A link is a varint with the distance in
// revisions to the superseded record. Its low bit says whether a second varint with the change's
// sub-revision follows.
type versionChain struct {
	mod   uint64 // mod revision of the current version
	links []byte
	err   error
}

// maxLinkBytes is the maximum size of an encoded link.
const maxLinkBytes = binary.MaxVarintLen64 + binary.MaxVarintLen32

func appendLink(b []byte, distance uint64, sub uint32) []byte {
	if sub == 0 {
		return binary.AppendUvarint(b, distance<<1)
	}
	return binary.AppendUvarint(binary.AppendUvarint(b, distance<<1|1), uint64(sub))
}

// prev moves to the previous version and returns the position of its record. ok is false at the end of
// the chain or on an error.
func (c *versionChain) prev() (pos logPos, ok bool) {
	if len(c.links) == 0 || c.err != nil {
		return logPos{}, false
	}
	distance, n := binary.Uvarint(c.links)
	sub := uint64(0)
	m := 0
	if n > 0 && distance&1 != 0 {
		sub, m = binary.Uvarint(c.links[n:])
		if m <= 0 {
			n = 0
		}
	}

	if distance >>= 1; n <= 0 || distance == 0 || distance >= c.mod || sub > math.MaxUint32 {
		c.err = ErrRecord
		return logPos{}, false
	}

	pos = logPos{c.mod, uint32(sub)}
	c.links = c.links[n+m:]
	c.mod -= distance
	return pos, true
}

// seek moves back to the newest version at or before rev. ok is false if the chain ends first, or if it
// did not have to move.
func (c *versionChain) seek(rev uint64) (v version, ok bool) {
	for c.mod > rev {
		if v.pos, ok = c.prev(); !ok {
			return version{}, false
		}
	}
	v.mod = c.mod
	return v, ok
}

// checkpoint is a row of TableHist. It locates a superseded record whose version is a multiple of
// checkpointInterval, or which was the last before its key was deleted.
type checkpoint struct {
	mod    uint64
	create uint64
	pos    logPos
	links  []byte // the record's version chain
}

func (cp *checkpoint) chain() versionChain { return versionChain{mod: cp.mod, links: cp.links} }

// append appends the encoded value of the row to b.
func (cp *checkpoint) append(b []byte) []byte {
	b = binary.AppendUvarint(b, cp.pos.revision-cp.mod)
	b = binary.AppendUvarint(b, uint64(cp.pos.sub))
	b = binary.AppendUvarint(b, cp.mod-cp.create)
	return append(b, cp.links...)
}

// checkpointSize returns an upper bound on the size of a row of TableHist.
func checkpointSize(key, links []byte) int {
	return escapedLen(key) + 8 + 2*binary.MaxVarintLen64 + binary.MaxVarintLen32 + len(links)
}

// decodeCheckpoint decodes a row of TableHist. k has at least 10 bytes: the key terminator and the mod
// revision. Only a record that created its key has no links.
func decodeCheckpoint(k, v []byte) (cp checkpoint, err error) {
	if len(k) < 10 {
		return checkpoint{}, ErrRecord
	}
	cp.mod = binary.BigEndian.Uint64(k[len(k)-8:])
	d := record.NewReader(v)
	cp.pos.revision = cp.mod + d.Uint()
	sub := d.Uint()
	age := d.Uint()
	cp.links = d.Rest()
	if d.Failed() || sub > math.MaxUint32 || cp.pos.revision < cp.mod || age >= cp.mod || (age == 0) != (len(cp.links) == 0) {
		return checkpoint{}, ErrRecord
	}
	cp.pos.sub = uint32(sub)
	cp.create = cp.mod - age
	return cp, nil
}

// firstCheckpoint returns the key's first checkpoint at or after rev.
func firstCheckpoint(r state.Reader, key []byte, rev uint64) (cp checkpoint, ok bool, err error) {
	r.Scan(TableHist, histKey(key, rev), histKey(key, math.MaxUint64), func(k, v []byte) bool {
		cp, err = decodeCheckpoint(k, v)
		ok = err == nil
		return false
	})
	return cp, ok, err
}

// lastCheckpoint returns the key's last checkpoint before rev.
func lastCheckpoint(r state.Reader, key []byte, rev uint64) (cp checkpoint, ok bool, err error) {
	r.ScanReverse(TableHist, histKey(key, 0), histKey(key, rev), func(k, v []byte) bool {
		cp, err = decodeCheckpoint(k, v)
		ok = err == nil
		return false
	})
	return cp, ok, err
}
