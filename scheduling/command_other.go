//go:build !unix

package scheduling

import "os/exec"

// killGroupOnCancel does nothing on this platform, so a program's children outlive it.
func killGroupOnCancel(*exec.Cmd) {}
