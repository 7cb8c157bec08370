package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// measureLaunch measures what a short-lived process pays before its work.
func (s *settings) measureLaunch(ctx context.Context) error {
	python, err := s.preparePython(ctx)
	if err != nil {
		return err
	}
	openImport := func(_ context.Context, side string) (contender, error) { return importOf(python, side), nil }

	return s.measureSDKRows(ctx, "A command from start to exit, beside etcdctl; an import in a new interpreter, beside Celery", []sdkRow{
		{"kv get", 1, [2]string{"nekoq", "etcd"}, s.openGetCommand},
		{"import", 1, [2]string{"nekoq", "celery"}, openImport},
	})
}

// repeatedCommand is a side whose operation is a whole process.
type repeatedCommand struct {
	*backend
	args []string
	// timeOf checks the output of a process, and returns the time that counts.
	timeOf func(output string, elapsed time.Duration) (time.Duration, error)
}

func (s *settings) openGetCommand(ctx context.Context, side string) (_ contender, err error) {
	const key, value = "bench/greeting", "hello"
	command := []string{s.nekoq, "kv"}
	if side == "etcd" {
		if command, err = s.findEtcdctl(ctx); err != nil {
			return nil, err
		}
	}

	servers, err := s.startKeyBackend(ctx, side)
	if err != nil {
		return nil, err
	}
	if _, _, err := runWithEnv(ctx, servers.env, slices.Concat(command, []string{"put", key, value})); err != nil {
		servers.stop()
		return nil, err
	}

	timeOf := func(output string, elapsed time.Duration) (time.Duration, error) {
		if !strings.HasSuffix(output, value) {
			return 0, fmt.Errorf("got %q, want the value %q", output, value)
		}
		return elapsed, nil
	}
	return repeatedCommand{servers, append(command, "get", key), timeOf}, nil
}

func (s *settings) findEtcdctl(ctx context.Context) (command []string, _ error) {
	etcdctl, err := findPeerProgram("etcdctl")
	if err != nil {
		return nil, err
	}
	output, _, err := runWithEnv(ctx, nil, []string{etcdctl, "version"})
	if err != nil {
		return nil, err
	}
	version, _, _ := strings.Cut(output, "\n")
	s.recordPeer(version)
	return []string{etcdctl}, nil
}

// importOf times the import alone, without the start of the interpreter.
func importOf(python language, side string) repeatedCommand {
	statement := "import nekoq"
	if side == "celery" {
		statement = "from celery import Celery" // the package alone loads nothing
	}
	script := "import time; start = time.perf_counter_ns(); " + statement + "; print(time.perf_counter_ns() - start)"

	noServers := &backend{env: python.env, cpu: func() time.Duration { return 0 }, stop: func() {}}
	timeOf := func(output string, _ time.Duration) (time.Duration, error) {
		nanoseconds, err := strconv.Atoi(output)
		return time.Duration(nanoseconds), err
	}
	return repeatedCommand{noServers, []string{python.interpreter, "-c", script}, timeOf}
}

func (c repeatedCommand) run(ctx context.Context, d time.Duration) (m measurement, _ error) {
	var times []time.Duration
	server := c.cpu()
	for deadline := time.Now().Add(d); time.Now().Before(deadline); {
		start := time.Now()
		output, cpu, err := runWithEnv(ctx, c.env, c.args)
		if err != nil {
			return m, err
		}
		took, err := c.timeOf(output, time.Since(start))
		if err != nil {
			return m, err
		}
		times = append(times, took)
		m.took += took
		m.client += cpu
	}

	m.ops, m.server = len(times), c.cpu()-server
	m.p50, m.p99 = percentiles(times)
	return m, nil
}

func (c repeatedCommand) close() { c.stop() }

// runWithEnv runs a command with additional variables, and returns its trimmed output and its CPU time.
func runWithEnv(ctx context.Context, env, args []string) (string, time.Duration, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), &stderr

	output, err := cmd.Output()
	if err != nil {
		return "", 0, fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(output)), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}
