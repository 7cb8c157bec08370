//go:build !unix

package child

import (
	"context"
	"os/exec"
)

// runTree runs a command. On this platform, its cancellation kills only the command itself.
func runTree(limit context.Context, c *exec.Cmd) error { return runProcess(limit, c) }
