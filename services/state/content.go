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

// The chain hash covers only what a node has applied. Nodes also compare their stored rows, because a
// disk may lose a write or return stale data, which row checksums cannot detect. The CheckContent command
// names a range of rows, and every node hashes that range as of the command's log index while writes
// continue.

// KindCheckContent is the kind of CheckContent.
const KindCheckContent command.Kind = 0x0005

// ContentHash is the hash of a range of rows, ordered by table and key.
type ContentHash struct {
	Hash uint64
	// Next is the position of the first row after the range, or nil if there is none.
	Next []byte
}

// CheckContent returns a command that makes every node hash a range of rows as of the command's log
// entry. The range starts at from, a previous ContentHash.Next or nil for the beginning, and ends once it
// reaches maxBytes (0 for no limit). The command changes nothing. Machine.CheckedContent returns the
// hash.
func CheckContent(from []byte, maxBytes uint64) command.Command {
	return command.Command{Kind: KindCheckContent, Payload: record.AppendUints(record.AppendBytes(nil, from), maxBytes)}
}

// contentCheck is the background computation for one CheckContent command.
type contentCheck struct {
	from     []byte
	maxBytes uint64
	index    uint64
	cancel   context.CancelFunc
	done     chan struct{}
	hash     ContentHash // hash and err are valid once done is closed
	err      error
}

func checkContent(tx *Tx, cmd *command.Command) ([]byte, error) {
	r := record.NewReader(cmd.Payload)
	c := &contentCheck{from: r.Bytes(), maxBytes: r.Uint(), done: make(chan struct{})}
	if err := r.Err("state.CheckContent"); err != nil {
		return nil, err
	}
	tx.m.pendingCheck = c
	return nil, nil
}

// startContentCheck starts hashing in the background if the entry at index contained a CheckContent. It
// cancels the previous check, whose result is no longer needed. The caller holds mu.
func (m *Machine) startContentCheck(index uint64) {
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
		c.hash, c.err = m.hashContent(ctx, view, c.from, c.maxBytes)
	})
}

// CheckedContent waits for the hash that the CheckContent at index requested. It returns a compacted
// error if a newer check has replaced that one.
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

// viewWithSessions writes the modified sessions to the overlay and returns a view that includes them. The
// caller holds mu.
func (m *Machine) viewWithSessions() *View {
	if len(m.sessions.dirty) > 0 {
		m.sessions.materialize(m.active, m.reg.slot(tableSessions))
		m.seq++
		m.generationStale.Store(true)
	}
	m.publishIfStale()
	return m.View()
}

// hashContent calls View.contentHash, and halts the machine if the file cannot be read.
func (m *Machine) hashContent(ctx context.Context, v *View, from []byte, maxBytes uint64) (h ContentHash, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a missing page faults in the memory map
	defer func() {
		if p := recover(); p != nil {
			err = m.halt(corrupt(m.opts.Path, panicError(p)))
		}
	}()
	return v.contentHash(ctx, from, maxBytes)
}

// contentHash hashes rows in order of table ID and key until it has read maxBytes (0 for no limit). It
// starts at from, which is a 2-byte table ID followed by a key.
func (v *View) contentHash(ctx context.Context, from []byte, maxBytes uint64) (ContentHash, error) {
	sum := xxh3.New()
	header := binary.BigEndian.AppendUint64(nil, v.Revision())
	_, _ = sum.Write(header)

	first, key := TableID(1), []byte(nil)
	if len(from) >= 2 {
		first, key = TableID(binary.BigEndian.Uint16(from)), from[2:]
	}
	var next []byte
	var err error
	rows, size := 0, uint64(0)
	reg := v.gen().reg
	for id := first; id <= maxTableID && next == nil && err == nil; id, key = id+1, nil {
		if reg.slots[id] == 0 {
			continue
		}
		v.Scan(id, key, nil, func(k, val []byte) bool {
			if maxBytes > 0 && size >= maxBytes {
				next = append(binary.BigEndian.AppendUint16(nil, uint16(id)), k...)
				return false
			}
			if id == tableSessions {
				val = withoutWording(k, val)
			}

			header = binary.BigEndian.AppendUint16(header[:0], uint16(id))
			header = binary.BigEndian.AppendUint32(header, uint32(len(k)))
			header = binary.BigEndian.AppendUint32(header, uint32(len(val)))
			_, _ = sum.Write(header)
			_, _ = sum.Write(k)
			_, _ = sum.Write(val)

			size += uint64(len(header) + len(k) + len(val))
			if rows++; rows%256 == 0 {
				runtime.Gosched() // yield to requests, which are more urgent than the check
				err = ctx.Err()
			}
			return err == nil
		})
	}
	if err != nil {
		return ContentHash{}, errs.From(err)
	}
	return ContentHash{Hash: sum.Sum64(), Next: next}, nil
}
