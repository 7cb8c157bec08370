package memory

import (
	"math"
	"runtime"
	"runtime/debug"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// The sources of a limit.
const (
	SourceMachine      = "machine"
	SourceCgroup       = "cgroup"
	SourceData         = "RLIMIT_DATA"
	SourceAddressSpace = "RLIMIT_AS"
	SourceGo           = "GOMEMLIMIT"
)

// Limit is how much memory the process may use. The zero value means unlimited.
type Limit struct {
	Bytes  int64
	Source string
	// MapBytes is the address space that is left for mapped files; 0 is unlimited.
	MapBytes int64
}

// Detect returns the smallest limit that applied to the process at the first call.
func Detect() Limit { return detected() }

var detected = sync.OnceValue(func() Limit {
	var l Limit
	if n, err := memlimit.FromSystem(); err == nil {
		l.lowerTo(n, SourceMachine)
	}
	if n, err := memlimit.FromCgroup(); err == nil {
		l.lowerTo(n, SourceCgroup)
	}
	l.applyRlimits()
	l.lowerTo(uint64(debug.SetMemoryLimit(-1)), SourceGo)
	return l
})

// lowerTo sets the limit to n if that is the smallest so far. It ignores the values that mean unlimited.
func (l *Limit) lowerTo(n uint64, source string) {
	if n > 0 && n < math.MaxInt64 && (l.Bytes == 0 || int64(n) < l.Bytes) {
		l.Bytes, l.Source = int64(n), source
	}
}

// Usable returns the bytes that are left for the heap. RLIMIT_DATA counts what is mapped rather than what
// is touched, so it includes the whole stack of each thread and the static data of the program.
func (l Limit) Usable() int64 {
	if l.Source != SourceData {
		return l.Bytes
	}
	const stackBytes, staticBytes, blockedThreads = 8 << 20, 32 << 20, 14
	overhead := int64(runtime.GOMAXPROCS(0)+blockedThreads)*stackBytes + staticBytes
	return max(l.Bytes-overhead, l.Bytes/2)
}

// SoftLimit returns the value for the soft memory limit of the Go runtime, or 0 to leave that alone.
// A resource limit needs more headroom than a cgroup, because it also counts the gaps in the heap.
func (l Limit) SoftLimit() int64 {
	switch l.Source {
	case SourceCgroup:
		return l.Usable() / 4 * 3
	case SourceData, SourceAddressSpace:
		return l.Usable() / 2
	}
	return 0
}
