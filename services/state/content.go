package state

import (
	"context"
	"encoding/binary"
	"runtime"
	"runtime/debug"

	"github.com/zeebo/xxh3"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// Nodes compare what they hold, not only what they have applied: a disk may lose a write
// or return an old one, which no checksum of a row tells. They read the same rows as they
// were at the same index, while writes go on. The command CheckContent says which rows,
// and the index where it applies is the common one.

// KindCheckContent is the kind of CheckContent.
const KindCheckContent command.Kind = 0x0005

// ContentHash is a hash over some rows, in order of table and key.
type ContentHash struct {
	Hash uint64
	// Next is where the rows after them begin; nil when there are none.
	Next []byte

	hasErrors bool // some row is a session that stores an error
}

// CheckContent makes every node hash rows of its state as this command finds it, from
// where ContentHash.Next says (nil: the beginning) until they have so many bytes
// (0: to the end). It changes nothing; Machine.CheckedContent gives the hash.
func CheckContent(from []byte, bytes uint64) command.Command {
	return command.Command{Kind: KindCheckContent, Payload: record.AppendUints(record.AppendBytes(nil, from), bytes)}
}

// contentCheck is a CheckContent that was applied.
type contentCheck struct {
	from   []byte
	bytes  uint64
	index  uint64
	cancel context.CancelFunc
	done   chan struct{}
	hash   ContentHash // valid when done, as err is
	err    error
}

func checkContent(tx *Tx, cmd *command.Command) ([]byte, error) {
	r := record.NewReader(cmd.Payload)
	c := &contentCheck{from: r.Bytes(), bytes: r.Uint(), done: make(chan struct{})}
	if err := r.Err("state.CheckContent"); err != nil {
		return nil, err
	}
	tx.m.pendingCheck = c
	return nil, nil
}

// beginCheck begins what a CheckContent of the batch at index has asked for. An older
// check that still runs is given up: nobody waits for it any more. The caller holds mu.
func (m *Machine) beginCheck(index uint64) {
	c := m.pendingCheck
	if c == nil {
		return
	}
	m.pendingCheck = nil
	if m.check != nil {
		m.check.cancel()
	}

	ctx, cancel := context.WithCancel(context.Background())
	c.index, c.cancel, m.check = index, cancel, c
	view := m.viewWithSessions()
	m.workers.Go(func() {
		defer close(c.done)
		defer cancel()
		defer view.Release()
		c.hash, c.err = m.hashContent(ctx, view, c.from, c.bytes)
		if c.hash.hasErrors && view.ClusterVersion() < 2 {
			c.hash, c.err = ContentHash{}, errWordingNotComparable
		}
	})
}

// CheckedContent gives the hash that the CheckContent at index has asked for, and waits
// for it. It fails with compacted when a newer one has taken its place.
func (m *Machine) CheckedContent(ctx context.Context, index uint64) (ContentHash, error) {
	m.mu.Lock()
	c := m.check
	m.mu.Unlock()
	if c == nil || c.index != index {
		return ContentHash{}, errs.New(errs.Compacted, "this node has no hash of its content at index %d", index)
	}
	select {
	case <-c.done:
		return c.hash, c.err
	case <-ctx.Done():
		return ContentHash{}, errs.From(ctx.Err())
	}
}

// viewWithSessions takes a view in which sessions are rows too. The caller holds mu.
func (m *Machine) viewWithSessions() *View {
	if len(m.sessions.dirty) > 0 {
		m.sessions.materialize(m.active, m.reg.slot(tableSessions))
		m.seq++
		m.generationStale.Store(true)
	}
	m.publishIfStale()
	return m.View()
}

// hashContent is View.contentHash, and halts the machine when the file cannot be read.
func (m *Machine) hashContent(ctx context.Context, v *View, from []byte, bytes uint64) (h ContentHash, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a page that is not there
	defer func() {
		if p := recover(); p != nil {
			err = m.halt(corrupt(m.opts.Path, panicError(p)))
		}
	}()
	return v.contentHash(ctx, from, bytes)
}

// contentHash hashes rows of all tables, in order of table id and key, from a position
// on until they have so many bytes; 0 is no limit.
func (v *View) contentHash(ctx context.Context, from []byte, bytes uint64) (ContentHash, error) {
	sum := xxh3.New()
	head := binary.BigEndian.AppendUint64(nil, v.Revision())
	_, _ = sum.Write(head)

	first, key := TableID(1), []byte(nil)
	if len(from) >= 2 {
		first, key = TableID(binary.BigEndian.Uint16(from)), from[2:]
	}
	var next []byte
	var hasErrors bool
	var err error
	rows, size := 0, uint64(0)
	reg := v.gen().reg
	for id := first; id <= maxTableID && next == nil && err == nil; id, key = id+1, nil {
		if reg.slots[id] == 0 {
			continue
		}
		v.Scan(id, key, nil, func(k, val []byte) bool {
			if bytes > 0 && size >= bytes {
				next = append(binary.BigEndian.AppendUint16(nil, uint16(id)), k...)
				return false
			}
			if id == tableSessions {
				var found bool
				val, found = withoutWording(k, val)
				hasErrors = hasErrors || found
			}

			head = binary.BigEndian.AppendUint16(head[:0], uint16(id))
			head = binary.BigEndian.AppendUint32(head, uint32(len(k)))
			head = binary.BigEndian.AppendUint32(head, uint32(len(val)))
			_, _ = sum.Write(head)
			_, _ = sum.Write(k)
			_, _ = sum.Write(val)

			size += uint64(len(head) + len(k) + len(val))
			if rows++; rows%256 == 0 {
				runtime.Gosched() // requests wait for a processor, a comparison does not
				err = ctx.Err()
			}
			return err == nil
		})
	}
	if err != nil {
		return ContentHash{}, errs.From(err)
	}
	return ContentHash{Hash: sum.Sum64(), Next: next, hasErrors: hasErrors}, nil
}
