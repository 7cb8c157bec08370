// Package reload asks a server on this machine to reload its settings, and returns the outcome, which SIGHUP cannot.
//
// The server listens on an abstract Unix socket that is named after its process ID. It admits those who may send it
// the signal: its own user and root. Only cmd/nekoq imports this package.
package reload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

// Func reloads the settings, and returns the keys of the changed ones that need a restart.
type Func func() (restart []string, err error)

// ErrNotListening means that the process takes only SIGHUP.
var ErrNotListening = errors.New("the process does not listen for reloads")

const (
	maxOutcomeBytes = 1 << 20
	writeTimeout    = 5 * time.Second
	acceptPause     = 100 * time.Millisecond
)

// outcome is all that is sent. The connection itself is the request.
type outcome struct {
	Restart []string  `json:"restart,omitempty"`
	Code    errs.Code `json:"code,omitempty"`
	Error   string    `json:"error,omitempty"`
}

func address(pid int) *net.UnixAddr {
	return &net.UnixAddr{Net: "unix", Name: fmt.Sprintf("@nekoq/reload/%d", pid)}
}

// Listen calls reload for each Request, one at a time, until ctx ends.
func Listen(ctx context.Context, reload Func) error {
	if !hasAbstractSockets {
		return errors.ErrUnsupported
	}
	listener, err := net.ListenUnix("unix", address(os.Getpid()))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })

	go func() {
		for ctx.Err() == nil {
			conn, err := listener.AcceptUnix()
			if err != nil {
				sleep.For(ctx, acceptPause) // the process may be out of file descriptors
				continue
			}
			respond(conn, reload)
		}
	}()
	return nil
}

func respond(conn *net.UnixConn, reload Func) {
	defer conn.Close()

	var result outcome
	err := admit(conn)
	if err == nil {
		result.Restart, err = reload()
	}
	if err != nil {
		result.Code = errs.CodeOf(err)
		result.Error = errs.From(err).Message
	}

	// If the client is gone, the server's log still has the outcome.
	_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_ = json.NewEncoder(conn).Encode(result)
}

func admit(conn *net.UnixConn) error {
	_, uid, err := peerOf(conn)
	if err != nil {
		return err
	}
	if uid != 0 && uid != os.Geteuid() {
		return errs.New(errs.Forbidden, "only root and the server's user may reload its settings")
	}
	return nil
}

// Request has the server with a process ID reload its settings, and waits until it has or ctx ends.
func Request(ctx context.Context, pid int) (restart []string, err error) {
	if !hasAbstractSockets {
		return nil, ErrNotListening
	}
	conn, err := net.DialUnix("unix", nil, address(pid))
	if err != nil {
		return nil, ErrNotListening
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	// Any process can take an abstract name.
	if listening, _, err := peerOf(conn); err != nil || listening != pid {
		return nil, ErrNotListening
	}

	var result outcome
	if err := json.NewDecoder(io.LimitReader(conn, maxOutcomeBytes)).Decode(&result); err != nil {
		return nil, errs.New(errs.Unavailable, "process %d has not reported the outcome of the reload: %v; see its log", pid, err).Wrap(err)
	}
	if result.Error != "" {
		return nil, errs.New(result.Code, "%s", result.Error)
	}
	return result.Restart, nil
}
