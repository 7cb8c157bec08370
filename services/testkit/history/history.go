// Package history records what clients observed, and checks it for consistency.
//
// Histories of registers (Recorder), of keys with revisions (Versions) and of fencing tokens (Fences) are
// checked for linearizability by porcupine. It searches for an order that explains all responses, and in
// which each operation takes effect between its call and its response. Watches (Log and Feed) and leases
// (Leases) have their own checkers, which describe the violation.
//
// Recorders are safe for concurrent use. Times come from the monotonic clock of the test's process. Only
// tests import the package.
package history

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"nekoq/services/testkit/wait"
)

type kind int

const (
	get kind = iota
	put
	cas
)

type input struct {
	kind       kind
	key        string
	value, old string
}

type output struct {
	value   string
	ok      bool // the write took effect
	unknown bool // the write may or may not have taken effect
}

// Recorder records the operations on registers.
type Recorder struct{ calls }

// New returns an empty history.
func New() *Recorder { return &Recorder{calls{clock: newStopwatch()}} }

// Op is an operation of a Recorder that is in flight.
type Op struct{ call }

func (r *Recorder) call(client int, in input) *Op { return &Op{r.begin(client, in)} }

// Get begins a read of key by a client; each client has one operation at a time.
func (r *Recorder) Get(client int, key string) *Op { return r.call(client, input{kind: get, key: key}) }

// Put begins a write. Values should be unique, so that a wrong read can be detected.
func (r *Recorder) Put(client int, key, value string) *Op {
	return r.call(client, input{kind: put, key: key, value: value})
}

// CAS begins a compare-and-set.
func (r *Recorder) CAS(client int, key, old, value string) *Op {
	return r.call(client, input{kind: cas, key: key, old: old, value: value})
}

func (o *Op) end(out output) { o.call.end(out, out.unknown) }

// Read ends a Get with the value that was seen.
func (o *Op) Read(value string) { o.end(output{value: value}) }

// OK ends a Put, or a CAS that took effect.
func (o *Op) OK() { o.end(output{ok: true}) }

// Mismatch ends a CAS that found another value.
func (o *Op) Mismatch() { o.end(output{}) }

// Unknown ends a write whose outcome is not known.
func (o *Op) Unknown() { o.end(output{unknown: true}) }

// Drop discards a write that certainly had no effect, or a read that failed.
func (o *Op) Drop() { o.done = true }

var registerModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		return partitionBy(history, func(in any) string { return in.(input).key })
	},
	Init: func() any { return "" },
	Step: func(state, in, out any) (bool, any) {
		s, i, o := state.(string), in.(input), out.(output)
		switch i.kind {
		case get:
			return o.value == s, s
		case put:
			return true, i.value
		default:
			if s == i.old {
				return o.ok || o.unknown, i.value
			}
			return !o.ok || o.unknown, s
		}
	},
	DescribeOperation: func(in, out any) string {
		i, o := in.(input), out.(output)
		suffix := ""
		if o.unknown {
			suffix = " ?"
		}
		switch i.kind {
		case get:
			return fmt.Sprintf("get(%s) = %q", i.key, o.value)
		case put:
			return fmt.Sprintf("put(%s, %q)%s", i.key, i.value, suffix)
		default:
			return fmt.Sprintf("cas(%s, %q, %q) = %v%s", i.key, i.old, i.value, o.ok, suffix)
		}
	},
}

// Check fails the test unless the history is linearizable. The failure message names an HTML file that
// visualizes the history.
func (r *Recorder) Check(tb testing.TB) {
	tb.Helper()
	checkLinearizable(tb, "registers", registerModel, r.all())
}

// checkLinearizable fails the test unless porcupine finds ops linearizable under m.
func checkLinearizable(tb testing.TB, what string, m porcupine.Model, ops []porcupine.Operation) {
	tb.Helper()
	res, info := porcupine.CheckOperationsVerbose(m, ops, wait.Timeout)
	switch res {
	case porcupine.Ok:
	case porcupine.Unknown:
		tb.Errorf("the history of %d operations on %s could not be checked within %s", len(ops), what, wait.Timeout)
	default:
		path := filepath.Join(os.TempDir(), fmt.Sprintf("history-%d.html", time.Now().UnixNano()))
		if err := porcupine.VisualizePath(m, info, path); err != nil {
			path = err.Error()
		}
		tb.Errorf("the history of %d operations on %s is not linearizable; see %s", len(ops), what, path)
	}
}

// partitionBy splits a history by name, in the order of first appearance.
func partitionBy(ops []porcupine.Operation, name func(in any) string) [][]porcupine.Operation {
	index := map[string]int{}
	var out [][]porcupine.Operation
	for _, op := range ops {
		n := name(op.Input)
		i, ok := index[n]
		if !ok {
			i = len(out)
			index[n] = i
			out = append(out, nil)
		}
		out[i] = append(out[i], op)
	}
	return out
}
