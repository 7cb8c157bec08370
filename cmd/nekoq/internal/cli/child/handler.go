package child

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/tracecontext"
)

// This file has what the commands of "mq sub" and "job work" share.

// CheckProgram fails if a command's program does not exist. A typo would otherwise fail every message or run.
func CheckProgram(program string) error {
	if _, err := exec.LookPath(program); err != nil {
		return errs.New(errs.InvalidArgument, "cannot run %s: %v", program, err).Wrap(err)
	}
	return nil
}

// HandlerEnviron returns a copy of environ with the trace of a handler's context. An inherited trace is removed,
// because it would collect all the messages or runs that have none, and its TRACESTATE would join the others.
func HandlerEnviron(ctx context.Context, environ []string) []string {
	untraced := slices.DeleteFunc(append([]string{}, environ...), func(variable string) bool {
		return strings.HasPrefix(variable, "TRACEPARENT=") || strings.HasPrefix(variable, "TRACESTATE=")
	})
	return append(untraced, tracecontext.Parse(client.Traceparent(ctx)).Environ()...)
}

// ErrInterrupted is the error of a handler whose command was stopped by a shutdown. The SDK reports its message or run
// as lost, and not as failed.
var ErrInterrupted = fmt.Errorf("interrupted by a shutdown: %w", context.Canceled)

// stopSignals are the signals with which a service is stopped.
var stopSignals = []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGKILL}

// WasStoppedWithParent reports whether err, a result of Run, comes from the signal that also stops this process.
// systemd signals all processes of a service, and the command may end before shutdown does, so it waits for that.
//
// Any other exit code is the command's own failure, also during a shutdown.
func WasStoppedWithParent(shutdown context.Context, err error) bool {
	const signalDelay = time.Second

	status, _ := errors.AsType[exit.Status](err)
	if !slices.Contains(stopSignals, syscall.Signal(status-128)) {
		return false
	}
	return !sleep.For(shutdown, signalDelay)
}
