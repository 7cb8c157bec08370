package embedded

import (
	"context"
	"errors"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/services/errs"
)

// ErrNotStarted is the error of a request that arrives while no server runs.
var ErrNotStarted = errs.New(errs.Unavailable, "the NATS listener of this node is waiting for the other nodes; try again")

// StreamError converts a JetStream error into an error with a NekoQ code.
func StreamError(err error) error {
	if err == nil {
		return nil
	}
	if IsOutOfSpace(err) {
		return errs.New(errs.StorageFull,
			"JetStream has reached mq.nats.stream_bytes or the disk reserve (cluster.disk_reserve_bytes); purge what takes the most space (`nekoq cluster disk`), or free some disk space").Wrap(err)
	}
	if e, ok := errors.AsType[*jetstream.APIError](err); ok && e.Code < 500 {
		return ErrRejected(e)
	}
	if errors.Is(err, context.Canceled) {
		return err
	}
	return errs.New(errs.Unavailable, "JetStream is unavailable: %v; try again", err).Wrap(err)
}

// ErrRejected returns the error for a request that JetStream has rejected.
func ErrRejected(e *jetstream.APIError) error {
	return errs.New(errs.FailedPrecond, "JetStream rejected the request: %s", e.Description).Wrap(e)
}

// IsOutOfSpace reports whether one of the two limits has rejected a request.
func IsOutOfSpace(err error) bool {
	e, ok := errors.AsType[*jetstream.APIError](err)
	if !ok {
		return false
	}
	code := server.ErrorIdentifier(e.ErrorCode)
	return code == server.JSInsufficientResourcesErr || code == server.JSAccountResourcesExceededErr
}
