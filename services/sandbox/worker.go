package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// hangTimeout frees the slot of a worker that neither responds nor uses up its CPU time.
const hangTimeout = 2 * time.Minute

var errWorkerLost = errors.New("the worker has ended")

// worker is the parent's handle of a worker process. It has no goroutines.
type worker struct {
	f        *Func
	maxBytes int64

	cmd                         *exec.Cmd
	requests, responses, stderr *os.File

	ready   bool
	used    bool // since the last check for idleness; guarded by the pool's mutex
	stopped atomic.Bool
}

func startWorker(f *Func, maxBytes int64) (*worker, error) {
	if os.Getenv(funcVariable) != "" {
		return nil, errors.New("a worker cannot start workers")
	}
	path, err := executable()
	if err != nil {
		return nil, err
	}

	childRequests, requests, requestsErr := os.Pipe()
	responses, childResponses, responsesErr := os.Pipe()
	stderr, childStderr, stderrErr := os.Pipe()
	defer closeAll(childRequests, childResponses, childStderr)

	cmd := &exec.Cmd{
		Path: path, Args: []string{"nekoq-sandbox", f.name}, Env: environment(f, maxBytes),
		Stderr: childStderr, ExtraFiles: []*os.File{childRequests, childResponses}, SysProcAttr: ownProcessGroup(),
	}
	if err = errors.Join(requestsErr, responsesErr, stderrErr); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		closeAll(requests, responses, stderr)
		return nil, err
	}
	return &worker{f: f, maxBytes: maxBytes, cmd: cmd, requests: requests, responses: responses, stderr: stderr}, nil
}

// environment passes on only the time zone and what the loader needs.
func environment(f *Func, maxBytes int64) []string {
	env := []string{
		funcVariable + "=" + f.name, fmt.Sprintf("%s=%d", memoryVariable, maxBytes),
		"GOMAXPROCS=1", "GOTRACEBACK=none",
		"MALLOC_ARENA_MAX=1", // glibc would reserve 64 MiB for each thread
	}
	for _, name := range []string{"TZ", "ZONEINFO", "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH"} {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// call sends a request and waits for the response. It stops the worker if ctx ends or the exchange fails.
func (w *worker) call(ctx context.Context, request []byte) ([]byte, error) {
	cancelKill := context.AfterFunc(ctx, func() { _ = w.cmd.Process.Kill() })
	kind, response, err := w.exchange(request)

	switch {
	case !cancelKill():
		w.stop()
		return nil, ctx.Err()
	case errors.Is(err, os.ErrDeadlineExceeded):
		w.stop()
		return nil, fmt.Errorf("the worker has not responded for %v", hangTimeout)
	case err != nil:
		return nil, w.explainExit(w.stop())
	case kind == frameError:
		return nil, &Failure{Reason: string(response)}
	}
	return response, nil
}

func (w *worker) exchange(request []byte) (kind byte, response []byte, err error) {
	deadline := time.Now().Add(hangTimeout)
	if err := errors.Join(w.requests.SetDeadline(deadline), w.responses.SetDeadline(deadline)); err != nil {
		return 0, nil, err
	}

	if !w.ready {
		if _, _, err := readFrame(w.responses); err != nil {
			return 0, nil, err
		}
		w.ready = true
	}

	if err := writeFrame(w.requests, frameData, request); err != nil {
		return 0, nil, err
	}
	return readFrame(w.responses)
}

// stop ends the process, and returns the start of its standard error.
func (w *worker) stop() string {
	w.stopped.Store(true)
	defer closeAll(w.requests, w.responses, w.stderr)

	_ = w.cmd.Process.Kill() // a process that is exiting keeps its own status
	_ = w.cmd.Wait()

	_ = w.stderr.SetDeadline(time.Now().Add(hangTimeout))
	text, _ := io.ReadAll(io.LimitReader(w.stderr, 16<<10))
	return string(text)
}

// explainExit returns the error for a worker that has exited. It is a *Failure only if the request made
// the worker exit by itself. A signal may come from an operator, or from the kernel when other processes
// have taken the memory.
func (w *worker) explainExit(stderr string) error {
	firstLine, _, _ := strings.Cut(stderr, "\n")

	switch code := w.cmd.ProcessState.ExitCode(); {
	case !w.ready:
		return fmt.Errorf("the worker did not start (%v): %.200q", w.cmd.ProcessState, firstLine)
	case code == exitTime:
		return &Failure{Aborted: true, Reason: fmt.Sprintf("ran for more than %v", w.f.cpuTime)}
	case code == exitMemory, code == exitCrashed && isOutOfMemory(stderr):
		return &Failure{Aborted: true, Reason: fmt.Sprintf("needed more than %d MiB of memory", w.maxBytes>>20)}
	case code == exitCrashed && !strings.Contains(firstLine, "thread"): // hitting a thread limit is not the request's fault
		return &Failure{Aborted: true, Reason: fmt.Sprintf("crashed: %.200s", firstLine)}
	}
	return fmt.Errorf("%w (%v)", errWorkerLost, w.cmd.ProcessState)
}

// isOutOfMemory recognizes the fatal errors of the Go runtime, which all have the same exit code.
func isOutOfMemory(stderr string) bool {
	return slices.ContainsFunc([]string{"out of memory", "cannot allocate", "stack overflow"}, func(text string) bool {
		return strings.Contains(stderr, text)
	})
}

func closeAll(files ...*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}
