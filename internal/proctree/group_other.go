//go:build !unix

package proctree

import (
	"context"
	"os"
	"os/exec"
	"syscall"
	"time"
)

func setSession(*exec.Cmd) {}

// stopGroup kills the leader, because this system has neither process groups nor signals.
func stopGroup(_ context.Context, leader int, _ syscall.Signal, _ time.Duration) {
	if process, err := os.FindProcess(leader); err == nil {
		_, _ = process.Kill(), process.Release()
	}
}
