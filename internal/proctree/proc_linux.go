package proctree

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

var bootID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(bytes.TrimSpace(id))
})

// hasProc reports whether /proc is mounted for the caller's PID namespace. That of another would name foreign processes.
var hasProc = sync.OnceValue(func() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid())
})

// process is what /proc/PID/stat said at one moment.
type process struct {
	pid, parent, group, session int
	startTicks                  uint64
	childFaults                 uint64    // the page faults of the children that it has reaped
	caught                      signalSet // those that have a handler
	sleeping, paused, ended     bool
	status                      syscall.WaitStatus
}

// signalSet has a bit for each signal.
type signalSet uint64

func (s signalSet) has(signal syscall.Signal) bool {
	return s&(1<<uint(signal-1)) != 0
}

func (p process) is(other process) bool {
	return p.pid == other.pid && p.startTicks == other.startTicks
}

func (p process) isRunning() bool {
	now, err := readProcess(p.pid)
	return err == nil && now.is(p) && !now.ended
}

func (p process) catches(signal syscall.Signal) bool {
	return p.caught.has(signal)
}

// pendingSignals returns those that were sent to the process, and that it has not received yet.
func (p process) pendingSignals() signalSet {
	status, _ := readProc(p.pid, "status")
	_, rest, _ := strings.Cut(status, "\nShdPnd:\t")
	digits, _, _ := strings.Cut(rest, "\n")
	pending, _ := strconv.ParseUint(digits, 16, 64)
	return signalSet(pending)
}

// awaitNextTick waits until a new tick of the clock for start times has begun, and returns it. Without the wait,
// a process that starts just before the call and one that starts just after it would have the same start time.
func awaitNextTick() uint64 {
	const tick = 10 * time.Millisecond // USER_HZ
	sinceBoot := func() time.Duration {
		var now unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now)
		return time.Duration(now.Nano())
	}

	time.Sleep(tick - sinceBoot()%tick)
	return uint64(sinceBoot() / tick)
}

func readProcess(pid int) (process, error) {
	text, err := readProc(pid, "stat")
	if err != nil {
		return process{}, err
	}

	// The fields are numbered as in proc_pid_stat(5). The second may contain spaces and parentheses.
	const state, parent, group, session, childFaults, threads, startTime, sigcatch, exitCode = 3, 4, 5, 6, 11, 20, 22, 34, 52
	fields := strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
	if len(fields) <= exitCode-state {
		return process{}, fmt.Errorf("/proc/%d/stat has too few fields", pid)
	}
	number := func(field int) uint64 {
		n, _ := strconv.ParseUint(fields[field-state], 10, 64)
		return n
	}

	return process{
		pid: pid, parent: int(number(parent)), group: int(number(group)), session: int(number(session)),
		startTicks: number(startTime), childFaults: number(childFaults), caught: signalSet(number(sigcatch)),
		sleeping: fields[0] == "S", paused: fields[0] == "T",
		ended:  strings.ContainsAny(fields[0], "ZX") && number(threads) <= 1, // the state is only that of the main thread
		status: syscall.WaitStatus(number(exitCode)),
	}, nil
}

func readProc(pid int, file string) (string, error) {
	if !hasProc() {
		return "", errors.ErrUnsupported
	}
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/" + file)
	return string(text), err
}

func listProcesses() []int {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer proc.Close()
	names, _ := proc.Readdirnames(0)
	return parsePIDs(names)
}

func parsePIDs(names []string) []int {
	pids := make([]int, 0, len(names))
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}
