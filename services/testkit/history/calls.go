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

// calls collects the completed operations of a history for porcupine.
type calls struct {
	clock *stopwatch
	mu    sync.Mutex
	ops   []porcupine.Operation
}

// Len returns the number of completed operations.
func (c *calls) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.ops)
}

// all returns the operations that have completed so far.
func (c *calls) all() []porcupine.Operation {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ops
}

// begin records the start of an operation. Each client runs one operation at a time.
func (c *calls) begin(client int, in any) call {
	return call{history: c, op: porcupine.Operation{ClientId: client, Input: in, Call: int64(c.clock.now())}}
}

// call is an operation in flight.
type call struct {
	history *calls
	op      porcupine.Operation
	done    bool
}

// end records the response. An operation with an unknown outcome may take effect at any later time.
func (c *call) end(out any, unknown bool) {
	if c.done {
		panic("history: an operation has two answers")
	}
	c.done = true
	c.op.Output, c.op.Return = out, int64(c.history.clock.now())
	if unknown {
		c.op.Return = math.MaxInt64
	}
	c.history.mu.Lock()
	defer c.history.mu.Unlock()
	c.history.ops = append(c.history.ops, c.op)
}
