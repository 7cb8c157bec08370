// Package systemd lets the long-running commands report to systemd, and describes the service of the Debian package.
//
// Only cmd/nekoq imports it. Without systemd, it reports nothing and finds no service.
package systemd

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"nekoq/services/errs"
)

const (
	// notifyVariable names the socket of sd_notify(3).
	notifyVariable = "NOTIFY_SOCKET"
	// exitCodeVariable replaces the exit code for invalid settings. That is 2, with which Go also exits after a
	// panic, so a unit could not restart the one without the other.
	exitCodeVariable = "NEKOQ_INVALID_EXIT_CODE"

	maxExitCode = 125 // shells reserve the higher ones
	sendTimeout = 5 * time.Second

	extendInterval = 2 * time.Second
	extension      = time.Minute
)

// Service is this process as a unit sees it. Its methods are safe for concurrent use, and do nothing on nil.
type Service struct {
	socket          string
	invalidExitCode int
	log             io.Writer
	ready           atomic.Bool
}

// FromEnvironment returns the service that the variables of this process describe. It reports failures to log.
func FromEnvironment(log io.Writer) (*Service, error) {
	s := &Service{socket: os.Getenv(notifyVariable), log: log}
	text := os.Getenv(exitCodeVariable)
	if text == "" {
		return s, nil
	}

	code, err := strconv.Atoi(text)
	if err != nil || code < 1 || code > maxExitCode {
		return nil, errs.Invalid(exitCodeVariable, text, fmt.Sprintf("an exit code from 1 to %d, such as 78", maxExitCode))
	}
	s.invalidExitCode = code
	return s, nil
}

// HideFromChildren keeps the programs that this process starts from speaking for the unit.
func (s *Service) HideFromChildren() {
	if s == nil {
		return
	}
	_ = os.Unsetenv(notifyVariable) // it never fails on Unix
	_ = os.Unsetenv(exitCodeVariable)
}

// Ready ends the start of the unit, so that `systemctl start` returns.
func (s *Service) Ready() {
	if s == nil {
		return
	}
	s.ready.Store(true)
	if err := s.send("READY=1"); err != nil {
		fmt.Fprintf(s.log, "nekoq: cannot report the start to %s: %v\n", notifyVariable, err)
	}
}

// ExtendTimeout keeps the start or the stop of the unit from timing out, until ctx ends. The work that it
// waits for needs a deadline of its own.
func (s *Service) ExtendTimeout(ctx context.Context) {
	if s == nil || s.socket == "" {
		return
	}
	ticker := time.NewTicker(extendInterval)
	defer ticker.Stop()

	for {
		_ = s.send(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", extension.Microseconds())) // the next one may arrive
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// InvalidExitCode returns the exit code that the unit wants for invalid settings, or else usual. It is always usual
// after Ready: the settings have worked, so the unit should try them again.
func (s *Service) InvalidExitCode(usual int) int {
	if s == nil || s.invalidExitCode == 0 || s.ready.Load() {
		return usual
	}
	return s.invalidExitCode
}

func (s *Service) send(message string) error {
	if s.socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", s.socket)
	if err != nil {
		return err
	}
	defer conn.Close()

	if err := conn.SetWriteDeadline(time.Now().Add(sendTimeout)); err != nil {
		return err
	}
	_, err = io.WriteString(conn, message)
	return err
}
