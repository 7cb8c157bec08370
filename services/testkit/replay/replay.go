// Package replay checks that appliers are deterministic. It replays one list of commands on state
// machines that differ in everything that must not matter (batch boundaries, flush timing, durability
// mode, restarts, snapshot points, time zone), and compares results, events, chain hashes and content
// hashes.
//
// Only tests import it. Check changes time.Local while it runs, so a test that calls it must not be parallel.
package replay

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// snapshotPoints is roughly how many snapshots Check takes of a long list of commands.
const snapshotPoints = 48

// Outcome is what a replay must reproduce.
type Outcome struct {
	Results []state.Result
	Chains  []uint64 // after each command
	Events  []watch.Event
	Hash    state.Hash
}

// Check replays cmds in every variant, and fails tb at the first difference. register adds the services
// under test to a new registry. Check returns the outcome of the baseline replay for further assertions.
func Check(tb testing.TB, register func(*state.Registry), cmds []command.Command) Outcome {
	tb.Helper()
	if len(cmds) == 0 {
		tb.Fatal("replay: no commands")
	}

	want := replayBaseline(tb, register, cmds)
	variants := []variant{
		{name: "one batch", mode: state.Volatile, batchSize: func(int) int { return command.MaxBatchCommands }},
		{name: "synced", mode: state.Synced, batchSize: func(int) int { return 7 }},
		{name: "flush after every batch", mode: state.Logged, batchSize: func(int) int { return 3 }, flush: func(int) bool { return true }},
		{name: "time zone", mode: state.Volatile, batchSize: func(int) int { return 5 }, zone: time.FixedZone("far", 13*3600+45*60)},
	}
	variants = append(variants, variant{name: "each undone before", mode: state.Logged, batchSize: func(int) int { return 3 }, rollback: true})
	for seed := range uint64(3) {
		r := rand.New(rand.NewPCG(seed, 1))
		variants = append(variants, variant{
			name: fmt.Sprintf("random splits, flushes and restarts, seed %d", seed), mode: state.Logged,
			batchSize: func(int) int { return 1 + r.IntN(40) },
			flush:     func(int) bool { return r.IntN(4) == 0 },
			reopen:    func(int) bool { return r.IntN(8) == 0 },
		})
	}

	for _, v := range variants {
		v.run(tb, register, cmds, want)
	}
	checkSnapshots(tb, register, cmds, want)
	return want
}

// replayBaseline applies each command as a log entry of its own.
func replayBaseline(tb testing.TB, register func(*state.Registry), cmds []command.Command) Outcome {
	tb.Helper()
	n := newNode(tb, register, filepath.Join(tb.TempDir(), "straight.db"), state.Volatile)
	defer n.close(tb)
	for i := range cmds {
		n.apply(tb, cmds, i, i+1)
	}
	return n.outcome(tb)
}

// variant is a way to replay that must match the baseline. Its functions get the number of commands applied so far.
type variant struct {
	name          string
	mode          state.Mode
	batchSize     func(at int) int
	flush, reopen func(at int) bool
	zone          *time.Location
	rollback      bool // apply and roll back each command before applying it for real
}

func (v variant) run(tb testing.TB, register func(*state.Registry), cmds []command.Command, want Outcome) {
	tb.Helper()
	if v.zone != nil {
		old := time.Local
		time.Local = v.zone
		defer func() { time.Local = old }()
	}
	if v.rollback {
		register = withRejectKind(register)
	}

	n := newNode(tb, register, filepath.Join(tb.TempDir(), "variant.db"), v.mode)
	n.rollback = v.rollback
	defer func() { n.close(tb) }()

	for at := 0; at < len(cmds); {
		end := min(at+min(v.batchSize(at), command.MaxBatchCommands), len(cmds))
		n.apply(tb, cmds, at, end)
		at = end
		if v.flush != nil && v.flush(at) {
			if err := n.m.Flush(context.Background()); err != nil {
				tb.Fatalf("replay: %s: flush: %v", v.name, err)
			}
		}
		if v.reopen != nil && v.reopen(at) {
			n.reopen(tb)
		}
	}

	compare(tb, v.name, want, n.outcome(tb))
}

