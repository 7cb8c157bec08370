package command

import (
	"context"
	"sync/atomic"
)

// Once remembers the command by which a request has changed the state, so that replica.Submit can
// reject a second one. The methods of a nil Once impose no limit.
type Once struct{ used atomic.Uint32 }

// Use records that a command of the given kind has taken effect.
func (o *Once) Use(k Kind) {
	if o != nil {
		o.used.Store(uint32(k))
	}
}

// UsedBy returns the kind of the command that has taken effect, or 0 if none has.
func (o *Once) UsedBy() Kind {
	if o == nil {
		return 0
	}
	return Kind(o.used.Load())
}

// WithOnce limits a request to one command that changes the state. NewContext lifts the limit,
// because the limit belongs to the request ID.
func WithOnce(ctx context.Context) context.Context { return &onceContext{Context: ctx} }

// OnceFrom returns the limit of the request, or nil if it has none.
func OnceFrom(ctx context.Context) *Once {
	o, _ := ctx.Value(onceKey{}).(*Once)
	return o
}

type onceKey struct{}

// onceContext is context.WithValue in one allocation.
type onceContext struct {
	context.Context
	once Once
}

func (c *onceContext) Value(key any) any {
	if _, ours := key.(onceKey); ours {
		return &c.once
	}
	return c.Context.Value(key)
}
