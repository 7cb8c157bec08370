//go:build !linux

package supervise

import (
	"context"
	"errors"
	"time"
)

var errUnsupported = errors.New("apps with a command run only on Linux hosts")

// Start fails: it needs Linux.
func Start(Spec) (*Process, error) { return nil, errUnsupported }

// Adopt finds nothing, since nothing can have been started.
func Adopt(Identity) (*Process, bool) { return nil, false }

// AdoptStopping finds nothing, since nothing can have been started.
func AdoptStopping(Identity) *Process { return nil }

// KillStrays finds nothing, since nothing can have been started.
func KillStrays(context.Context, string) error { return nil }

// Stop fails: it needs Linux.
func (p *Process) Stop(context.Context, string, time.Duration) error { return errUnsupported }

// StopGracefully fails: it needs Linux.
func (p *Process) StopGracefully(context.Context, string, *Shutdown, func()) error {
	return errUnsupported
}

// MemoryAbove measures nothing: it needs Linux.
func (p *Process) MemoryAbove(int64) (used int64, above bool) { return 0, false }
