package auth

import "context"

type principalKey struct{}

// ContextKey is the context key of the *Principal. It is exported so that a listener with its own context
// type can supply the principal without an allocation.
var ContextKey any = principalKey{}

// NewContext returns a context that carries p from the listener to the service.
func NewContext(ctx context.Context, p Principal) context.Context {
	return &principalContext{ctx, p}
}

// principalContext does the job of context.WithValue in a single allocation, because every write creates
// such a context.
type principalContext struct {
	context.Context
	principal Principal
}

func (c *principalContext) Value(key any) any {
	if _, ok := key.(principalKey); ok {
		return &c.principal
	}
	return c.Context.Value(key)
}

// FromContext returns the principal of ctx. The default is the user "anonymous" on the listener "internal".
func FromContext(ctx context.Context) Principal {
	if p, ok := ctx.Value(ContextKey).(*Principal); ok {
		return *p
	}
	return Principal{Name: Anonymous, Door: "internal"}
}
