//go:build !linux

package sandbox

import "os"

func executable() (string, error) { return os.Executable() }

// setKernelLimit leaves the limit to the watchdog: macOS does not apply resource limits to the heap.
func setKernelLimit(int64) error { return nil }
