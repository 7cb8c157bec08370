package supervise

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"nekoq/internal/backoff"
)

var bootID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(bytes.TrimSpace(id))
})

// Start starts a process in a new session, and in a new cgroup if the agent's is delegated.
func Start(spec Spec) (*Process, error) { return start(spec, cgroupOf(spec.Tag)) }

func start(spec Spec, cgroup string) (*Process, error) {
	pid, err := spawn(spec, cgroup)
	if err != nil && cgroup != "" {
		_ = unix.Rmdir(cgroup)
		cgroup = "" // starting in a cgroup needs Linux 5.7
		pid, err = spawn(spec, cgroup)
	}
	if errors.Is(err, unix.ENOENT) && unix.Access(spec.Path, unix.F_OK) == nil && unix.Access(spec.Dir, unix.F_OK) == nil {
		return nil, fmt.Errorf("start %s: the file exists, but its interpreter or dynamic loader is not on this host", spec.Path)
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Path, err)
	}

	// The PID cannot be reused before the child is reaped.
	stat, statErr := readStat(pid)
	pidfd, err := openPidfd(pid)
	if err = errors.Join(statErr, err); err != nil {
		_ = pidfd.Close()
		_ = unix.Kill(-pid, unix.SIGKILL)
		_, _ = unix.Wait4(pid, nil, 0, nil)
		return nil, fmt.Errorf("watch the process, which needs Linux 5.4 and /proc: %w", err)
	}
	return watch(Identity{Boot: bootID(), PID: pid, StartTicks: stat.startTicks, Tag: spec.Tag, Cgroup: cgroup}, pidfd), nil
}

func spawn(spec Spec, cgroup string) (int, error) {
	stdin, err := os.Open(os.DevNull)
	if err != nil {
		return 0, err
	}
	defer stdin.Close()

	sys := &syscall.SysProcAttr{Setsid: true}
	if u := spec.User; u.Other() {
		sys.Credential = &syscall.Credential{Uid: uint32(u.UID), Gid: uint32(u.GID), Groups: u.Groups}
	}
	if cgroup != "" {
		_ = os.Mkdir(cgroup, 0o755) // it may exist; Open reports other failures
		dir, err := os.Open(cgroup)
		if err != nil {
			return 0, err
		}
		defer dir.Close()
		sys.UseCgroupFD, sys.CgroupFD = true, int(dir.Fd())
	}
	attr := &syscall.ProcAttr{
		Dir:   spec.Dir,
		Env:   append(slices.Clip(spec.Env), tagVariable+"="+spec.Tag),
		Files: []uintptr{stdin.Fd(), spec.Output.Fd(), spec.Output.Fd()},
		Sys:   sys,
	}

	// A child that was forked while the program was being unpacked holds it open for writing until
	// that child calls exec (golang/go#22315).
	const maxRetries = 12 // about four seconds in all
	for retries := 0; ; retries++ {
		pid, err := syscall.ForkExec(spec.Path, spec.Args, attr)
		if !errors.Is(err, syscall.ETXTBSY) || retries == maxRetries {
			return pid, err
		}
		time.Sleep(backoff.Delay(time.Millisecond, 3*time.Second, retries))
	}
}

// Adopt resumes watching a process. It reports false if that process no longer runs.
func Adopt(id Identity) (*Process, bool) {
	if id.Boot != bootID() {
		return nil, false
	}
	pidfd, err := openPidfd(id.PID)
	if err != nil {
		return nil, false
	}

	// Compare after opening, so that the pidfd is known to refer to the process that was compared.
	if stat, err := readStat(id.PID); err != nil || stat.startTicks != id.StartTicks {
		_ = pidfd.Close()
		return nil, false
	}
	return watch(id, pidfd), true
}

func watch(id Identity, pidfd *os.File) *Process {
	p := &Process{id: id, pidfd: pidfd, done: make(chan struct{})}
	go func() {
		_ = awaitExit(pidfd, func(fd int) { // fails after Release
			p.exit = reap(id, fd)
			close(p.done)
		})
	}()
	return p
}

// reap describes how a process ended, and reaps it if it is a child of the agent.
func reap(id Identity, pidfd int) string {
	if unix.Waitid(unix.P_PIDFD, pidfd, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT|unix.WNOHANG, nil) == nil {
		var status syscall.WaitStatus
		if pid, _ := syscall.Wait4(id.PID, &status, syscall.WNOHANG, nil); pid == id.PID {
			return describeExit(status)
		}
	}

	// /proc has the status until the parent reaps the process. Afterwards the pidfd has it, since Linux 6.15.
	if stat, err := readStat(id.PID); err == nil && stat.startTicks == id.StartTicks {
		return describeExit(stat.exit)
	}
	info := unix.PidfdInfo{Mask: unix.PIDFD_INFO_EXIT}
	if unix.IoctlPidfdInfo(pidfd, &info) == nil && info.Mask&unix.PIDFD_INFO_EXIT != 0 {
		return describeExit(syscall.WaitStatus(info.Exit_code))
	}
	return "unknown exit status"
}

// openPidfd returns a pidfd that is registered with the runtime's poller.
func openPidfd(pid int) (*os.File, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, os.NewSyscallError("pidfd_open", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), "pidfd"), nil
}

// awaitExit calls then once the process has ended. It fails if the file is closed or its deadline passes.
func awaitExit(pidfd *os.File, then func(fd int)) error {
	conn, err := pidfd.SyscallConn()
	if err != nil {
		return err
	}
	return conn.Read(func(fd uintptr) bool {
		if !hasExited(fd) {
			return false
		}
		then(int(fd))
		return true
	})
}

func hasExited(pidfd uintptr) bool {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, 0)
		if err != unix.EINTR {
			return n > 0
		}
	}
}

type procStat struct {
	startTicks uint64
	exit       syscall.WaitStatus
}

func readStat(pid int) (procStat, error) {
	text, err := readProc(pid, "stat")
	if err != nil {
		return procStat{}, err
	}

	// The fields are numbered as in proc_pid_stat(5). The second may contain spaces and parentheses.
	const first, startTime, exitCode = 3, 22, 52
	fields := strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
	if len(fields) <= exitCode-first {
		return procStat{}, fmt.Errorf("/proc/%d/stat has too few fields", pid)
	}
	ticks, err := strconv.ParseUint(fields[startTime-first], 10, 64)
	code, _ := strconv.Atoi(fields[exitCode-first])
	return procStat{startTicks: ticks, exit: syscall.WaitStatus(code)}, err
}

func readProc(pid int, file string) (string, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/" + file)
	return string(text), err
}
