// Package invocation holds what all commands of one run of the command line share: the process
// environment, the global flags, the connection to the servers, input and output.
//
// A State belongs to one run and is not safe for concurrent changes. Only the command
// line imports it.
package invocation

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"time"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/contextfile"
	"nekoq/cmd/nekoq/internal/systemd"
	"nekoq/configs"
	"nekoq/internal/backup/recovery"
	"nekoq/services/errs"
)

// Env is a command's process environment, and the functions of package server that commands need. Tests replace both.
type Env struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Environ        []string
	Version        string
	// Terminal is true if Stdout is a terminal.
	Terminal bool
	// Service is the systemd unit that may have started the process. It may be nil.
	Service *systemd.Service
	// Serve runs a node until a signal or ctx stops it. reload reads the settings again from the sources of loaded.
	// If prepare is not nil, it gets the node's client port, and the node is ready only after it.
	Serve func(
		ctx context.Context, loaded *configs.Loaded, reload func() (*configs.Loaded, error), prepare func(context.Context, string) error,
	) error
	// ServeDemo is Serve for a node that also runs the demo's shop.
	ServeDemo func(ctx context.Context, loaded *configs.Loaded) error
	// Recovery processes backups without a running server. It writes its log to log.
	Recovery func(log io.Writer, progress func(done, total int64), warnf func(format string, args ...any)) *recovery.Tool
	// Inspect describes the data of a stopped node. Recover makes that node the first member of a new
	// cluster, and returns the store revision at which the cluster continues.
	Inspect func(cfg configs.Config, log io.Writer) (*recovery.Survivor, error)
	Recover func(ctx context.Context, cfg configs.Config, log io.Writer) (revision uint64, err error)
	// SkipEntry makes a stopped node skip an entry of its Raft log, if confirm agrees.
	SkipEntry func(cfg configs.Config, log io.Writer, index uint64, confirm func(*recovery.LogEntry) bool) (*recovery.LogEntry, error)
	// Connect creates the client for commands that need a server. It is client.New, except in tests.
	Connect func(client.Config) (*client.Client, error)
}

// State holds the environment, the global flags and the connection settings of one run of the CLI.
type State struct {
	Env
	Output  string
	Timeout time.Duration
	Offline bool // the command does not contact a server

	// SuppressPartialListWarning omits the warning about filtered lists, for a command that lists only to look up a name.
	SuppressPartialListWarning bool
	// OnDenied ends the command with this error, after a server has denied its background work.
	OnDenied func(err error)

	context string              // --context
	flags   contextfile.Context // the other connection flags
	given   contextfile.Context // flags, completed from the environment
	conn    Connection          // given, completed from a context
	connErr error               // the error from resolving conn

	restoreUser func() error // set by ActAs
}

// Getenv returns an environment variable, or fallback if it is unset or empty.
func (s *State) Getenv(name, fallback string) string {
	for i := len(s.Environ) - 1; i >= 0; i-- {
		if v, ok := strings.CutPrefix(s.Environ[i], name+"="); ok && v != "" {
			return v
		}
	}
	return fallback
}

// ProcessEnv returns the Env of this process. The caller sets Version and the server's functions.
func ProcessEnv() Env {
	return Env{
		Stdin:    os.Stdin,
		Stdout:   os.Stdout,
		Stderr:   os.Stderr,
		Environ:  os.Environ(),
		Terminal: isTerminal(os.Stdout),
		Connect:  client.New,
	}
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// HasErrorCode reports whether err has one of the error codes of the API.
func HasErrorCode(err error) bool {
	_, ok := errors.AsType[*errs.Error](err)
	return ok
}
