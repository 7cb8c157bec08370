package tasks_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/hosts/agent/internal/journal"
	"nekoq/hosts/agent/internal/policy"
	"nekoq/hosts/agent/internal/tasks"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

const rules = `
max_commands = 1
commands.sh = {run = ["/bin/sh", "-c"], args = ["(?s).*"]}
commands.echo = {run = ["/bin/echo"], args = ["[^-].*"]}
commands.env = {run = ["/usr/bin/env"]}
commands.missing = {run = ["/no/such/program"]}
commands.nobody = {run = ["/usr/bin/id", "-un"], user = "nobody"}
commands.baduser = {run = ["/usr/bin/id"], user = "no-such-user"}
`

// host is a runner and the cluster that it reports to.
type host struct {
	*tasks.Runner
	t           *testing.T
	dir         string
	socket      string // of the processor for the type "resize"
	results     chan *api.ResultReport
	unreachable atomic.Bool
	permits     map[string]api.Permit // by key
	lastID      uint64
}

func newHost(t *testing.T) *host {
	t.Parallel()
	h := &host{t: t, dir: t.TempDir(), results: make(chan *api.ResultReport, 100)}
	h.open()
	t.Cleanup(func() { h.Close(0) })
	return h
}

func (h *host) open() {
	p, err := policy.Parse([]byte(rules))
	require.NoError(h.t, err)
	h.Runner, err = tasks.Open(tasks.Options{
		Dir: filepath.Join(h.dir, "journal"), Policy: p, Logger: slog.New(slog.DiscardHandler),
		Processor: func(kind string) (string, bool, bool) { return h.socket, kind == "resize", h.socket != "" },
		Confirm: func(_ context.Context, task *api.TaskRef) (*api.Permit, error) {
			return new(h.permits[task.Key]), nil
		},
		Report: func(ctx context.Context, r *api.ResultReport) error {
			if h.unreachable.Load() || ctx.Err() != nil {
				return errs.New(errs.Unavailable, "no server responded")
			}
			h.results <- r
			return nil
		},
	})
	require.NoError(h.t, err)
}

func (h *host) task(command string, args ...string) api.Task {
	h.lastID++
	return api.Task{ID: h.lastID, Key: fmt.Sprint("key", h.lastID), Message: api.Message{Command: command, Args: args}, TimeLeft: operation.Duration(wait.Timeout)}
}

// script returns a task that runs in the test's directory.
func (h *host) script(text string) api.Task { return h.task("sh", "cd "+h.dir+"\n"+text) }

func (h *host) next() *api.ResultReport {
	h.t.Helper()
	return wait.Receive(h.t, "a result", h.results)
}

func (h *host) run(task api.Task) *api.ResultReport {
	h.t.Helper()
	h.Submit(task)
	return h.next()
}

// await waits until a script has written a line to a file, and returns the file's text.
func (h *host) await(name string) string {
	h.t.Helper()
	var text []byte
	wait.For(h.t, "a line in "+name, func() bool {
		text, _ = os.ReadFile(filepath.Join(h.dir, name))
		return strings.HasSuffix(string(text), "\n")
	})
	return string(text)
}

func (h *host) touch(name string) {
	require.NoError(h.t, os.WriteFile(filepath.Join(h.dir, name), nil, 0o600))
}

// untilGo blocks a script until the file "go" exists, or the test's directory is gone.
const untilGo = `while [ ! -e go ] && [ -d "$PWD" ]; do sleep 0.02; done`

func TestStreamsAndExitStatus(t *testing.T) {
	h := newHost(t)
	r := h.run(h.script("echo out; echo err >&2; exit 3"))
	assert.Equal(t, &api.ResultReport{
		ID: 1, Key: "key1", Outcome: api.Failed, Error: "exit status 3", ExitStatus: new(3), Output: api.Output{Stdout: []byte("out\n"), Stderr: []byte("err\n")},
	}, r)

	r = h.run(h.script("kill -TERM $$"))
	assert.Equal(t, api.Failed, r.Outcome)
	assert.Equal(t, 143, *r.ExitStatus)

	r = h.run(h.task("missing"))
	assert.Equal(t, api.CodeNotStarted, r.Code)
	assert.Equal(t, 127, *r.ExitStatus)
	assert.Contains(t, r.Error, "/no/such/program: no such file")
}

func TestNoShellAndACleanEnvironment(t *testing.T) {
	h := newHost(t)
	assert.Equal(t, "$HOME; `id` *\n", string(h.run(h.task("echo", "$HOME; `id` *")).Stdout))

	var names []string
	for line := range strings.Lines(string(h.run(h.task("env")).Stdout)) {
		name, _, _ := strings.Cut(line, "=")
		names = append(names, name)
	}
	assert.Subset(t, []string{"PATH", "LANG", "HOME", "USER", "LOGNAME", "NEKOQ_COMMAND_ID", "NEKOQ_SUPERVISED"}, names)
	assert.Contains(t, names, "PATH")
}

