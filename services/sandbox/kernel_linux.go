package sandbox

import (
	"fmt"
	"os"
	"syscall"
)

// executable names the running binary, even after its file was replaced or deleted.
func executable() (string, error) { return "/proc/self/exe", nil }

// setKernelLimit stops allocations that are too fast for the watchdog. It limits the address space, because
// the Go runtime then reports that it is out of memory. Under RLIMIT_DATA it often ends with a segmentation fault.
func setKernelLimit(maxBytes int64) error {
	// If the cgroup runs out of memory, the kernel should kill a worker. Some containers forbid the write.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)

	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return err
	}
	var pages int64
	if _, err := fmt.Sscan(string(statm), &pages); err != nil {
		return err
	}

	// Go reserves its heap in arenas of 64 MiB, and threads need stacks.
	const slackBytes = 96 << 20
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_AS, &limit); err != nil {
		return err
	}
	limit.Cur = min(limit.Cur, uint64(pages*int64(os.Getpagesize())+maxBytes+slackBytes))
	return syscall.Setrlimit(syscall.RLIMIT_AS, &limit)
}
