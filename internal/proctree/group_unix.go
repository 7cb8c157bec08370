//go:build unix

package proctree

import (
	"context"
	"os/exec"
	"syscall"
	"time"

	"nekoq/internal/sleep"
)

func setSession(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Setsid = true
}

// stopGroup ends a process group, which is all that can be found without the /proc of Linux.
func stopGroup(ctx context.Context, leader int, signal syscall.Signal, grace time.Duration) {
	for deadline := time.Now().Add(grace); time.Now().Before(deadline); signal = 0 {
		if syscall.Kill(-leader, signal) != nil || !sleep.For(ctx, 20*time.Millisecond) {
			return
		}
	}
	_ = syscall.Kill(-leader, syscall.SIGKILL)
}