func TestUser(t *testing.T) {
	h := newHost(t)
	r := h.run(h.task("nobody"))
	if os.Geteuid() == 0 {
		assert.Equal(t, "nobody\n", string(r.Stdout))
	} else {
		assert.Contains(t, r.Error, "runs as root")
	}
	assert.Contains(t, h.run(h.task("baduser")).Error, "no-such-user")
}

func TestLastMiBOfOutputIsKept(t *testing.T) {
	h := newHost(t)
	var all strings.Builder
	for i := range 600_000 {
		all.WriteString(strconv.Itoa(i) + "\n")
	}
	require.NoError(t, os.WriteFile(filepath.Join(h.dir, "big"), []byte(all.String()), 0o600))

	r := h.run(h.script("cat big; echo short >&2"))
	assert.True(t, all.String()[all.Len()-api.MaxOutputBytes:] == string(r.Stdout))
	assert.Equal(t, "short\n", string(r.Stderr))
	assert.True(t, r.Truncated)
}

// salt#13861. The daemon also survives writing to its inherited output afterwards.
func TestDaemonDoesNotDelayTheResult(t *testing.T) {
	h := newHost(t)
	r := h.run(h.script("(" + untilGo + "; echo late; echo alive >alive) &\necho started"))
	assert.Equal(t, api.OK, r.Outcome)
	assert.Equal(t, "started\n", string(r.Stdout))

	h.touch("go")
	h.await("alive")
}

func TestDeadlineKillsTheProcessGroup(t *testing.T) {
	h := newHost(t)
	require.Equal(t, api.OK, h.run(h.script("mkfifo held")).Outcome)

	// A stalled machine may reach a deadline before the child exists.
	for limit := 200 * time.Millisecond; ; limit *= 2 {
		task := h.script("sleep 600 3<>held & echo begun; wait")
		task.TimeLeft = operation.Duration(limit)
		if r := h.run(task); string(r.Stdout) == "begun\n" {
			assert.Equal(t, api.TimedOut, r.Outcome)
			break
		}
		require.Less(t, limit, wait.Timeout)
	}

	// Reading the pipe ends only when no other process has it open.
	assert.Equal(t, api.OK, h.run(h.script("exec 3<>held 4<held 3>&-; cat <&4")).Outcome)
}

func TestRejectsUnknownDisallowedAndExpiredTasks(t *testing.T) {
	h := newHost(t)
	late := h.task("echo", "a")
	late.TimeLeft = 0
	for code, task := range map[string]api.Task{api.CodeUnknownCommand: h.task("reboot"), api.CodeNotAllowed: h.task("echo", "-n"), api.CodeNotStarted: late} {
		r := h.run(task)
		assert.Equal(t, api.Refused, r.Outcome)
		assert.Equal(t, code, r.Code)
	}
}

func TestMaintenanceDrainsAndRejectedTasksNeverRun(t *testing.T) {
	h := newHost(t)
	h.Submit(h.script("echo >begun; " + untilGo))
	h.await("begun")

	h.SetMaintenance(true)
	refused := h.script("echo >ran")
	assert.Equal(t, api.CodeMaintenance, h.run(refused).Code)
	h.touch("go")
	assert.Equal(t, api.OK, h.next().Outcome)

	h.Close(wait.Timeout)
	h.open()
	assert.Equal(t, api.Lost, h.run(refused).Outcome)
	assert.NoFileExists(t, filepath.Join(h.dir, "ran"))
}

func TestConcurrencyIsBounded(t *testing.T) {
	h := newHost(t)
	h.Submit(h.script("echo >begun; " + untilGo))
	h.await("begun")

	h.Submit(h.task("echo", "patient"))
	impatient := h.task("echo", "impatient")
	impatient.TimeLeft = operation.Duration(50 * time.Millisecond)
	r := h.run(impatient)
	assert.Equal(t, impatient.ID, r.ID)
	assert.Equal(t, api.CodeNotStarted, r.Code)

	h.touch("go")
	assert.Equal(t, api.OK, h.next().Outcome)
	assert.Equal(t, api.OK, h.next().Outcome)
}

func TestResultWaitsOnDiskAndNothingRunsTwice(t *testing.T) {
	h := newHost(t)
	h.unreachable.Store(true)
	task := h.script("echo run >>runs; echo done")
	for range 10 {
		h.Submit(task)
	}
	h.await("runs")
	h.Close(wait.Timeout)

	h.unreachable.Store(false)
	h.open()
	assert.Equal(t, "done\n", string(h.next().Stdout))

	h.Close(wait.Timeout)
	h.open()
	assert.Equal(t, api.Lost, h.run(task).Outcome, "a cluster that asks again has lost the result")
	assert.Equal(t, "run\n", h.await("runs"))
}

