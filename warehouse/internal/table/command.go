package table

import (
	"encoding/binary"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Table IDs and command kinds. The package comment describes the tables.
const (
	TableKV   state.TableID = 0x80
	TableHist state.TableID = 0x81
	TableLog  state.TableID = 0x82
	TableMeta state.TableID = 0x83
	// TableQuota maps "q" + prefix to the prefix's quota and usage.
	TableQuota state.TableID = 0x84

	KindPut     command.Kind = 0x2000
	KindDelete  command.Kind = 0x2001
	KindCompact command.Kind = 0x2002
	KindSweep   command.Kind = 0x2003
	KindTxn     command.Kind = 0x2004
	KindQuota   command.Kind = 0x2005
	KindLimit   command.Kind = 0x2006
	KindRevert  command.Kind = 0x2007
	KindCopy    command.Kind = 0x2008
)

// Hard limits. They are not configurable, so every node rejects the same commands. MaxKey ensures that a
// key of all zero bytes, once escaped, fits bbolt's key limit of 32,768 bytes.
const (
	MaxKey   = 8 << 10
	MaxValue = 32 << 20
	MaxSweep = 4096 // log rows in one sweep command
)

// AnyRevision means that a write has no precondition.
const AnyRevision = ^uint64(0)

// PutCommand is the payload of KindPut.
type PutCommand struct {
	Key, Value []byte
	IfRevision uint64 // required mod revision; 0 if the key must not exist
	TTL        uint64 // milliseconds; 0 for none. Excludes Lease.
	Lease      uint64 // 0 for none
}

const (
	flagIf    = 1 << 0
	flagTTL   = 1 << 1
	flagLease = 1 << 2
)

// Encode returns the payload: flags, the optional numbers that they announce, key and value. It is
// hand-written because it runs for every put.
func (c *PutCommand) Encode() []byte {
	b := make([]byte, 1, 1+2*binary.MaxVarintLen64+2*binary.MaxVarintLen32+len(c.Key)+len(c.Value)) // TTL and Lease are mutually exclusive
	if c.IfRevision != AnyRevision {
		b[0] |= flagIf
		b = binary.AppendUvarint(b, c.IfRevision)
	}
	if c.TTL != 0 {
		b[0] |= flagTTL
		b = binary.AppendUvarint(b, c.TTL)
	}
	if c.Lease != 0 {
		b[0] |= flagLease
		b = binary.AppendUvarint(b, c.Lease)
	}
	return record.AppendBytes(record.AppendBytes(b, c.Key), c.Value)
}

// DecodePut decodes the payload of KindPut. Key and Value alias b.
func DecodePut(b []byte) (c PutCommand, err error) {
	r := record.NewReader(b)
	flags := r.Flags(flagIf | flagTTL | flagLease)
	c.IfRevision = AnyRevision
	if flags&flagIf != 0 {
		c.IfRevision = r.Uint()
	}
	if flags&flagTTL != 0 {
		c.TTL = r.Uint()
	}
	if flags&flagLease != 0 {
		c.Lease = r.Uint()
	}
	c.Key = r.Bytes()
	c.Value = r.Bytes()
	return c, r.Err("a put")
}

// DeleteCommand is the payload of KindDelete.
type DeleteCommand struct {
	Key        []byte
	IfRevision uint64
}

// Encode returns the payload.
func (c *DeleteCommand) Encode() []byte {
	b := make([]byte, 1, 1+2*binary.MaxVarintLen64+len(c.Key))
	if c.IfRevision != AnyRevision {
		b[0] |= flagIf
		b = binary.AppendUvarint(b, c.IfRevision)
	}
	return record.AppendBytes(b, c.Key)
}

// DecodeDelete decodes the payload of KindDelete. Key aliases b.
func DecodeDelete(b []byte) (c DeleteCommand, err error) {
	r := record.NewReader(b)
	c.IfRevision = AnyRevision
	if r.Flags(flagIf) != 0 {
		c.IfRevision = r.Uint()
	}
	c.Key = r.Bytes()
	return c, r.Err("a delete")
}

// EncodeNumber returns the payload of KindCompact (a revision), KindSweep (a maximum number of rows) or
// KindLimit (a size in bytes).
func EncodeNumber(n uint64) []byte { return record.AppendUints(nil, n) }

func decodeNumber(cmd *command.Command) (n uint64, err error) {
	return n, record.DecodeUints("a key-value maintenance command", cmd.Payload, &n)
}

// WriteResult is the result of KindPut and KindDelete.
type WriteResult struct {
	Revision       uint64 // key revision after the command
	CreateRevision uint64 // 0 for a delete
	Version        uint64 // 0 for a delete
	Lease          uint64 // lease that the key is attached to
	PrevRevision   uint64 // mod revision that was replaced or deleted; 0 for none
}

func (w WriteResult) encode() []byte {
	return record.AppendUints(make([]byte, 0, 24), w.Revision, w.CreateRevision, w.Version, w.Lease, w.PrevRevision)
}

// DecodeWriteResult decodes the result of KindPut and KindDelete.
func DecodeWriteResult(b []byte) (w WriteResult, err error) {
	return w, record.DecodeUints("the result of a write", b, &w.Revision, &w.CreateRevision, &w.Version, &w.Lease, &w.PrevRevision)
}

// Compacted is the result of KindCompact and KindSweep.
type Compacted struct {
	Revision uint64 // compact revision
	Rows     uint64 // rows that the sweep removed
	More     bool   // rows are left to sweep
}

func (c Compacted) encode() []byte {
	return record.AppendBool(record.AppendUints(make([]byte, 0, 12), c.Revision, c.Rows), c.More)
}

// DecodeCompacted decodes the result of KindCompact and KindSweep.
func DecodeCompacted(b []byte) (c Compacted, err error) {
	r := record.NewReader(b)
	r.Uints(&c.Revision, &c.Rows)
	c.More = r.Bool()
	return c, r.Err("the result of a compaction")
}
