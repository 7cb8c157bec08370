// Package harness runs a LocalSwitch or a cluster from the built binary, for the length of a test.
package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// Patience is the timeout of every wait. Only a failing test reaches it.
const Patience = wait.Timeout

// Binary builds nekoq into dir and returns its path. If TEST_NEKOQ_BIN is set, it returns that path instead.
func Binary(dir string) (string, error) {
	if bin := os.Getenv("TEST_NEKOQ_BIN"); bin != "" {
		return bin, nil
	}
	bin := filepath.Join(dir, "nekoq")
	return bin, process.BuildNekoq(context.Background(), ".", bin)
}

// Main is the body of a TestMain. It stores the path from Binary in bin, and runs the tests.
func Main(m *testing.M, bin *string) {
	dir, err := os.MkdirTemp("", "nekoq-test-")
	if err == nil {
		*bin, err = Binary(dir)
	}
	if err == nil {
		m.Run()
	}

	_ = os.RemoveAll(dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