func TestStopKillsAfterTheGracePeriod(t *testing.T) {
	h := newHost(t)
	h.Submit(h.script("echo partial; echo >begun; " + untilGo))
	h.await("begun")
	waiting := h.task("echo", "waited")
	h.Submit(waiting)
	h.Close(0)

	h.open()
	r := h.next()
	assert.Equal(t, api.Lost, r.Outcome)
	assert.Equal(t, "partial\n", string(r.Stdout))
	assert.Equal(t, api.OK, h.run(waiting).Outcome, "it had not begun")
}

func TestNothingRunsWithoutTheJournal(t *testing.T) {
	h := newHost(t)
	require.NoError(t, os.Remove(filepath.Join(h.dir, "journal")))
	task := h.script("echo >ran")
	r := h.run(task)
	assert.Equal(t, api.Refused, r.Outcome)
	assert.Contains(t, r.Error, "journal")

	require.NoError(t, os.Mkdir(filepath.Join(h.dir, "journal"), 0o700))
	h.Submit(task)
	assert.Equal(t, "next\n", string(h.run(h.task("echo", "next")).Stdout))
	assert.NoFileExists(t, filepath.Join(h.dir, "ran"))
}

func TestDeletedJournalRepeatsNothing(t *testing.T) {
	h := newHost(t)
	h.Resume(nil)
	first, second := h.script("echo run >>runs"), h.script("echo run >>runs")
	h.Resume([]string{first.Key, second.Key})
	require.Equal(t, api.OK, h.run(first).Outcome, "the journal is complete")
	require.Equal(t, api.OK, h.run(second).Outcome)
	h.Close(wait.Timeout)

	require.NoError(t, os.RemoveAll(filepath.Join(h.dir, "journal")))
	h.open()
	h.Resume([]string{first.Key, second.Key})
	assert.Equal(t, api.Lost, h.run(first).Outcome)
	h.Close(wait.Timeout)

	h.open()
	h.Resume([]string{second.Key})
	assert.Equal(t, api.Lost, h.run(second).Outcome, "also after another restart")
	assert.Equal(t, "run\nrun\n", h.await("runs"))
	assert.Equal(t, api.OK, h.run(h.task("echo", "new")).Outcome)
}

func TestFewResultsAreReportedAtOnce(t *testing.T) {
	t.Parallel()
	const results, atOnce = 10, 4
	dir := t.TempDir()
	j, err := journal.Open(dir)
	require.NoError(t, err)
	for id := range uint64(results) {
		require.NoError(t, j.Begin(fmt.Sprint(id), id))
	}

	synctest.Test(t, func(t *testing.T) {
		var reports atomic.Int32
		reachable := make(chan struct{})
		r, err := tasks.Open(tasks.Options{Dir: dir, Policy: policy.Default(), Report: func(context.Context, *api.ResultReport) error {
			reports.Add(1)
			<-reachable
			return nil
		}})
		require.NoError(t, err)
		synctest.Wait()
		assert.EqualValues(t, atOnce, reports.Load())

		close(reachable)
		r.Close(wait.Timeout)
		assert.EqualValues(t, results, reports.Load())
	})
}

func TestNextAgentKillsAnInterruptedCommand(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("processes are identified only on Linux")
	}
	h := newHost(t)
	task := h.script("echo >begun; " + untilGo)
	h.Submit(task)
	h.await("begun")

	// A second runner gets the journal as the death of the agent would leave it.
	var entry []byte
	wait.For(t, "the journal entry", func() bool {
		entry, _ = os.ReadFile(filepath.Join(h.dir, "journal", task.Key))
		return strings.Count(string(entry), "\n") == 2
	})
	next := &host{t: t, dir: t.TempDir(), results: make(chan *api.ResultReport, 1)}
	require.NoError(t, os.Mkdir(filepath.Join(next.dir, "journal"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(next.dir, "journal", task.Key), entry, 0o600))
	next.open()
	defer next.Close(0)

	assert.Equal(t, api.Lost, next.next().Outcome)
	assert.Equal(t, "signal: killed", h.next().Error)
}

func TestClusterDecidesWhetherATaskBeginsAndWhenItEnds(t *testing.T) {
	h := newHost(t)
	cancelled, delayed := h.script("touch began"), h.script("sleep 600")
	delayed.TimeLeft = operation.Duration(time.Hour)
	h.permits = map[string]api.Permit{cancelled.Key: {Refusal: "cancelled"}, delayed.Key: {TimeLeft: operation.Duration(time.Millisecond)}}

	require.Equal(t, api.Refused, h.run(cancelled).Outcome)
	require.NoFileExists(t, filepath.Join(h.dir, "began"))
	require.Equal(t, api.TimedOut, h.run(delayed).Outcome)
}
