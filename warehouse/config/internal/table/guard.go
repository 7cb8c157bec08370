package table

import (
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Write is the payload of KindWrite. Without a guard, it has the encoding of its Batch.
type Write struct {
	Ops   Batch
	Guard *Guard
}

// Fields defines the stored encoding.
func (w *Write) Fields(c *record.Codec) {
	w.Ops.Fields(c)
	if c.Since(clusterversion.ConfigDependants, w.Guard != nil) {
		record.Optional(c, &w.Guard, record.Struct)
	}
}

// WithGuard returns the payload of a Batch with a guard added.
func WithGuard(batch []byte, g *Guard) []byte {
	return record.Append(batch[:len(batch):len(batch)], &guardSuffix{g})
}

// guardSuffix is what a guard adds to the encoding of a Batch.
type guardSuffix struct{ guard *Guard }

func (s *guardSuffix) Fields(c *record.Codec) { record.Optional(c, &s.guard, record.Struct) }

// Bucket stands for the items of one group and key in all areas. Names share a fixed number of buckets, which
// bounds a guard and the rows that guards leave. A collision costs only a second check.
type Bucket uint16

const nameBuckets = 1 << 14

// TreeBucket stands for the parents of all areas.
const TreeBucket Bucket = nameBuckets

// BucketOf returns the bucket of a name. Buckets are stored, so the hash must not change.
func BucketOf(group, key string) Bucket {
	return Bucket(xxh3.HashString(group+"/"+key) % nameBuckets)
}

// AreaBucket returns the bucket that stands for the existence of an area.
func AreaBucket(area string) Bucket {
	return TreeBucket + 1 + Bucket(xxh3.HashString(area)%nameBuckets)
}

// Guard is the optimistic lock of a change whose dependants were checked before it was proposed. It fails if
// another change has since written what the check read, or has relied on what this change writes.
type Guard struct {
	Revision      uint64 // of the state that was checked
	Reads, Writes []Bucket
	// Unchecked means that the ops failed on that state. They are proposed for the sake of their error, or of an
	// earlier attempt's result, and must not take effect.
	Unchecked bool

	// Areas are those that other steps create, move or delete. They are checked like Writes, but markArea leaves their
	// marks, so that the guard's step takes no revision for them.
	Areas []Bucket
	// Forced means that the check was told to accept broken dependants.
	Forced bool
}

// Fields defines the stored encoding.
func (g *Guard) Fields(c *record.Codec) {
	c.Uint(&g.Revision)
	record.List(c, &g.Reads, record.Uint[Bucket])
	record.List(c, &g.Writes, record.Uint[Bucket])
	c.Bool(&g.Unchecked)
	if c.More(len(g.Areas) > 0 || g.Forced) {
		record.List(c, &g.Areas, record.Uint[Bucket])
		c.Bool(&g.Forced)
	}
}

// mark is a row of Meta: the revision of the last change that has read a bucket, or of the last that has written it.
type mark struct{ revision uint64 }

func (m *mark) Fields(c *record.Codec) { c.Uint(&m.revision) }

// The first bytes of the keys of marks.
const (
	readMark  = 'r'
	writeMark = 'w'
)

func markKey(kind byte, b Bucket) []byte {
	return binary.BigEndian.AppendUint16([]byte{kind}, uint16(b))
}

// check accepts a nil guard.
func (g *Guard) check(r state.Reader) error {
	if g == nil {
		return nil
	}
	if g.Unchecked {
		return state.ErrCheckOutdated
	}
	if err := g.checkMarks(r, writeMark, g.Reads); err != nil {
		return err
	}
	return g.checkMarks(r, readMark, slices.Concat(g.Writes, g.Areas))
}

func (g *Guard) checkMarks(r state.Reader, kind byte, buckets []Bucket) error {
	for _, b := range buckets {
		m, _, err := statetable.Read[mark](r, Meta, markKey(kind, b))
		if err != nil {
			return err
		}
		if m.revision > g.Revision {
			return state.ErrCheckOutdated
		}
	}
	return nil
}

// leaveMarks records the change for the guards of concurrent ones.
func (g *Guard) leaveMarks(tx *state.Tx) {
	if g == nil || len(g.Writes) == 0 {
		return
	}

	now := record.Encode(&mark{tx.Next()})
	for _, b := range g.Reads {
		tx.Put(Meta, markKey(readMark, b), now)
	}
	for _, b := range g.Writes {
		tx.Put(Meta, markKey(writeMark, b), now)
	}
}

// markArea records the creation or deletion of an area for the guards of concurrent changes.
func markArea(tx *state.Tx, area string) {
	if tx.AtLeastVersion(clusterversion.ConfigDependants) {
		tx.Put(Meta, markKey(writeMark, AreaBucket(area)), record.Encode(&mark{tx.Next()}))
	}
}
