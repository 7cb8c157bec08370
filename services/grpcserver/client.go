package grpcserver

import (
	"context"

	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/doors"
)

// AdmitClient records the authenticated caller of the request of ctx. Server.Clients and Server.Reconnect then
// identify the connection by that principal. It returns the error of doors.Identify, with which the request must be
// rejected. It does nothing with Options.Standard.
func AdmitClient(ctx context.Context, principal auth.Principal) error {
	if s, ok := ctx.Value(streamKey{}).(*stream); ok {
		return s.c.setClient(&principal)
	}
	return nil
}

func (c *conn) setClient(principal *auth.Principal) error {
	c.client.Store(principal)
	return doors.Identify(c.nc, principal)
}

// UntilDrain returns a context that is also cancelled, with cause, when the request's connection starts
// to drain. It is for streams that would otherwise never end. Options.Standard does not support it.
func UntilDrain(ctx context.Context, cause error) (context.Context, context.CancelFunc) {
	s, ok := ctx.Value(streamKey{}).(*stream)
	if !ok {
		return context.WithCancel(ctx)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		if wake.Wait(ctx, s.c.goingAway) {
			cancel(cause)
		}
	}()
	return ctx, func() { cancel(nil) }
}
