package main

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"nekoq/services/testkit/process"
)

// uncounted is the number of syncs on a machine that does not let this program count them.
const uncounted = -1

// syncTracepoints returns the IDs of the kernel's tracepoints for fsync and fdatasync. Many containers and
// virtual machines do not mount tracefs, so it reads them from a mount that is attached to no directory.
var syncTracepoints = sync.OnceValues(func() (ids []uint64, err error) {
	config, err := unix.Fsopen("tracefs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("open tracefs: %w", err)
	}
	defer unix.Close(config)
	if err := unix.FsconfigCreate(config); err != nil {
		return nil, fmt.Errorf("open tracefs: %w", err)
	}
	mount, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return nil, fmt.Errorf("mount tracefs: %w", err)
	}
	defer unix.Close(mount)

	events := os.DirFS(fmt.Sprintf("/proc/self/fd/%d/events/syscalls", mount))
	for _, name := range []string{"sys_enter_fsync", "sys_enter_fdatasync"} {
		text, err := fs.ReadFile(events, name+"/id")
		if err != nil {
			return nil, err
		}
		id, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
})

// countSyncs counts the fsync and fdatasync calls of the processes until stop is called. The kernel does the
// counting, so the processes are not interrupted as they would be by strace.
func countSyncs(procs []*process.Process) (stop func() int) {
	counters, err := openSyncCounters(procs)
	return func() (sum int) {
		for _, counter := range counters {
			var value [8]byte
			if _, readErr := unix.Read(counter, value[:]); readErr != nil {
				err = readErr
			}
			sum += int(binary.NativeEndian.Uint64(value[:]))
		}

		// Closing the last counter of a tracepoint is slow, so all are read first.
		for _, counter := range counters {
			_ = unix.Close(counter)
		}
		if err != nil {
			return uncounted
		}
		return sum
	}
}

// openSyncCounters returns a descriptor for each thread and tracepoint. It also counts for the threads that
// its thread starts later. After an error, it returns those that are open.
func openSyncCounters(procs []*process.Process) (counters []int, err error) {
	tracepoints, err := syncTracepoints()
	if err != nil {
		return nil, err
	}

	for _, p := range procs {
		threads, err := p.Threads()
		if err != nil {
			return counters, err
		}
		for _, thread := range threads {
			for _, id := range tracepoints {
				attr := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: id, Bits: unix.PerfBitInherit}
				attr.Size = uint32(unsafe.Sizeof(attr))
				counter, err := unix.PerfEventOpen(&attr, thread, -1 /* any CPU */, -1 /* no group */, unix.PERF_FLAG_FD_CLOEXEC)
				if err != nil {
					return counters, err
				}
				counters = append(counters, counter)
			}
		}
	}
	return counters, nil
}

// machineCPU is the time of all cores since boot, in ticks.
type machineCPU struct{ idle, total int64 }

func readMachineCPU() machineCPU {
	stat, _ := os.ReadFile("/proc/stat")
	var user, nice, system, idle, ioWait, irq, softIRQ, steal int64
	_, _ = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &ioWait, &irq, &softIRQ, &steal)
	return machineCPU{idle: idle + ioWait, total: user + nice + system + idle + ioWait + irq + softIRQ + steal}
}

// idleSince returns the share of the time since an earlier reading in which the cores had nothing to run.
func (c machineCPU) idleSince(earlier machineCPU) float64 {
	return float64(c.idle-earlier.idle) / float64(c.total-earlier.total)
}
