package operation

import (
	"context"

	"nekoq/services/auth"
)

// Begin is a hook that is called after a long operation was authorized and before it runs. needs lists
// the permissions that were checked. If the hook returns an error, the operation does not run and the
// caller gets that error.
type Begin func(op *Operation, needs []auth.Demand) error

type beginKey struct{}

// WithBegin returns a context in which the gate calls begin before each long operation. A listener uses
// it to respond early and let the operation continue in the background.
func WithBegin(ctx context.Context, begin Begin) context.Context {
	return context.WithValue(ctx, beginKey{}, begin)
}
