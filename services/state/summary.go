package state

import (
	"context"
	"encoding/binary"
	"runtime/debug"

	"github.com/zeebo/xxh3"

	"nekoq/services/errs"
)

// TableContents summarizes the rows of a table.
type TableContents struct {
	Name        string
	Rows, Bytes uint64 // bytes of keys and values
	// Hash covers all rows in key order. It depends only on the rows, so it can be compared between different states.
	Hash uint64
}

// Contents summarizes all tables in order of their IDs. It reads every row, so it also detects damaged
// rows. It stops when ctx ends.
func (m *Machine) Contents(ctx context.Context) (all []TableContents, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // a missing page faults in the memory map
	defer func() {
		if p := recover(); p != nil {
			err = corrupt(m.opts.Path, panicError(p))
		}
	}()

	m.mu.Lock()
	view := m.viewWithSessions()
	m.mu.Unlock()
	if view == nil {
		return nil, errs.New(errs.ShuttingDown, "the state machine is closed")
	}
	defer view.Release()

	view.Until(ctx)
	for _, table := range m.reg.Tables() {
		sum := view.summarize(table)
		if err := view.Cut(); err != nil {
			return nil, errs.From(err)
		}
		all = append(all, sum)
	}
	return all, nil
}

func (v *View) summarize(table Name[TableID]) TableContents {
	hash, sum := xxh3.New(), TableContents{Name: table.Name}
	var sizes [8]byte
	v.Scan(table.ID, nil, nil, func(key, value []byte) bool {
		binary.BigEndian.PutUint32(sizes[:4], uint32(len(key)))
		binary.BigEndian.PutUint32(sizes[4:], uint32(len(value)))
		_, _ = hash.Write(sizes[:])
		_, _ = hash.Write(key)
		_, _ = hash.Write(value)
		sum.Rows++
		sum.Bytes += uint64(len(key) + len(value))
		return true
	})
	sum.Hash = hash.Sum64()
	return sum
}
