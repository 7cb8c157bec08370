package plugin

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/proctree"
	"nekoq/internal/sleep"
	"nekoq/pipelines/internal/quota"
	"nekoq/services/errs"
)

const (
	maxLineBytes    = 32 << 20 // of standard output
	maxLogLineBytes = 4096     // longer lines of standard error are split
	maxTailBytes    = 1024     // of standard error, in the error that reports an exit
)

// Tests change these.
var (
	// responseTimeout limits a request, including the time to write it.
	responseTimeout = time.Minute
	// exitTimeout is how long a plug-in may run after its input or output is closed.
	exitTimeout = 3 * time.Second
)

// process exchanges lines with a running program. One goroutine uses it.
type process struct {
	cmd            *exec.Cmd
	tree           *proctree.Tree
	stdin          io.WriteCloser
	stdout, stderr *os.File

	output chan fragment // closed at the end of standard output
	exited chan struct{}
	logged chan struct{} // closed at the end of standard error, after tail is set
	tail   string

	stopping chan struct{}
	stopOnce sync.Once
}

// startProcess starts a program in its own session. That also keeps a terminal's Ctrl-C from it, so that the
// runtime can finish its batch. Its log passes through redact.
func startProcess(path string, logger *slog.Logger, redact func(string) string) (*process, error) {
	p := &process{
		cmd:    exec.Command(path),
		output: make(chan fragment), exited: make(chan struct{}), logged: make(chan struct{}), stopping: make(chan struct{}),
	}
	p.cmd.Env = environment()
	if err := p.start(); err != nil {
		_, _ = p.stdout.Close(), p.stderr.Close()
		return nil, err
	}

	go p.readOutput()
	go p.readLog(logger, redact)
	go func() {
		defer close(p.exited)
		_ = p.cmd.Wait() // ProcessState has the outcome
		p.tree.Kill()
	}()
	return p, nil
}

// start makes its own output pipes, because Wait would close those of package exec before they are read.
func (p *process) start() (err error) {
	var stdout, stderr *os.File
	if p.stdout, stdout, err = os.Pipe(); err != nil {
		return err
	}
	defer stdout.Close()
	if p.stderr, stderr, err = os.Pipe(); err != nil {
		return err
	}
	defer stderr.Close()

	p.cmd.Stdout, p.cmd.Stderr = stdout, stderr
	if p.stdin, err = p.cmd.StdinPipe(); err != nil {
		return err
	}
	p.tree, err = proctree.StartOwned(p.cmd, 0)
	return err
}

// environment passes on only what any program needs. The rest may hold the runtime's credentials.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !slices.Contains([]string{"PATH", "HOME", "TMPDIR", "TZ", "LANG", "LC_ALL"}, name)
	})
}

// readOutput reads ahead by one fragment, so a response takes memory only while exchange accounts for it.
func (p *process) readOutput() {
	defer close(p.output)
	for reader := bufio.NewReaderSize(p.stdout, 64<<10); ; {
		text, more, err := reader.ReadLine()
		if err != nil {
			return
		}
		select {
		case p.output <- fragment{slices.Clone(text), more}:
		case <-p.stopping:
		}
	}
}

func (p *process) readLog(logger *slog.Logger, redact func(string) string) {
	defer close(p.logged)
	for reader := bufio.NewReaderSize(p.stderr, maxLogLineBytes); ; {
		line, _, err := reader.ReadLine()
		if err != nil {
			return
		}
		text := redact(string(line))
		logger.Info("plug-in output", "line", text)

		p.tail += "\n" + text
		p.tail = p.tail[max(0, len(p.tail)-maxTailBytes):]
	}
}

// exchange writes lines and reads one. After an error other than quota.ErrFull the process has ended.
func (p *process) exchange(ctx context.Context, request []byte) ([]byte, error) {
	timeout := time.NewTimer(responseTimeout)
	defer timeout.Stop()

	// A failed write needs no report: the plug-in has exited, or will not respond.
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, _ = p.stdin.Write(request)
	}()

	response := lineBuffer{claim: quota.FromContext(ctx)}
	for output := p.output; output != nil || written != nil; {
		select {
		case <-written:
			written = nil
		case f, ok := <-output:
			if !ok {
				p.stop(exitTimeout)
				return nil, fmt.Errorf("ended unexpectedly (%v)%s", p.cmd.ProcessState, p.lastOutput())
			}
			response.add(f.text)
			if response.size >= maxLineBytes {
				p.stop(0)
				return nil, fmt.Errorf("a response is longer than the limit of %d bytes: send fewer records at a time", maxLineBytes)
			}
			if !f.more {
				output = nil
			}
		case <-timeout.C:
			p.stop(0)
			return nil, fmt.Errorf("no response within %v: it must write one line for each request and flush it%s", responseTimeout, p.lastOutput())
		case <-ctx.Done():
			p.stop(exitTimeAfter(context.Cause(ctx)))
			return nil, ctx.Err()
		}
	}
	return slices.Concat(response.parts...), response.err
}

// fragment is a part of a line of standard output.
type fragment struct {
	text []byte
	more bool // the line continues
}

// lineBuffer collects a response. Once the quota of a step denies the memory, it only measures the rest.
type lineBuffer struct {
	claim *quota.Claim
	parts [][]byte
	size  int
	err   error
}

func (l *lineBuffer) add(text []byte) {
	const copies = 3 // the line, its events and their records
	l.size += len(text)
	if err := l.claim.Cover(copies * l.size); err != nil {
		l.parts, l.err = nil, err
	} else if l.err == nil {
		l.parts = append(l.parts, text)
	}
}

// lastOutput is valid after stop.
func (p *process) lastOutput() string {
	tail := strings.TrimSpace(strings.ToValidUTF8(p.tail, ""))
	if tail == "" {
		return ""
	}
	return "; its last output: " + tail
}

// exitTimeAfter returns the time that a plug-in has to exit after a request was cancelled. It has none when its
// runtime's lease ends, because another runtime may be about to repeat the request.
func exitTimeAfter(cause error) time.Duration {
	if errs.Has(cause, errs.LeaseNotFound) {
		return 0
	}
	return exitTimeout
}

// stop closes standard input, and kills all processes once the program has exited or the grace period
// has passed.
func (p *process) stop(grace time.Duration) {
	p.stopOnce.Do(func() {
		close(p.stopping)
		_ = p.stdin.Close()
		if sleep.Unless(p.exited, grace) {
			_ = p.cmd.Process.Kill()
			<-p.exited
		}

		sleep.Unless(p.logged, exitTimeout) // a daemon that it has started may hold the pipe open
		_, _ = p.stdout.Close(), p.stderr.Close()
		<-p.logged
	})
}
