// Package meter applies commands one by one and counts the bytes that each writes. Only tests import it.
package meter

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/state"
)

// Machine is a state machine at cluster version 1.
type Machine struct {
	*state.Machine
	Now uint64 // time of the next command, Unix milliseconds

	tb      testing.TB
	counter *counter
}

// Open returns a machine that counts what is written into the tables.
func Open(tb testing.TB, register func(*state.Registry), tables ...state.TableID) *Machine {
	tb.Helper()
	reg, c := state.NewRegistry(), &counter{}
	register(reg)
	reg.AddIndex("meter", tables, func() state.Index { return c })

	// Reading a row costs more once it is in the file, so a flush by the clock would distort measurements.
	cfg := state.Config{FlushInterval: time.Hour}
	m, err := state.Open(state.Options{Path: filepath.Join(tb.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile, Config: cfg})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, m.Close()) })
	return &Machine{Machine: m, Now: 1_800_000_000_000, tb: tb, counter: c}
}

// Upgrade moves to the newest cluster version.
func (m *Machine) Upgrade() {
	m.tb.Helper()
	upgrade := state.SetClusterVersion(state.MaxClusterVersion)
	m.Apply(upgrade.Kind, upgrade.Payload)
}

// Try applies a command, and returns its result and the bytes of the keys and values that it wrote.
func (m *Machine) Try(kind command.Kind, payload []byte) (result state.Result, written int) {
	m.tb.Helper()
	applied, _ := m.Applied()
	m.counter.bytes = 0
	results, err := m.ApplyEntry(applied+1, 1,
		command.AppendBatch(nil, []command.Command{{Kind: kind, Time: int64(m.Now) * 1e6, Actor: "test:meter", Payload: payload}}))
	require.NoError(m.tb, err)
	return results[0], m.counter.bytes
}

// Apply is Try for a command that must not be rejected.
func (m *Machine) Apply(kind command.Kind, payload []byte) (data []byte, written int) {
	m.tb.Helper()
	result, written := m.Try(kind, payload)
	require.NoError(m.tb, result.Err)
	return result.Data, written
}

// Rows returns the number of rows of a table.
func (m *Machine) Rows(t state.TableID) (rows int) {
	view := m.View()
	defer view.Release()
	state.ReadHeads(view, true /* heads */).Scan(t, nil, nil, func(_, _ []byte) bool {
		rows++
		return true
	})
	return rows
}

// counter is a state.Index that sees each write.
type counter struct{ bytes int }

func (c *counter) Change(_ state.TableID, key, value []byte) { c.bytes += len(key) + len(value) }
func (c *counter) Rebuild(state.Reader)                      {}
func (c *counter) Freeze() any                               { return nil }
func (c *counter) Save() func()                              { return func() {} }
