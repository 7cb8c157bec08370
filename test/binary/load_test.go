package binary_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// writers starts clients that put unique values under unique keys, and returns after the first
// acknowledgement. stop ends them and returns the acknowledged writes. Writes with an unknown outcome are
// tolerated and not counted.
func (c *cluster) writers(n int) (stop func() *acked) {
	ctx, cancel := context.WithCancel(c.T.Context())
	a := &acked{values: map[string]string{}}
	var wg sync.WaitGroup
	for w := range n {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				key, value := fmt.Sprintf("w/%03d/%06d", w, i), fmt.Sprintf("value %d of writer %d", i, w)
				if _, err := c.Client.KV().Put(ctx, key, []byte(value)); err == nil {
					a.add(key, value)
				}
			}
		})
	}

	wait.For(c.T, "a write is acknowledged", func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return len(a.values) > 0
	})
	return func() *acked {
		cancel()
		wg.Wait()
		return a
	}
}

// registerIn is an operation on one register; found is only looked at for reads.
type registerIn struct {
	key   string
	write bool
	value string
}

// register is the model of single keys that are written and read.
var register = porcupine.Model{
	Partition: func(h []porcupine.Operation) [][]porcupine.Operation {
		by := map[string][]porcupine.Operation{}
		for _, o := range h {
			k := o.Input.(registerIn).key
			by[k] = append(by[k], o)
		}
		var out [][]porcupine.Operation
		for _, o := range by {
			out = append(out, o)
		}
		return out
	},
	Init: func() any { return "" },
	Step: func(state, in, out any) (bool, any) {
		i := in.(registerIn)
		if i.write {
			return true, i.value
		}
		return out.(string) == state.(string), state
	},
	Equal: func(a, b any) bool { return a.(string) == b.(string) },
}

// history records operations on a few hot keys through every node.
type history struct {
	mu  sync.Mutex
	ops []porcupine.Operation
	wg  sync.WaitGroup
	end context.CancelFunc
}

// record drives clients, each keeping to one node, that read and write the hot
// keys of this prefix until stop.
func (c *cluster) record(prefix string, clients int) *history {
	ctx, cancel := context.WithCancel(c.T.Context())
	h := &history{end: cancel}
	start := time.Now()
	for id := range clients {
		cl := c.ConnectTo(process.Endpoints(c.Nodes)[id%len(c.Nodes)])
		h.wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				in := registerIn{key: h.hotKey(prefix, i), write: (i+id)%3 == 0, value: fmt.Sprintf("%d-%d", id, i)}
				h.one(ctx, cl, id, in, start)
			}
		})
	}
	return h
}

// hotKey returns the key for a client's operation number i. The clients move on to new keys from time to time,
// because the memory of the linearizability check grows with the square of the operations on one key.
func (h *history) hotKey(prefix string, i int) string {
	const keysPerGeneration, opsPerGeneration = 3, 30_000

	h.mu.Lock()
	defer h.mu.Unlock()
	return fmt.Sprintf("%s/%d/%d", prefix, len(h.ops)/opsPerGeneration, i%keysPerGeneration)
}

// never is the return time of a write whose outcome is unknown.
const never = int64(24 * time.Hour)

func (h *history) one(ctx context.Context, cl *client.Client, id int, in registerIn, start time.Time) {
	op := porcupine.Operation{ClientId: id, Input: in, Output: "", Call: int64(time.Since(start))}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var err error
	if in.write {
		_, err = cl.KV().Put(ctx, in.key, []byte(in.value))
	} else {
		var got client.KeyValue
		got, err = cl.KV().Get(ctx, in.key)
		op.Output = string(got.Value)
		if errs.Has(err, errs.NotFound) {
			err = nil
		}
	}
	op.Return = int64(time.Since(start))
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case err == nil:
		h.ops = append(h.ops, op)
	case in.write && mayHaveHappened(err):
		// It may take effect at any later time: its return lies beyond the end.
		// Each such write takes a client id of its own, since the client goes on.
		op.Return, op.ClientId = never, 1000+len(h.ops)
		h.ops = append(h.ops, op)
	}
}

func mayHaveHappened(err error) bool {
	switch errs.CodeOf(err) {
	case errs.NoLeader, errs.Unavailable, errs.TooManyRequests, errs.StorageFull:
		return false
	}
	return true
}

func (h *history) count() (reads, writes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range h.ops {
		if o.Input.(registerIn).write {
			writes++
		}
	}
	return len(h.ops) - writes, writes
}

// requireLinearizable stops the clients and checks what they saw.
func (h *history) requireLinearizable(t *testing.T) {
	t.Helper()
	wait.For(t, "more than 20 reads and 20 writes", func() bool {
		reads, writes := h.count()
		return reads > 20 && writes > 20
	})
	h.end()
	h.wg.Wait()

	reads, writes := h.count()
	for _, ops := range register.Partition(h.ops) {
		ops = withoutUnseenWrites(ops)
		if res := porcupine.CheckOperationsTimeout(register, ops, wait.Timeout); res != porcupine.Ok {
			t.Fatalf("the history of %d operations is %v; it turns so here:\n%s", len(ops), res, describeViolation(ops))
		}
	}
	t.Logf("%d reads and %d writes are linearizable", reads, writes)
}

// withoutUnseenWrites drops the writes with an unknown outcome whose value was never read. They can
// always be ordered last, so the result stays the same, but each can double the time of the
// linearizability check.
func withoutUnseenWrites(ops []porcupine.Operation) []porcupine.Operation {
	seen := map[string]bool{}
	for _, o := range ops {
		seen[o.Output.(string)] = true
	}
	return slices.DeleteFunc(ops, func(o porcupine.Operation) bool { return o.Return == never && !seen[o.Input.(registerIn).value] })
}

// describeViolation prints the operations around the first one that cannot be explained.
func describeViolation(ops []porcupine.Operation) string {
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	n := sort.Search(len(ops), func(n int) bool {
		return porcupine.CheckOperationsTimeout(register, ops[:n+1], time.Minute) != porcupine.Ok
	})
	var b strings.Builder
	for i := max(0, n-60); i < min(len(ops), n+4); i++ {
		o := ops[i]
		in, mark := o.Input.(registerIn), "  "
		if i == n {
			mark = "->"
		}
		what := fmt.Sprintf("read %q", o.Output)
		if in.write {
			what = fmt.Sprintf("write %q", in.value)
		}
		end := time.Duration(o.Return).String()
		if o.Return == never {
			end = "open"
		}
		fmt.Fprintf(&b, "%s client %d %s %v..%s %s\n", mark, o.ClientId, in.key, time.Duration(o.Call), end, what)
	}
	return b.String()
}
