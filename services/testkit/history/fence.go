package history

import (
	"fmt"
	"sort"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// Fences records the fencing tokens of locks and elections, and the writes that are conditional on a
// token. The holder, the client that has the lock or the leadership, may lose its token at any time,
// because its lease may expire. These are violations:
//
//   - a new token that is not greater than all earlier ones,
//   - a write that succeeds under a token after a greater one was issued, after the token was released,
//     or after it was reported as lost,
//   - two simultaneous holders whose leases are both known to be valid (see Tenure).
type Fences struct {
	calls
	tenures []*Tenure // guarded by calls.mu
}

// NewFences returns an empty history.
func NewFences() *Fences { return &Fences{calls: calls{clock: newStopwatch()}} }

type fenceKind int

const (
	acquire fenceKind = iota
	fencedWrite
	release
	readHolder
)

type fenceIn struct {
	kind  fenceKind
	name  string
	token uint64
}

type fenceOut struct {
	token uint64 // for acquire and readHolder; 0 means no holder
	ok    bool   // for fencedWrite and release
}

// FenceOp is an operation of Fences that is in flight.
type FenceOp struct {
	call
	f *Fences
}

func (f *Fences) call(client int, in fenceIn) *FenceOp { return &FenceOp{f.begin(client, in), f} }

// Acquire begins a lock request or an election campaign.
func (f *Fences) Acquire(client int, name string) *FenceOp {
	return f.call(client, fenceIn{kind: acquire, name: name})
}

// Write begins a write on the condition that token is still valid.
func (f *Fences) Write(client int, name string, token uint64) *FenceOp {
	return f.call(client, fenceIn{kind: fencedWrite, name: name, token: token})
}

// Release begins an unlock or a resignation.
func (f *Fences) Release(client int, name string, token uint64) *FenceOp {
	return f.call(client, fenceIn{kind: release, name: name, token: token})
}

// Look begins a linearizable read of the current holder or leader.
func (f *Fences) Look(client int, name string) *FenceOp {
	return f.call(client, fenceIn{kind: readHolder, name: name})
}

func (o *FenceOp) end(out fenceOut) { o.call.end(out, false /* unknown */) }

// OK ends a Write or Release that succeeded.
func (o *FenceOp) OK() { o.end(fenceOut{ok: true}) }

// Stale ends a Write or Release that was rejected because the token is not valid.
func (o *FenceOp) Stale() { o.end(fenceOut{}) }

// Saw ends a Look with the holder's token, or 0 if there is no holder.
func (o *FenceOp) Saw(token uint64) { o.end(fenceOut{token: token}) }

// Drop discards an operation that failed or has an unknown outcome. That is safe, because a dropped
// Release is indistinguishable from an expired lease, and the model lets a Look see the token of a
// dropped Acquire.
func (o *FenceOp) Drop() { o.done = true }

// Held ends an Acquire with the granted token. ttl is the TTL of the holder's lease, which must have been
// granted or successfully renewed after the Acquire began. Pass 0 if that is not known.
func (o *FenceOp) Held(token uint64, ttl time.Duration) *Tenure {
	in := o.op.Input.(fenceIn)
	o.end(fenceOut{token: token})
	t := &Tenure{f: o.f, name: in.name, client: o.op.ClientId, token: token, from: time.Duration(o.op.Return)}
	t.until = t.from
	if ttl > 0 {
		t.until = time.Duration(o.op.Call) + ttl
	}
	o.f.mu.Lock()
	o.f.tenures = append(o.f.tenures, t)
	o.f.mu.Unlock()
	return t
}

// Tenure is the period in which a client is certain to be the holder: from the response to Acquire until
// the earliest time at which its lease can expire.
type Tenure struct {
	f           *Fences
	name        string
	client      int
	token       uint64
	from, until time.Duration // guarded by calls.mu
	ended       bool          // guarded by calls.mu
}

// Keep begins a keep-alive of the tenure's lease. Call ok when the server has acknowledged it.
func (t *Tenure) Keep(ttl time.Duration) (ok func()) {
	sentAt := t.f.clock.now()
	return func() {
		t.f.mu.Lock()
		defer t.f.mu.Unlock()
		if !t.ended {
			t.until = max(t.until, sentAt+ttl)
		}
	}
}

// Leave ends the tenure. Call it before sending the release or revocation.
func (t *Tenure) Leave() {
	now := t.f.clock.now()
	t.f.mu.Lock()
	defer t.f.mu.Unlock()
	t.ended, t.until = true, min(t.until, now)
}

// fence is the model's state of one lock or election: the greatest token seen, and whether that token is
// known to be lost.
type fence struct {
	maxToken uint64
	lost     bool
}

func (s fence) mayBeValid(token uint64) bool {
	// A greater token belongs to an Acquire whose response was lost.
	return token > s.maxToken || (token == s.maxToken && !s.lost)
}

var fenceModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		return partitionBy(history, func(in any) string { return in.(fenceIn).name })
	},
	Init: func() any { return fence{} },
	Step: func(state, in, out any) (bool, any) {
		s, i, o := state.(fence), in.(fenceIn), out.(fenceOut)
		token := i.token
		switch {
		case i.kind == acquire:
			return o.token > s.maxToken || (o.token == s.maxToken && !s.lost && s.maxToken > 0), fence{maxToken: max(o.token, s.maxToken)}
		case i.kind == readHolder && o.token == 0:
			return true, fence{maxToken: s.maxToken, lost: true}
		case i.kind == readHolder:
			token = o.token
		case !o.ok:
			s.lost = s.lost || token == s.maxToken // a greater token may still become valid
			return true, s
		}
		return token > 0 && s.mayBeValid(token), fence{maxToken: max(token, s.maxToken), lost: i.kind == release}
	},
	DescribeOperation: func(in, out any) string {
		i, o := in.(fenceIn), out.(fenceOut)
		outcome := map[bool]string{true: "ok", false: "lost"}[o.ok]
		switch i.kind {
		case acquire:
			return fmt.Sprintf("acquire(%s) = %d", i.name, o.token)
		case readHolder:
			return fmt.Sprintf("look(%s) = %d", i.name, o.token)
		case release:
			return fmt.Sprintf("release(%s, %d) = %s", i.name, i.token, outcome)
		}
		return fmt.Sprintf("write(%s, %d) = %s", i.name, i.token, outcome)
	},
}

