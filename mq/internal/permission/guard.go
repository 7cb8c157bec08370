// Package permission says which permissions the methods of AMQP need, for the AMQP listener and for the
// callers that act without a connection. MQTT shares some of it. All names are stored names.
package permission

import (
	"context"

	"nekoq/services/auth"
)

// maxAttempts limits how often a command is tried while users or roles keep changing.
const maxAttempts = 50

// Guarded calls do, which authorizes a command and submits it with its context. The command is applied only if
// users and roles have not changed since; otherwise do is called again.
func Guarded(ctx context.Context, rules auth.Authorizer, do func(context.Context) error) error {
	policy, changes := rules.(auth.Policy)
	if !changes {
		return do(ctx)
	}

	for attempt := 1; ; attempt++ {
		caller := auth.FromContext(ctx)
		caller.Guard = policy.Guard()
		err := do(auth.NewContext(ctx, caller))
		if err == nil || attempt == maxAttempts || !policy.Outdated(err) {
			return err
		}
	}
}

// Follow calls revoked in a new goroutine when the caller's login ends or loses one of the permissions, until stop is called.
func Follow(ctx context.Context, policy auth.Policy, demands []auth.Demand, revoked func(denial error)) (stop func()) {
	ctx, unfollow := policy.Follow(ctx, demands)
	detach := context.AfterFunc(ctx, func() { revoked(context.Cause(ctx)) })
	return func() {
		detach()
		unfollow()
	}
}