// checkSnapshots takes snapshots at regular intervals. It restores each on a machine that already has
// state, applies the remaining commands there, and compares the outcome.
func checkSnapshots(tb testing.TB, register func(*state.Registry), cmds []command.Command, want Outcome) {
	tb.Helper()
	dir := tb.TempDir()
	source := newNode(tb, register, filepath.Join(dir, "source.db"), state.Volatile)
	defer source.close(tb)

	step := max(1, len(cmds)/snapshotPoints)
	for at := 0; at < len(cmds); {
		end := min(at+step, len(cmds))
		source.apply(tb, cmds, at, end)
		at = end

		target := newNode(tb, register, filepath.Join(dir, fmt.Sprintf("at%d.db", at)), state.Volatile)
		target.apply(tb, cmds, 0, 1)
		stream := source.snapshot(tb)
		if err := target.m.Restore(bytes.NewReader(stream)); err != nil {
			tb.Fatalf("replay: restoring the snapshot after %d commands: %v", at, err)
		}
		if target.hub.resets != 1 {
			tb.Fatalf("replay: a restore reset the watchers %d times", target.hub.resets)
		}

		for rest := at; rest < len(cmds); rest += command.MaxBatchCommands {
			target.apply(tb, cmds, rest, min(rest+command.MaxBatchCommands, len(cmds)))
		}
		got := target.outcome(tb)
		target.close(tb)

		compareHash(tb, fmt.Sprintf("snapshot after %d commands", at), want.Hash, got.Hash)
		compareResults(tb, fmt.Sprintf("snapshot after %d commands", at), want.Results[at:], got.Results[1:])
	}
}

// node is a state machine and its recorded output.
type node struct {
	register func(*state.Registry)
	opts     state.Options
	m        *state.Machine
	hub      *recorder
	results  []state.Result
	chains   []uint64
	rollback bool
}

// kindReject is a command that is always rejected.
const kindReject command.Kind = 0xffff

func withRejectKind(register func(*state.Registry)) func(*state.Registry) {
	return func(reg *state.Registry) {
		register(reg)
		reg.Handle(kindReject, "refusal", 1, func(*state.Tx, *command.Command) ([]byte, error) {
			return nil, errs.New(errs.FailedPrecond, "refused")
		})
	}
}

// interleaveRollbacks, if n.rollback is set, precedes each command that can be a transaction step with a
// transaction that applies it and is then rejected. originals holds the indexes of cmds in all.
func (n *node) interleaveRollbacks(cmds []command.Command) (all []command.Command, originals []int) {
	for _, c := range cmds {
		if n.rollback && n.opts.Registry.CanBeStep(c.Kind) {
			rolledBack := c
			rolledBack.RequestID = command.RequestID{}
			rolledBack.Kind, rolledBack.Payload = state.KindSteps, state.Steps([]state.Step{{Kind: c.Kind, Payload: c.Payload}, {Kind: kindReject}})
			all = append(all, rolledBack)
		}
		originals = append(originals, len(all))
		all = append(all, c)
	}
	return all, originals
}

// recorder is a watch.Publisher that collects the events.
type recorder struct {
	events []watch.Event
	resets int
}

func (r *recorder) Publish(batch []watch.Event) { r.events = append(r.events, batch...) }
func (r *recorder) Reached(uint64)              {}
func (r *recorder) Reset()                      { r.resets++ }

func newNode(tb testing.TB, register func(*state.Registry), path string, mode state.Mode) *node {
	tb.Helper()
	n := &node{register: register, hub: &recorder{}}
	n.opts = state.Options{
		Path: path, Events: n.hub, Mode: mode,
		// Flush at a small size and never by time, so that reads combine the file with overlays of all ages.
		Config: state.Config{FlushBytes: 4 << 10, FlushInterval: time.Hour, MmapBytes: 16 << 20},
	}
	n.open(tb)
	return n
}

func (n *node) open(tb testing.TB) {
	tb.Helper()
	n.opts.Registry = state.NewRegistry()
	n.register(n.opts.Registry)
	m, err := state.Open(n.opts)
	if err != nil {
		tb.Fatalf("replay: %v", err)
	}
	n.m = m
}

