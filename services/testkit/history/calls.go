package history

import (
	"math"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// stopwatch returns strictly increasing times. A virtual clock stands still between a response and the
// next request, and with equal timestamps the two operations would count as concurrent.
type stopwatch struct {
	start time.Time
	mu    sync.Mutex
	last  time.Duration
}

func newStopwatch() *stopwatch { return &stopwatch{start: time.Now()} }

func (s *stopwatch) now() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = max(s.last+1, time.Since(s.start))
	return s.last
}

// calls is the operations of a history that porcupine judges.
type calls struct {
	clock *stopwatch
	mu    sync.Mutex
	ops   []porcupine.Operation
}

// Len is the number of operations.
func (c *calls) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.ops)
}

// all gives the operations so far.
func (c *calls) all() []porcupine.Operation {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ops
}

// begin begins an operation; each client has one at a time.
func (c *calls) begin(client int, in any) call {
	return call{of: c, op: porcupine.Operation{ClientId: client, Input: in, Call: int64(c.clock.now())}}
}

// call is an operation that has been called and not answered.
type call struct {
	of   *calls
	op   porcupine.Operation
	done bool
}

// end takes the answer. With unknown it may take effect at any time.
func (c *call) end(out any, unknown bool) {
	if c.done {
		panic("history: an operation has two answers")
	}
	c.done = true
	c.op.Output, c.op.Return = out, int64(c.of.clock.now())
	if unknown {
		c.op.Return = math.MaxInt64
	}
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.of.ops = append(c.of.ops, c.op)
}
