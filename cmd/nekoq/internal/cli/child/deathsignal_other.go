//go:build !linux

package child

import "os/exec"

// killWithParent does nothing outside Linux: if nekoq is killed, the command keeps running.
func killWithParent(*exec.Cmd) {}