// Check fails the test unless the history is linearizable and no two tenures of a
// name overlap.
func (f *Fences) Check(tb testing.TB) {
	tb.Helper()
	f.mu.Lock()
	err := checkNoOverlap(f.tenures)
	f.mu.Unlock()
	if err != nil {
		tb.Error(err)
	}
	checkLinearizable(tb, "locks and elections", fenceModel, f.all())
}

// checkNoOverlap returns an error if a name had two holders at the same time.
func checkNoOverlap(all []*Tenure) error {
	var nonEmpty []*Tenure
	for _, t := range all {
		if t.until > t.from {
			nonEmpty = append(nonEmpty, t)
		}
	}
	sort.Slice(nonEmpty, func(i, j int) bool { return nonEmpty[i].from < nonEmpty[j].from })
	endsLast := map[string]*Tenure{}
	for _, t := range nonEmpty {
		if l := endsLast[t.name]; l != nil && t.from < l.until && t.token != l.token {
			return fmt.Errorf("%s has two holders at once: client %d with token %d from %s to %s, client %d with token %d from %s to %s",
				t.name, l.client, l.token, l.from, l.until, t.client, t.token, t.from, t.until)
		}
		if l := endsLast[t.name]; l == nil || t.until > l.until {
			endsLast[t.name] = t
		}
	}
	return nil
}

// TokensGrow checks that no write of a deposed holder, acknowledged or not, follows a write of its
// successor. writes are the events of one key in revision order, and token extracts the writer's token
// from a value.
func TokensGrow(writes []Event, token func(value string) uint64) error {
	last := Event{}
	for _, e := range writes {
		if e.Delete {
			continue
		}
		if last.Revision != 0 && token(e.Value) < token(last.Value) {
			return fmt.Errorf("%s under token %d at revision %d comes after token %d at revision %d",
				e.Key, token(e.Value), e.Revision, token(last.Value), last.Revision)
		}
		last = e
	}
	return nil
}
