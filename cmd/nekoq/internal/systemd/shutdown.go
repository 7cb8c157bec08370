package systemd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

const (
	// runtimeDir exists if systemd has booted the machine, according to sd_booted(3).
	runtimeDir   = "/run/systemd/system"
	queryTimeout = 10 * time.Second
)

// IsShuttingDown reports whether systemd is shutting the machine down. A service gets the same signal then as
// for its own restart. Users other than root need D-Bus to ask.
func IsShuttingDown() (bool, error) {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()

	var complaint strings.Builder
	cmd := exec.CommandContext(ctx, "systemctl", "is-system-running")
	cmd.Stderr = &complaint
	cmd.WaitDelay = time.Second
	out, err := cmd.Output() // it fails for every state but "running"

	state := strings.TrimSpace(string(out))
	hasAnswered := state != "" && state != "unknown"
	if hasAnswered || !exists(runtimeDir) {
		return state == "stopping", nil
	}
	return false, fmt.Errorf("systemctl is-system-running: %w: %s", err, strings.TrimSpace(complaint.String()))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