func (n *node) close(tb testing.TB) {
	tb.Helper()
	if err := n.m.Close(); err != nil {
		tb.Fatalf("replay: close: %v", err)
	}
}

func (n *node) reopen(tb testing.TB) {
	tb.Helper()
	n.close(tb)
	n.open(tb)
}

// apply applies cmds[from:to] as one log entry. It uses to as the entry's index, so that indexes agree
// however the commands are batched.
func (n *node) apply(tb testing.TB, cmds []command.Command, from, to int) {
	tb.Helper()
	all, originals := n.interleaveRollbacks(cmds[from:to])
	results, err := n.m.ApplyEntry(uint64(to), 1, command.AppendBatch(nil, all))
	if err != nil {
		tb.Fatalf("replay: commands %d to %d: %v", from, to-1, err)
	}
	if len(results) != len(all) {
		tb.Fatalf("replay: commands %d to %d gave %d results", from, to-1, len(results))
	}

	for _, at := range originals {
		r := results[at]
		r.Data = bytes.Clone(r.Data)
		n.results = append(n.results, r)
	}

	chain, ok := n.m.ChainAt(uint64(to))
	if !ok {
		tb.Fatalf("replay: no chain hash at index %d", to)
	}
	for range to - from - 1 {
		n.chains = append(n.chains, 0) // there is no chain hash inside a batch
	}
	n.chains = append(n.chains, chain)
}

func (n *node) snapshot(tb testing.TB) []byte {
	tb.Helper()
	s, err := n.m.Snapshot()
	if err != nil {
		tb.Fatalf("replay: snapshot: %v", err)
	}
	defer func() { _ = s.Close() }()
	var buf bytes.Buffer
	if _, err := s.WriteTo(&buf); err != nil {
		tb.Fatalf("replay: snapshot: %v", err)
	}
	return buf.Bytes()
}

func (n *node) outcome(tb testing.TB) Outcome {
	tb.Helper()
	h, err := n.m.Hash(context.Background(), true /* content */)
	if err != nil {
		tb.Fatalf("replay: hash: %v", err)
	}
	return Outcome{Results: n.results, Chains: n.chains, Events: n.hub.events, Hash: h}
}

func compare(tb testing.TB, name string, want, got Outcome) {
	tb.Helper()
	compareResults(tb, name, want.Results, got.Results)
	for i, c := range got.Chains {
		if c != 0 && c != want.Chains[i] {
			tb.Fatalf("replay: %s: the chain hash differs after command %d", name, i)
		}
	}
	if len(want.Events) != len(got.Events) {
		tb.Fatalf("replay: %s: %d events; want %d", name, len(got.Events), len(want.Events))
	}
	for i, w := range want.Events {
		g := got.Events[i]
		if w.Topic != g.Topic || w.Revision != g.Revision || !bytes.Equal(w.Key, g.Key) {
			tb.Fatalf("replay: %s: event %d is %d/%q at revision %d; want %d/%q at %d",
				name, i, g.Topic, g.Key, g.Revision, w.Topic, w.Key, w.Revision)
		}
	}
	compareHash(tb, name, want.Hash, got.Hash)
}

func compareHash(tb testing.TB, name string, want, got state.Hash) {
	tb.Helper()
	if want != got {
		tb.Fatalf("replay: %s: the state differs: %+v; want %+v", name, got, want)
	}
}

func compareResults(tb testing.TB, name string, want, got []state.Result) {
	tb.Helper()
	if len(want) != len(got) {
		tb.Fatalf("replay: %s: %d results; want %d", name, len(got), len(want))
	}
	for i := range want {
		w, g := want[i], got[i]
		if w.Revision != g.Revision || w.Changed != g.Changed || !bytes.Equal(w.Data, g.Data) ||
			errs.CodeOf(w.Err) != errs.CodeOf(g.Err) {
			tb.Fatalf("replay: %s: result %d is %+v; want %+v", name, i, g, w)
		}
	}
}
