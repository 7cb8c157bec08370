package management

import (
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"sync"
	"syscall"
)

// usage is how much a node has of a limited resource. It is zero if that is unknown.
type usage struct{ Used, Limit int64 }

// resources are the limits that monitoring compares a node with, besides its memory and disk.
type resources struct{ Files, Sockets, Threads usage }

// addTo adds the known figures to a node. Threads stand for Erlang's processes: both end the node at their limit.
func (r resources) addTo(node object) {
	for prefix, u := range map[string]usage{"fd": r.Files, "sockets": r.Sockets, "proc": r.Threads} {
		if u.Limit > 0 {
			node[prefix+"_used"] = u.Used
			node[prefix+"_total"] = u.Limit
		}
	}
}

func (n Node) resources() resources {
	out := resources{Threads: threadUsage()}

	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return out
	}
	files, sockets, err := countDescriptors()
	if err != nil {
		return out
	}

	out.Files = usage{files, int64(min(limit.Cur, math.MaxInt64))}
	out.Sockets = usage{sockets, n.Sockets().Limit.Max} // what the listeners count as used includes reservations
	return out
}

// countDescriptors returns the number of the process's open files, and of the sockets among them.
func countDescriptors() (files, sockets int64, _ error) {
	dir, err := os.Open("/dev/fd")
	if err != nil {
		return 0, 0, err
	}
	defer dir.Close()

	names, err := dir.Readdirnames(0)
	for _, name := range names {
		var info syscall.Stat_t
		descriptor, _ := strconv.Atoi(name)
		if syscall.Fstat(descriptor, &info) == nil && info.Mode&syscall.S_IFMT == syscall.S_IFSOCK {
			sockets++
		}
	}
	return int64(len(names)), sockets, err
}

// maxThreads is the limit of the Go runtime, which only its setter reveals.
var maxThreads = sync.OnceValue(func() int {
	limit := debug.SetMaxThreads(math.MaxInt32)
	debug.SetMaxThreads(limit)
	return limit
})

func threadUsage() usage {
	samples := []metrics.Sample{{Name: "/sched/threads/total:threads"}}
	metrics.Read(samples)
	return usage{int64(samples[0].Value.Uint64()), int64(maxThreads())}
}
