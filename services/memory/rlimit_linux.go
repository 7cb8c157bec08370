package memory

import (
	"fmt"
	"math"
	"os"
	"syscall"
)

func (l *Limit) applyRlimits() {
	var r syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_DATA, &r) == nil {
		l.lowerTo(r.Cur, SourceData)
	}

	// The runtime has reserved much address space already. The heap, the state file and the threads
	// share the rest.
	if syscall.Getrlimit(syscall.RLIMIT_AS, &r) == nil && r.Cur < math.MaxInt64 {
		left := max(int64(r.Cur)-reservedAddressSpace(), 4)
		l.lowerTo(uint64(left/2), SourceAddressSpace)
		l.MapBytes = left / 4
	}
}

// reservedAddressSpace returns the virtual size of the process, 0 if it is unknown.
func reservedAddressSpace() int64 {
	var pages int64
	if b, err := os.ReadFile("/proc/self/statm"); err == nil {
		_, _ = fmt.Sscan(string(b), &pages)
	}
	return pages * int64(os.Getpagesize())
}
