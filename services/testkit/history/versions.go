package history

import (
	"fmt"
	"sort"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
)

// Versions records the operations on the keys of one store that numbers its writes with revisions: puts,
// deletes, reads, and writes that are conditional on a mod revision. A condition may use only a revision
// that an operation of this history has returned.
type Versions struct{ calls }

// NewVersions returns an empty history.
func NewVersions() *Versions { return &Versions{calls{clock: newStopwatch()}} }

type versionIn struct {
	kind     kind // get, put or cas
	key      string
	value    string
	isDelete bool
	rev      uint64
}

type versionOut struct {
	value    string
	rev      uint64 // the revision read or written; 0 for a missing key
	noEffect bool   // the condition failed, or there was nothing to delete
	unknown  bool
}

// VersionOp is an operation of Versions that is in flight.
type VersionOp struct{ call }

func (v *Versions) call(client int, in versionIn) *VersionOp { return &VersionOp{v.begin(client, in)} }

// Get begins a linearizable read.
func (v *Versions) Get(client int, key string) *VersionOp {
	return v.call(client, versionIn{kind: get, key: key})
}

// Put begins a write. Values should be unique.
func (v *Versions) Put(client int, key, value string) *VersionOp {
	return v.call(client, versionIn{kind: put, key: key, value: value})
}

// Delete begins a delete.
func (v *Versions) Delete(client int, key string) *VersionOp {
	return v.call(client, versionIn{kind: put, key: key, isDelete: true})
}

// PutIf begins a put on the condition that the key's mod revision is rev. 0 means that the key must not exist.
func (v *Versions) PutIf(client int, key, value string, rev uint64) *VersionOp {
	return v.call(client, versionIn{kind: cas, key: key, value: value, rev: rev})
}

// DeleteIf begins a delete on the condition that the key's mod revision is rev.
func (v *Versions) DeleteIf(client int, key string, rev uint64) *VersionOp {
	return v.call(client, versionIn{kind: cas, key: key, isDelete: true, rev: rev})
}

func (o *VersionOp) end(out versionOut) { o.call.end(out, out.unknown) }

// Read ends a Get with the value and its mod revision.
func (o *VersionOp) Read(value string, rev uint64) { o.end(versionOut{value: value, rev: rev}) }

// Missing ends a Get or Delete that found no key.
func (o *VersionOp) Missing() { o.end(versionOut{noEffect: o.op.Input.(versionIn).kind == put}) }

// OK ends a write that took effect at the revision rev.
func (o *VersionOp) OK(rev uint64) { o.end(versionOut{rev: rev}) }

// Mismatch ends a conditional write that found another revision.
func (o *VersionOp) Mismatch() { o.end(versionOut{noEffect: true}) }

// Unknown ends a write whose outcome is not known.
func (o *VersionOp) Unknown() { o.end(versionOut{unknown: true}) }

// Drop discards a write that certainly had no effect, or a read that failed.
func (o *VersionOp) Drop() { o.done = true }

// keyState is the model's state of one key. A write without a response sets revUnknown: rev is then the
// last known revision, and the real one is greater.
type keyState struct {
	value      string
	exists     bool
	rev        uint64
	revUnknown bool
}

func (s keyState) write(i versionIn, o versionOut) (bool, any) {
	next := keyState{value: i.value, exists: !i.isDelete, rev: o.rev}
	if o.unknown {
		next.rev, next.revUnknown = s.rev, true
		return true, next
	}
	return o.rev > s.rev, next
}

// matches reports whether a condition on rev holds. No client has seen an unknown revision, so no
// condition can match it.
func (s keyState) matches(rev uint64) bool {
	if rev == 0 || !s.exists {
		return rev == 0 && !s.exists
	}
	return !s.revUnknown && s.rev == rev
}

