package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"nekoq/internal/backoff"
	"nekoq/internal/proctree"
	"nekoq/internal/wake"
)

// Start starts a process in a new session, and in a new cgroup if the agent's is delegated.
func Start(spec Spec) (*Process, error) {
	if spec.Users == nil {
		return start(spec)
	}
	return spec.Users.start(func() (*Process, error) { return start(spec) })
}

func start(spec Spec) (*Process, error) {
	tree, err := spawn(spec)
	if errors.Is(err, unix.ENOENT) && unix.Access(spec.Path, unix.F_OK) == nil && unix.Access(spec.Dir, unix.F_OK) == nil {
		return nil, fmt.Errorf("start %s: the file exists, but its interpreter or dynamic loader is not on this host", spec.Path)
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Path, err)
	}

	p, ok := watch(tree)
	if !ok {
		tree.Kill()
		_, _ = unix.Wait4(tree.Identity().PID, nil, 0, nil)
		return nil, errors.New("cannot watch the process: that needs Linux 5.4, a free file descriptor, and this namespace's /proc")
	}
	return p, nil
}

func spawn(spec Spec) (*proctree.Tree, error) {
	// A child that was forked while the program was being unpacked holds it open for writing until
	// that child calls exec (golang/go#22315).
	const maxRetries = 12 // about four seconds in all
	for retries := 0; ; retries++ {
		cmd := spec.command()
		tree, err := proctree.Start(cmd, spec.Tag)
		if err == nil {
			return tree, cmd.Process.Release()
		}
		if !errors.Is(err, syscall.ETXTBSY) || retries == maxRetries {
			return nil, cmp.Or(errors.Unwrap(err), err) // the caller names the path
		}
		time.Sleep(backoff.Delay(time.Millisecond, 3*time.Second, retries))
	}
}

func (s Spec) command() *exec.Cmd {
	cmd := &exec.Cmd{Path: s.Path, Args: s.Args, Dir: s.Dir, Stdout: s.Output, Stderr: s.Output}
	cmd.Env = append([]string{}, s.Env...) // nil would pass on the agent's environment
	if u := s.User; u.Other() {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(u.UID), Gid: uint32(u.GID), Groups: u.Groups}}
	}
	return cmd
}

// Adopt resumes watching a process. If that no longer runs, Adopt kills what it has left and reports false.
func Adopt(id Identity) (*Process, bool) {
	if id.PID == 0 {
		return nil, false
	}
	tree := proctree.Find(id)
	p, ok := watch(tree)
	if !ok {
		tree.Kill()
	}
	return p, ok
}

// AdoptStopping is Adopt for a process whose shutdown has begun. If that process has ended, as a script does
// at the signal, the others keep running, and the result is Done.
func AdoptStopping(id Identity) *Process {
	tree := proctree.Find(id)
	p, ok := watch(tree)
	if !ok {
		p = &Process{tree: tree, done: make(chan struct{})}
		close(p.done)
	}
	return p
}

// KillStrays kills the processes with a tag. It finds them even if the agent died before recording their leader.
func KillStrays(ctx context.Context, tag string) error {
	return proctree.Find(Identity{Tag: tag}).Stop(ctx, syscall.SIGKILL, 0)
}

// Stop ends the process and all that it has started: with a signal such as "SIGTERM" and, after the grace
// period, with SIGKILL. A grace period of zero kills at once. It fails only if ctx ends before the processes do.
func (p *Process) Stop(ctx context.Context, signal string, grace time.Duration) error {
	if err := p.tree.Stop(ctx, unix.SignalNum(signal), grace); err != nil {
		return err
	}
	return p.awaitEnd(ctx)
}

// StopGracefully is like Stop, but begins or continues a shutdown, and calls save after each change of that.
func (p *Process) StopGracefully(ctx context.Context, signal string, s *Shutdown, save func()) error {
	if err := p.tree.StopGracefully(ctx, unix.SignalNum(signal), s, save); err != nil {
		return err
	}
	return p.awaitEnd(ctx)
}

// awaitEnd waits until a stopped process has been reaped, and releases it.
func (p *Process) awaitEnd(ctx context.Context) error {
	if !wake.Wait(ctx, p.done) {
		return ctx.Err()
	}
	p.Release()
	return nil
}

// MemoryAbove reports whether the process and all that it has started use more than limit bytes.
func (p *Process) MemoryAbove(limit int64) (used int64, above bool) { return p.tree.MemoryAbove(limit) }

func watch(tree *proctree.Tree) (*Process, bool) {
	id := tree.Identity()
	pidfd, err := openPidfd(id.PID)
	if err != nil {
		return nil, false
	}

	// Compare after opening, so that the pidfd is known to refer to the process that was compared.
	if _, exists := id.Leader(); !exists {
		_ = pidfd.Close()
		return nil, false
	}

	p := &Process{tree: tree, pidfd: pidfd, done: make(chan struct{})}
	go func() {
		_ = awaitExit(pidfd, func(fd int) { // fails after Release
			p.exit = reap(id, fd)
			close(p.done)
		})
	}()
	return p, true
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
	if status, exists := id.Leader(); exists {
		return describeExit(status)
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
