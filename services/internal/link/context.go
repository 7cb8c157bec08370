package link

import (
	"sync"
	"time"
)

// Context implements the deadline and cancellation of a request's context.Context; the embedding type
// adds Value. It has no timer, because the connection's Sweeper enforces the deadline. It must not be
// reused, since a handler may retain its context.
type Context struct {
	// DeadlineAt is the deadline as a Nano reading, or 0 for none. It must be set before the context is used.
	DeadlineAt int64

	mu    sync.Mutex
	done  chan struct{} // created on first use
	err   error         // context.Canceled or DeadlineExceeded; set once
	cause error         // passed to Cancel; may be nil
	after []*afterFunc
}

type afterFunc struct{ f func() }

// Deadline implements context.Context.
func (c *Context) Deadline() (time.Time, bool) {
	if c.DeadlineAt == 0 {
		return time.Time{}, false
	}
	return Epoch.Add(time.Duration(c.DeadlineAt)), true
}

// Done implements context.Context.
func (c *Context) Done() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done == nil {
		c.done = make(chan struct{})
		if c.err != nil {
			close(c.done)
		}
	}
	return c.done
}

// Err implements context.Context.
func (c *Context) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// AfterFunc runs f when the context ends. Package context uses this method of a custom parent, so that a
// derived context needs no goroutine to watch it.
func (c *Context) AfterFunc(f func()) (stop func() bool) {
	a := &afterFunc{f: f}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		go f()
		return func() bool { return false }
	}
	c.after = append(c.after, a)
	return func() bool { return c.removeAfter(a) }
}

func (c *Context) removeAfter(a *afterFunc) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, x := range c.after {
		if x == a {
			last := len(c.after) - 1
			c.after[i], c.after[last] = c.after[last], nil
			c.after = c.after[:last]
			return true
		}
	}
	return false
}

// Cancel cancels the context with err, and records cause. Only the first call has an effect.
func (c *Context) Cancel(err, cause error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err, c.cause = err, cause
	if c.done != nil {
		close(c.done)
	}
	after := c.after
	c.after = nil
	c.mu.Unlock()
	for _, a := range after {
		go a.f()
	}
}

// Cause returns the cause that was passed to Cancel.
func (c *Context) Cause() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cause
}