func (s keyState) read(o versionOut) (bool, any) {
	if !s.exists || o.rev == 0 {
		return !s.exists && o.rev == 0, s
	}
	ok := o.value == s.value && ((o.rev == s.rev && !s.revUnknown) || (o.rev > s.rev && s.revUnknown))
	s.rev, s.revUnknown = o.rev, false
	return ok, s
}

var versionModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		return partitionBy(history, func(in any) string { return in.(versionIn).key })
	},
	Init: func() any { return keyState{} },
	Step: func(state, in, out any) (bool, any) {
		s, i, o := state.(keyState), in.(versionIn), out.(versionOut)
		switch {
		case i.kind == get:
			return s.read(o)
		case i.kind == put && i.isDelete && !s.exists: // deleting a missing key
			return o.noEffect || o.unknown, s
		case i.kind == put:
			if o.noEffect {
				return false, s
			}
			return s.write(i, o)
		case !s.matches(i.rev):
			return o.noEffect || o.unknown, s
		case o.noEffect:
			return false, s
		}
		return s.write(i, o)
	},
	DescribeOperation: func(in, out any) string {
		i, o := in.(versionIn), out.(versionOut)
		if i.kind == get {
			return fmt.Sprintf("get(%s) = %q at %d", i.key, o.value, o.rev)
		}
		text := fmt.Sprintf("put(%s, %q)", i.key, i.value)
		if i.isDelete {
			text = fmt.Sprintf("delete(%s)", i.key)
		}
		if i.kind == cas {
			text += fmt.Sprintf(" if %d", i.rev)
		}
		switch {
		case o.unknown:
			return text + " ?"
		case o.noEffect:
			return text + " no"
		}
		return fmt.Sprintf("%s at %d", text, o.rev)
	},
}

// Check fails the test unless the history is linearizable, and the revisions of all writes, across keys,
// are unique and follow real-time order.
func (v *Versions) Check(tb testing.TB) {
	tb.Helper()
	ops := v.all()
	if err := checkRevisionOrder(ops); err != nil {
		tb.Errorf("the history of %d operations on keys: %v", len(ops), err)
	}
	checkLinearizable(tb, "keys", versionModel, ops)
}

// checkRevisionOrder checks that revisions are unique, and that a write that began after another had
// returned has a greater revision.
func checkRevisionOrder(ops []porcupine.Operation) error {
	var byRev []porcupine.Operation
	for _, op := range ops {
		if o := op.Output.(versionOut); op.Input.(versionIn).kind != get && !o.noEffect && !o.unknown {
			byRev = append(byRev, op)
		}
	}

	rev := func(i int) uint64 { return byRev[i].Output.(versionOut).rev }
	sort.Slice(byRev, func(i, j int) bool { return rev(i) < rev(j) })
	describe := func(i int) string { return versionModel.DescribeOperation(byRev[i].Input, byRev[i].Output) }

	latest := 0 // among the writes before i, the one that began last
	for i := 1; i < len(byRev); i++ {
		if rev(i) == rev(i-1) {
			return fmt.Errorf("one revision of two writes: %s and %s", describe(i-1), describe(i))
		}
		if byRev[i].Return < byRev[latest].Call {
			return fmt.Errorf("%s was answered before %s was called", describe(i), describe(latest))
		}
		if byRev[i].Call > byRev[latest].Call {
			latest = i
		}
	}
	return nil
}

// Acked returns the acknowledged puts and deletes as events. Sub, Create and Version are zero, because a
// writer does not learn them.
func (v *Versions) Acked() []Event {
	var out []Event
	for _, op := range v.all() {
		i, o := op.Input.(versionIn), op.Output.(versionOut)
		if i.kind != get && !o.noEffect && !o.unknown {
			out = append(out, Event{Key: i.key, Value: i.value, Delete: i.isDelete, Revision: o.rev})
		}
	}
	return out
}

// quoteShort truncates and quotes a value for a message.
func quoteShort(s string) string {
	if len(s) > 40 {
		s = s[:40] + "..."
	}
	return fmt.Sprintf("%q", strings.ToValidUTF8(s, "?"))
}
