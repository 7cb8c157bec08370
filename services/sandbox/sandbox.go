// Package sandbox runs functions whose cost a user controls in worker processes with limits on memory and
// CPU time. It contains the use of resources, and is no barrier against native code.
//
// A worker is the program's own executable, which Register takes over during package initialization, so
// programs that embed NekoQ need no setup. All functions of a process share one pool of workers.
//
// Everything is safe for concurrent use, also from several testing/synctest bubbles.
package sandbox

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"nekoq/services/errs"
)

// Handler computes a response in a worker, one call at a time. It may cache, but must have no other side
// effects, since a call can be repeated. It must limit the size of its response.
type Handler func(request []byte) (response []byte, err error)

// Func is a function that runs in workers.
type Func struct {
	name    string
	cpuTime time.Duration
}

// Register declares a function with a unique name and the CPU time of one call. It must be the initializer
// of a package-level variable. In a worker of that function it never returns, so the handler cannot rely
// on init functions of its own package.
func Register(name string, cpuTime time.Duration, handler Handler) *Func {
	if os.Getenv(funcVariable) == name {
		serve(handler, cpuTime)
	}
	return &Func{name: name, cpuTime: cpuTime}
}

// Failure is an error that the request has caused: the handler returned it, crashed or exceeded a limit.
type Failure struct {
	// Reason is the handler's error or, with Aborted, a predicate such as "ran for more than 1s".
	Reason string
	// Aborted means that the handler did not return.
	Aborted bool
}

func (f *Failure) Error() string {
	if f.Aborted {
		return "the program " + f.Reason
	}
	return f.Reason
}

// Call waits for a worker and runs the function. Only a *Failure says anything about the request. Any
// other error is ctx.Err() or has the code unavailable.
func (f *Func) Call(ctx context.Context, request []byte) ([]byte, error) {
	return f.call(ctx, ctx, request)
}

// ErrBusy means that no worker became free in time.
var ErrBusy = errors.New("all workers are busy")

// TryCall is like Call, but returns ErrBusy after waiting maxWait for a worker. The time that the function
// runs does not count, so its result does not depend on the machine's load.
func (f *Func) TryCall(ctx context.Context, maxWait time.Duration, request []byte) ([]byte, error) {
	waitCtx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	return f.call(ctx, waitCtx, request)
}

func (f *Func) call(ctx, waitCtx context.Context, request []byte) ([]byte, error) {
	p := sharedPool()
	leave, err := p.gate.Enter(waitCtx)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), ErrBusy)
	}
	defer leave()

	response, err := p.call(ctx, f, request)
	if _, failed := errors.AsType[*Failure](err); err == nil || failed {
		return response, err
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return nil, errs.New(errs.Unavailable,
		"cannot run a worker process for %s: %v; retry, and check that this process may start its own executable and has memory left", f.name, err)
}
