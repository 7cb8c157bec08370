// Package slow marks the tests that `make test` leaves to `make test-slow`. Test code only.
package slow

import "testing"

// Test skips t under -short. The reason says what it needs: another program, or much time.
func Test(t testing.TB, reason string) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped by -short: " + reason)
	}
}
