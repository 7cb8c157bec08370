package operation

import (
	"context"

	"nekoq/services/auth"
)

// Begin is told of a long operation that is allowed and about to run. Its error is the answer
// in place of the operation's. needs is what the request was allowed.
type Begin func(o *Operation, needs []auth.Demand) error

type beginKey struct{}

// WithBegin gives a context in which the gate tells begin of long operations: a door learns
// by it that its caller need not wait any more.
func WithBegin(ctx context.Context, begin Begin) context.Context {
	return context.WithValue(ctx, beginKey{}, begin)
}
