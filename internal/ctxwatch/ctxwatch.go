// Package ctxwatch tells whether a function can have noticed that its context was canceled.
//
// A function that returns no error after a cancellation may have finished its work, or may have stopped early. Only
// if it has never looked at the cancellation is it certain to have finished.
package ctxwatch

import (
	"context"
	"sync/atomic"
)

// Context records whether its user, or a context that was derived from it, can learn of its end.
type Context struct {
	context.Context
	consulted atomic.Bool
}

// Watch makes c behave like ctx, and returns c. It may be called once. Unlike a constructor, it allocates nothing.
func (c *Context) Watch(ctx context.Context) *Context {
	c.Context = ctx
	return c
}

// Done implements context.Context. Nobody can tell whether the caller receives from the channel, so that is assumed.
func (c *Context) Done() <-chan struct{} {
	c.consulted.Store(true)
	return c.Context.Done()
}

// Err implements context.Context.
func (c *Context) Err() error {
	err := c.Context.Err()
	if err != nil {
		c.consulted.Store(true)
	}
	return err
}

// MayHaveNoticed reports whether the context has ended, and its user can know that.
func (c *Context) MayHaveNoticed() bool { return c.Context.Err() != nil && c.consulted.Load() }

// Unwatched returns the context that was passed to Watch, or ctx if it is no *Context. It is for a function that always
// returns an error if a cancellation has affected its work.
func Unwatched(ctx context.Context) context.Context {
	if watched, ok := ctx.(*Context); ok {
		return watched.Context
	}
	return ctx
}
