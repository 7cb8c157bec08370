//go:build !linux

package state

// readAhead is implemented only on Linux.
func readAhead(*handle) {}
