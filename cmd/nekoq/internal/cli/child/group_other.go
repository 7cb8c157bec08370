//go:build !unix

package child

import "os/exec"

// runTree runs a command. On this platform, its cancellation kills only the command itself.
func runTree(c *exec.Cmd) error { return c.Run() }
