package connect

import (
	"context"
	"time"

	"nekoq/services/errs"
)

// errLeaseEnding is the cause with which the contexts of tasks end when their runtime's lease does.
var errLeaseEnding = errs.New(errs.LeaseNotFound, "the runtime could not renew its lease").Wrap(context.Canceled)

// runtimeLease ends the tasks before the cluster may give them to another runtime, whatever the polling goroutine
// is waiting for. Only that goroutine calls its methods. The zero value is no lease.
type runtimeLease struct {
	ctx   context.Context
	end   context.CancelCauseFunc
	timer *time.Timer
}

func (l *runtimeLease) isHeld() bool { return l.timer != nil }

// context returns the parent of the tasks' contexts.
func (l *runtimeLease) context() context.Context {
	if !l.isHeld() {
		return context.Background()
	}
	return l.ctx
}

// ending returns a channel that is closed when the time is up. It is nil without a lease.
func (l *runtimeLease) ending() <-chan struct{} { return l.context().Done() }

// extend makes the lease last for left from now, and reports whether that was in time.
func (l *runtimeLease) extend(left time.Duration) bool {
	if left <= 0 || (l.isHeld() && !l.timer.Stop()) {
		return false
	}
	if !l.isHeld() {
		l.ctx, l.end = context.WithCancelCause(context.Background())
	}

	end := l.end
	l.timer = time.AfterFunc(left, func() { end(errLeaseEnding) })
	return true
}

// drop ends the lease now.
func (l *runtimeLease) drop() {
	if l.isHeld() {
		l.timer.Stop()
		l.end(errLeaseEnding)
	}
	*l = runtimeLease{}
}
