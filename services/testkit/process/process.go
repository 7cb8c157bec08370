// Package process starts real server processes for tests and benchmarks: the built nekoq binary, and the
// servers that it is compared with. Each process is killed when its parent exits. Test code only.
package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/wait"
)

// Process is a server process whose output goes to a log file.
type Process struct {
	name    string
	cmd     *exec.Cmd
	logPath string
	done    chan struct{}
}

// Start runs a program with its output in dir/name.log.
func Start(dir, name string, env []string, bin string, args ...string) (*Process, error) {
	logPath := filepath.Join(dir, name+".log")
	f, err := os.Create(logPath)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	cmd := exec.Command(bin, args...)
	cmd.Stdout, cmd.Stderr = f, f
	cmd.Env = append(os.Environ(), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{name: name, cmd: cmd, logPath: logPath, done: make(chan struct{})}
	go func() { _ = cmd.Wait(); close(p.done) }()
	return p, nil
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill()
	<-p.done
}

// Stop sends SIGTERM, and kills the process if it has not exited after ten seconds.
func (p *Process) Stop() { p.stopWithin(10 * time.Second) }

// Terminate is Stop for a test that relies on a graceful shutdown: it kills only a process that hangs.
func (p *Process) Terminate() { p.stopWithin(wait.Timeout) }

func (p *Process) stopWithin(limit time.Duration) {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
	case <-time.After(limit):
		p.Kill()
	}
}

// Memory returns the resident set size in bytes, and the part of it that is not backed by a file.
func (p *Process) Memory() (rss, anon int64) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return 0, 0
	}
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) < 2 {
			continue
		}
		kb, _ := strconv.ParseInt(f[1], 10, 64)
		switch f[0] {
		case "VmRSS:":
			rss = kb << 10
		case "RssAnon:":
			anon = kb << 10
		}
	}
	return rss, anon
}

// Peak returns the peak resident set size in bytes.
func (p *Process) Peak() int64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "VmHWM:" {
			kb, _ := strconv.ParseInt(f[1], 10, 64)
			return kb << 10
		}
	}
	return 0
}

// CPU returns the user and system time that the process has used.
func (p *Process) CPU() time.Duration { return CPUOf(p.cmd.Process.Pid) }

// CPUOf is Process.CPU for any process. It returns 0 if there is none with that ID.
func CPUOf(pid int) time.Duration {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	f := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+2:]))
	user, _ := strconv.ParseInt(f[11], 10, 64)
	sys, _ := strconv.ParseInt(f[12], 10, 64)
	return time.Duration(user+sys) * 10 * time.Millisecond
}

// FreePorts reserves n loopback addresses until this process ends.
func FreePorts(n int) ([]string, error) {
	var addrs []string
	for range n {
		addr, _, err := ports.Reserve()
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, addr)
	}
	return addrs, nil
}

// Until calls f every 5 ms until it returns nil or d has passed. It is for benchmarks; tests use package wait.
func Until(ctx context.Context, d time.Duration, f func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for {
		err := f(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("after %v: %w", d, err)
		}
		t := time.NewTimer(5 * time.Millisecond)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
		}
	}
}

// Freeze sends SIGSTOP and waits until all threads have stopped. They keep running until the thread that
// received the signal is scheduled.
func (p *Process) Freeze() error {
	if err := p.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	return Until(context.Background(), wait.Timeout, func(context.Context) error {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.cmd.Process.Pid))
		for _, path := range threads {
			b, _ := os.ReadFile(path) // a thread may have ended
			if stat := string(b); stat != "" && !strings.Contains(stat, ") T ") && !strings.Contains(stat, ") Z ") {
				return fmt.Errorf("a thread of %s has not stopped: %s", p.name, stat)
			}
		}
		return nil
	})
}

// Thaw sends SIGCONT.
func (p *Process) Thaw() error { return p.cmd.Process.Signal(syscall.SIGCONT) }

// Signal sends a signal to the process.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Done returns a channel that is closed when the process has exited. ExitCode is valid from then on.
func (p *Process) Done() <-chan struct{} { return p.done }
func (p *Process) ExitCode() int         { return p.cmd.ProcessState.ExitCode() }

// Logs returns the output of the process so far.
func (p *Process) Logs() string {
	b, _ := os.ReadFile(p.logPath)
	return string(b)
}

// Build compiles a command of this module into dir, and returns the path of the binary.
func Build(ctx context.Context, dir, pkg string) (string, error) {
	bin := filepath.Join(dir, filepath.Base(pkg))
	cmd := exec.CommandContext(ctx, "go", "build", "-o", bin, pkg)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build %s: %w\n%s", pkg, err, out)
	}
	return bin, nil
}

// BuildNekoq writes the nekoq command of the module that contains dir to the absolute path bin, with the
// GOFLAGS of this process. Unlike go build, go run caches executables, so the same source is linked only once.
func BuildNekoq(ctx context.Context, dir, bin string) error {
	cmd := exec.CommandContext(ctx, "go", "run", "-exec", "install", "nekoq/cmd/nekoq", bin)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), BuildGC, "CGO_ENABLED=0") // the race detector turns cgo on
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build nekoq in %s: %w\n%s", dir, err, out)
	}
	return nil
}

// BuildGC is the environment variable that makes the compiler and the linker collect garbage less often.
const BuildGC = "GOGC=400"
