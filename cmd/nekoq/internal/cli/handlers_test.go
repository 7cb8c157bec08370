package cli

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	mqapi "nekoq/mq/api"
	jobsapi "nekoq/scheduling/api"
	"nekoq/services/testkit/wait"
)

// startReport starts a run for the worker queue "reports", and returns its ID. A lost attempt is not repeated.
func (s *terminal) startReport(ctx context.Context) string {
	spec := client.JobSpec{Target: client.JobTarget{Worker: &jobsapi.WorkerTarget{Queue: "reports"}}, OnLost: "fail"}
	_, err := s.c.Jobs().Set(ctx, "", "report", spec)
	require.NoError(s.t, err)
	run, err := s.c.Jobs().Run(ctx, "", "report", nil)
	require.NoError(s.t, err)
	return run.ID
}

func (s *terminal) outcomeOf(id string) string {
	ctx, stop := context.WithTimeout(s.t.Context(), wait.Timeout)
	defer stop()
	run, err := s.c.Jobs().WaitRun(ctx, id)
	require.NoError(s.t, err)
	return run.State
}

// systemd sends SIGTERM to the worker and to its commands.
func TestCommandStoppedWithItsWorkerIsLost(t *testing.T) {
	s := newTerminal(t)
	for ending, want := range map[string]string{
		"kill -TERM $$": jobsapi.Lost, "exit 130": jobsapi.Lost, "exit 1": jobsapi.Failed, "exit 0": jobsapi.Succeeded,
	} {
		run := s.startReport(t.Context())
		started := filepath.Join(t.TempDir(), "started")
		worker := s.start("", "job", "work", "reports", "--", "sh", "-c", "touch "+started+"; while [ -e "+started+" ]; do sleep 0.05; done; "+ending)
		wait.For(t, "the command starts", func() bool { _, err := os.Stat(started); return err == nil })

		worker.cancel()
		require.NoError(t, os.Remove(started))
		require.Zero(t, s.end(worker).code)
		require.Equal(t, want, s.outcomeOf(run), "after %q", ending)
	}
}

func TestCommandThatIsKilledAloneFails(t *testing.T) {
	s := newTerminal(t)
	worker := s.start("", "job", "work", "reports", "--", "sh", "-c", "kill -TERM $$")
	require.Equal(t, jobsapi.Failed, s.outcomeOf(s.startReport(t.Context())))
	worker.cancel()
	s.end(worker)
}

func TestWorkerRejectsInvalidFlags(t *testing.T) {
	s := newTerminal(t)
	require.Contains(t, s.run("", "job", "work", "q", "--concurrency", "0", "--", "true").errOut, "--concurrency")
	require.Contains(t, s.run("", "job", "work", "q", "--grace", "-1s", "--", "true").errOut, "--grace")
}

func TestCommandsGetOnlyTheTraceOfTheirWork(t *testing.T) {
	const traceparent = "00-22222222222222222222222222222222-2222222222222222-01"
	t.Setenv("TRACEPARENT", "00-11111111111111111111111111111111-1111111111111111-01")
	t.Setenv("TRACESTATE", "startup=1")

	s := mqTerminal(t)
	seen := filepath.Join(t.TempDir(), "seen")
	script := `echo "[$TRACEPARENT$TRACESTATE]" >> ` + seen
	worker := s.start("", "job", "work", "reports", "--", "sh", "-c", script)
	for _, ctx := range []context.Context{client.WithTraceparent(t.Context(), traceparent, ""), t.Context()} {
		_, err := s.c.MQ().Enqueue(ctx, "mail", client.NewMessage{})
		require.NoError(t, err)
		s.mq("", "sub", "mail", "-n", "1", "--", "sh", "-c", script)
		require.Equal(t, jobsapi.Succeeded, s.outcomeOf(s.startReport(ctx)))
	}
	worker.cancel()
	s.end(worker)

	text, err := os.ReadFile(seen)
	require.NoError(t, err)
	require.Equal(t, strings.Repeat("["+traceparent+"]\n", 2)+"[]\n[]\n", string(text))
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestConsumerEndsWhenItCannotPrint(t *testing.T) {
	s := mqTerminal(t)
	s.mq("one\ntwo\n", "pub", "--queue", "mail", "--lines")

	ctx, stop := context.WithTimeout(t.Context(), wait.Timeout)
	defer stop()
	var errOut safeBuffer
	require.NotZero(t, Main(ctx, []string{"mq", "sub", "mail"}, invocation.Env{Stdout: fullDisk{}, Stderr: &errOut, Connect: on(s.sw)}))
	require.Regexp(t, "cannot print message .*no space left", errOut.String())
	require.ElementsMatch(t, []string{"one", "two"}, strings.Fields(s.mq("", "sub", "mail", "-n", "2", "--raw")))
}

func TestCommandThatCannotStartLeavesItsMessage(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "pub", "--queue", "mail", "export")
	script := filepath.Join(t.TempDir(), "script")
	require.NoError(t, os.WriteFile(script, []byte("#!/no/such/shell\n"), 0o700))

	s.mq("", "sub", "mail", "-n", "1", "--", script)
	require.Regexp(t, "retrying .*cannot run", s.mq("", "peek", "mail"))
}

func TestPeekShowsTheFramesOfAnException(t *testing.T) {
	const stack = "send (/srv/shop (2)/mail.py:17)\nhandle\x1b[2J (/srv/main.py:4)"

	s := mqTerminal(t)
	s.mq("", "pub", "--queue", "mail", "export")
	taken, err := s.c.MQ().Take(t.Context(), client.TakeMessages{Queue: "mail"})
	require.NoError(t, err)
	_, err = s.c.MQ().Settle(t.Context(), client.SettleMessages{
		Queue: "mail", Action: mqapi.Reject, Receipts: []string{taken[0].Receipt}, Reason: "no address", Stack: stack,
	})
	require.NoError(t, err)

	require.Regexp(t, `at +send \(/srv/shop \(2\)/mail.py:17\)\nat +"handle\\x1b\[2J \(/srv/main.py:4\)"\n`, s.mq("", "peek", "mail", taken[0].ID))
	for _, list := range [][]string{{"peek", "mail", "--state", "dead"}, {"dlq", "list", "mail"}} {
		require.Contains(t, s.mq("", list...), "no address (at mail.py:17)")
		require.Contains(t, s.mq("", append(list, "-o", "json")...), "/srv/main.py:4")
	}
}

func TestNegativeDelayOrPastTimeMeansNow(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "pub", "--queue", "mail", "one", "--delay", "-5s")
	s.mq("", "pub", "orders", "two", "-k", "order.a", "--at", "2001-01-01T00:00:00Z")
	taken, err := s.c.MQ().Take(t.Context(), client.TakeMessages{Queue: "mail", Max: 2})
	require.NoError(t, err)
	require.Len(t, taken, 2)

	s.mq("", "retry", "mail", taken[0].Receipt, "--delay", "-5s")
	require.Contains(t, s.mq("", "pull", "mail"), "one")
}
