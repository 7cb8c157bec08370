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

// EndedBySignal reports whether err, a result of Run, has the exit code of a signal that stops a service.
func EndedBySignal(err error) bool {
	status, _ := errors.AsType[exit.Status](err)
	return slices.Contains([]syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGKILL}, syscall.Signal(status-128))
}

// IsStopping reports whether this process is being stopped, after a command has failed with err. systemd signals all
// processes of a service, and the command may end before shutdown does, so IsStopping waits for that. The wait is
// short for an ordinary exit code, which nearly always is the command's own failure.
func IsStopping(shutdown context.Context, err error) bool {
	signalDelay := 100 * time.Millisecond
	if EndedBySignal(err) {
		signalDelay = time.Second
	}
	return !sleep.For(shutdown, signalDelay)
}
