package client

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime/debug"
	"syscall"
	"time"

	"go.opentelemetry.io/otel/trace"

	"nekoq/internal/sleep"
)

// This file has what consumers and job workers share.

// defaultGrace is how long handlers may continue after a shutdown has begun.
const defaultGrace = 10 * time.Second

// handlerStopTime is how long a handler may overrun its time before it is abandoned. Without that wait, even a
// handler that obeys its cancellation could overlap with the next one.
const handlerStopTime = time.Second

// signalDelay is how much earlier than this process a child may react to the signal that stops them both.
const signalDelay = time.Second

var (
	errHandlerExited = errors.New("the handler called runtime.Goexit")
	errAbandoned     = errors.New("the handler ignored its cancellation, and was abandoned")
)

// panicError is the result of a handler that has panicked.
type panicError struct {
	message string
	stack   string // see panicStack
}

func (e *panicError) Error() string { return e.message }

// handlerBase returns the context from which those of the handlers derive. It has the values of ctx but not its
// span, which would put all untraced messages and runs into one endless trace.
func handlerBase(ctx context.Context) context.Context {
	return trace.ContextWithSpanContext(context.WithoutCancel(ctx), trace.SpanContext{})
}

// runHandler calls an application's handler, and then finish with its result. A panic and runtime.Goexit count as
// errors. After Goexit, runHandler does not return.
func (c *Client) runHandler(handler func() error, finish func(error)) {
	err := errHandlerExited
	defer func() {
		if value := recover(); value != nil {
			err = &panicError{message: fmt.Sprintf("the handler panicked: %v", value), stack: panicStack()}
			c.cfg.faultLogger().Error("a handler panicked", "panic", value, "stack", string(debug.Stack()))
		}
		finish(err)
	}()

	if err = handler(); err != nil {
		_ = err.Error() // a nil pointer in an error must panic here, and not in finish
	}
}

// runOrAbandon runs a handler in a goroutine of its own, and returns its result. If the handler is still running
// stopTime after stop was closed, it returns errAbandoned, and the result is discarded.
func (c *Client) runOrAbandon(stop <-chan struct{}, stopTime time.Duration, handler func() error) error {
	var result error
	returned := make(chan struct{})
	go c.runHandler(handler, func(err error) {
		result = err
		close(returned)
	})

	select {
	case <-returned:
	case <-stop:
		if sleep.Unless(returned, stopTime) {
			return errAbandoned
		}
	}
	return result
}

// isShutdownError reports whether a handler's error comes from the end of application, the context of Subscribe or
// Work. A handler that uses that context besides its own is interrupted before the grace period has ended.
//
// So is one with a child process, because systemd signals all processes of a service. In that case, isShutdownError
// waits up to signalDelay for the shutdown to begin.
func isShutdownError(application context.Context, err error) bool {
	if isStoppedChild(err) {
		return !sleep.For(application, signalDelay)
	}
	if application.Err() == nil {
		return false
	}
	return errors.Is(err, context.Canceled) || errors.Is(err, application.Err()) || errors.Is(err, context.Cause(application))
}

// isStoppedChild reports whether err says that SIGTERM or SIGINT has ended a child process.
func isStoppedChild(err error) bool {
	child, ok := errors.AsType[*exec.ExitError](err)
	if !ok || child.ProcessState == nil {
		return false
	}

	signal := syscall.Signal(child.ExitCode() - 128) // as a shell or a JVM reports it
	if status, ok := child.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		signal = status.Signal()
	}
	return signal == syscall.SIGTERM || signal == syscall.SIGINT
}

// stallSince returns how late a timer is that was due at the given time, or 0 if that is within the usual. A late
// timer shows that this process has not been running, and so that neither the network nor the server is at fault.
func stallSince(due time.Time) time.Duration {
	const usualLateness = 100 * time.Millisecond

	if lateness := time.Since(due); lateness > usualLateness {
		return lateness.Round(time.Millisecond)
	}
	return 0
}

// describeStall names the likely cause of a result of stallSince.
func describeStall(stall time.Duration) string {
	return fmt.Sprintf("this process was suspended or had no processor time for at least %v", stall)
}
