package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"nekoq/services/testkit/process"
)

// language says how to run the programs in testdata. Each side of a comparison has one, whose argument is a role:
//
//   - "client" reads one request from each line of its input, and writes a response.
//   - "consumer" handles tasks, and appends each to the ledger.
//   - "worker" runs jobs, and returns the number of the task as the result.
//
// BENCH_BODY names the file with the body of a task, and BENCH_LEDGER the ledger. Puts use BENCH_KEYS keys in turn.
// BENCH_HANDLERS, if set, is the concurrency of a consumer. Other variables name the servers.
type language struct {
	name        string
	interpreter string
	dir, suffix string // of the programs
	env         []string
}

// cachedProgram returns the path of a program that .ci/deps has installed into the user's cache directory.
func cachedProgram(dir, name string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	path, err := exec.LookPath(filepath.Join(cache, "nekoq", dir, "bin", name))
	if err != nil {
		return "", fmt.Errorf("%w: run .ci/deps bench", err)
	}
	return path, nil
}

func (s *settings) preparePython(ctx context.Context) (language, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return language{}, err
	}
	python, err := cachedProgram("python-bench", "python")
	if err != nil {
		return language{}, err
	}

	// An installed package has its bytecode. This keeps that of the SDK out of the repository.
	bytecode := "PYTHONPYCACHEPREFIX=" + filepath.Join(filepath.Dir(python), "../bytecode")
	path := "PYTHONPATH=" + filepath.Join(cmp.Or(s.sdk.tree, root), "client/python/src")
	env := []string{bytecode, "PYTHONDONTWRITEBYTECODE=", path, "C_FORCE_ROOT=1"}
	return language{"Python", python, filepath.Join(root, "test/bench/testdata/python"), ".py", env}, nil
}

func (s *settings) prepareTypeScript(ctx context.Context) (language, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return language{}, err
	}

	dir := filepath.Join(root, "test/bench/testdata/node")
	if err := runScript(ctx, dir, "npm ls || npm ci --ignore-scripts"); err != nil {
		return language{}, err
	}
	sdk := filepath.Join(cmp.Or(s.sdk.tree, root), "client/typescript")
	if s.sdk.tree == "" {
		if err := runScript(ctx, sdk, "npm ci --ignore-scripts && npm run build"); err != nil {
			return language{}, err
		}
	}
	return language{"TypeScript", "node", dir, ".ts", []string{"BENCH_SDK=" + filepath.Join(sdk, "dist/index.js")}}, nil
}

func runScript(ctx context.Context, dir, script string) error {
	cmd := exec.CommandContext(ctx, "sh", "-c", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s in %s: %w\n%s", script, dir, err, out)
	}
	return nil
}

// request tells a client to repeat an operation, until the time has passed or it has made that many calls.
type request struct {
	Operation string  `json:"operation"`
	Callers   int     `json:"callers"`
	Seconds   float64 `json:"seconds,omitempty"`
	Calls     int     `json:"calls,omitempty"`
	Pause     float64 `json:"pause,omitempty"` // seconds that a caller waits after each call
}

// response has the number of calls and their times in seconds, or what an operation that is not repeated has found.
type response struct {
	Count   int     `json:"count"`
	Seconds float64 `json:"seconds"`
	P50     float64 `json:"p50"`
	P99     float64 `json:"p99"`
	Version string  `json:"version"`
}

func fromSeconds(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

// program is a running program of a language.
type program struct {
	cmd       *exec.Cmd
	requests  io.WriteCloser
	responses *json.Decoder
	terminate context.CancelFunc
	exited    chan struct{}
	stderr    bytes.Buffer // may be read once exited is closed
}

func (l language) start(ctx context.Context, side, role string, env []string) (*program, error) {
	ctx, terminate := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, l.interpreter, filepath.Join(l.dir, side+"_side"+l.suffix), role)
	p := &program{cmd: cmd, terminate: terminate, exited: make(chan struct{})}
	cmd.Env, cmd.Stderr = slices.Concat(os.Environ(), l.env, env), &p.stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 15 * time.Second

	var err error
	if p.requests, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.responses = json.NewDecoder(stdout)

	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

func (p *program) call(r request) (result response, err error) {
	if err = json.NewEncoder(p.requests).Encode(r); err == nil {
		err = p.responses.Decode(&result)
	}
	if err != nil {
		return result, p.fail(fmt.Errorf("%s: %w", r.Operation, err))
	}
	return result, nil
}

// fail stops the program, and adds its messages to err.
func (p *program) fail(err error) error {
	p.stop()
	return fmt.Errorf("%w\n%s", err, &p.stderr)
}

func (p *program) stop() {
	p.terminate()
	<-p.exited
}

// cpu returns the CPU time of the program and its running children, such as the pool of a Celery worker.
func (p *program) cpu() time.Duration {
	pid := strconv.Itoa(p.cmd.Process.Pid)
	children, _ := os.ReadFile(filepath.Join("/proc", pid, "task", pid, "children"))

	sum := process.CPUOf(p.cmd.Process.Pid)
	for field := range strings.FieldsSeq(string(children)) {
		child, _ := strconv.Atoi(field)
		sum += process.CPUOf(child)
	}
	return sum
}
