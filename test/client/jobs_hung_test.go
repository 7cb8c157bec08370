package client_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

// recordedLog is the log of a client.
type recordedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *recordedLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l *recordedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *recordedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// reportJob is the job "report", whose runs go to the worker queue "work".
type reportJob struct {
	t      *testing.T
	client *client.Client
	log    recordedLog
}

func newReportJob(t *testing.T, spec client.JobSpec) *reportJob {
	j := &reportJob{t: t}
	j.client = startServer(t, client.Config{Logger: j.log.logger()})
	spec.Target = client.JobTarget{Worker: &api.WorkerTarget{Queue: "work"}}
	require.NoError(t, second(j.client.Jobs().Set(t.Context(), "", "report", spec)))
	return j
}

func (j *reportJob) start(params map[string]string) (id string) {
	run, err := j.client.Jobs().Run(j.t.Context(), "", "report", params)
	require.NoError(j.t, err)
	return run.ID
}

func (j *reportJob) after(d time.Duration, id string) client.JobResult {
	time.Sleep(d)
	run, err := j.client.Jobs().GetRun(j.t.Context(), id)
	require.NoError(j.t, err)
	return run
}

// hangOnce returns a worker whose first call of Do hangs until the test ends.
func hangOnce(t *testing.T) client.JobWorker {
	first := make(chan struct{}, 1)
	first <- struct{}{}
	return client.JobWorker{Queues: []string{"work"}, Do: func(context.Context, *client.JobRun) error {
		select {
		case <-first:
			<-t.Context().Done()
		default:
		}
		return nil
	}}
}

func TestWorkerAbandonsAHungHandler(t *testing.T) {
	for state, timeout := range map[string]time.Duration{api.TimedOut: 2 * time.Second, api.Killed: time.Hour} {
		virtual.Run(t, state, func(t *testing.T) {
			j := newReportJob(t, client.JobSpec{Timeout: operation.Duration(timeout)})
			runUntilCleanup(t, j.client.Jobs().Work, hangOnce(t))
			hung := j.start(nil)
			time.Sleep(2 * time.Second)
			if state == api.Killed {
				require.NoError(t, second(client.Call(t.Context(), j.client, &api.KillRun, &api.KillRequest{Run: hung})))
			}

			require.Equal(t, api.Running, j.after(9*time.Second, hung).State, "the handler has scheduling.kill_grace")
			require.Equal(t, state, j.after(3*time.Second, hung).State)
			require.Regexp(t, "abandoned a job handler .* run="+hung, j.log.String())
			require.Equal(t, api.Succeeded, j.after(time.Second, j.start(nil)).State)
		})
	}
}

func TestRetryDoesNotWaitForAnAbandonedHandler(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		j := newReportJob(t, client.JobSpec{Timeout: operation.Duration(2 * time.Second), Retry: api.Retry{Most: 1}})
		runUntilCleanup(t, j.client.Jobs().Work, hangOnce(t))

		run := j.after(time.Minute, j.start(nil))
		require.Equal(t, api.Succeeded, run.State)
		require.EqualValues(t, 2, run.Attempt)
	})
}

func TestAtMostOnceJobIsRetriedOnlyAfterItsHandlerHasStopped(t *testing.T) {
	for want, stopsAfter := range map[string]time.Duration{api.Succeeded: 9 * time.Second, api.Lost: time.Minute} {
		virtual.Run(t, want, func(t *testing.T) {
			j := newReportJob(t, client.JobSpec{Timeout: operation.Duration(2 * time.Second), Retry: api.Retry{Most: 1}, OnLost: "fail"})
			runUntilCleanup(t, j.client.Jobs().Work, client.JobWorker{Queues: []string{"work"}, Do: func(ctx context.Context, run *client.JobRun) error {
				if run.Attempt == 1 {
					<-ctx.Done()
					time.Sleep(stopsAfter)
				}
				return ctx.Err()
			}})
			require.Equal(t, want, j.after(time.Minute, j.start(nil)).State)
		})
	}
}

func TestWorkerRegainsSlotsThatItHasFreedTooLate(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startCutOffWorker(t, client.JobSpec{Timeout: operation.Duration(2 * time.Second), Concurrency: api.Allow})
		require.NoError(t, second(w.direct.Jobs().Run(t.Context(), "", "report", nil)))
		<-w.started
		<-w.started
		w.cutFor(16 * time.Second) // longer than scheduling.kill_grace, but shorter than the lease
		require.Equal(t, api.TimedOut, w.state())

		for range 3 {
			require.NoError(t, second(w.direct.Jobs().Run(t.Context(), "", "report", nil)))
		}
		time.Sleep(1500 * time.Millisecond)
		require.Len(t, w.started, 2, "the runs that have started in its two slots")
	})
}

func TestOnlyAFailureAtShutdownFailsARun(t *testing.T) {
	for name, test := range map[string]struct {
		do   func(test, application, handler context.Context) error
		want string
	}{
		"grace period ends": {want: api.Lost, do: func(_, _, handler context.Context) error {
			<-handler.Done()
			return errors.New("the report is incomplete")
		}},
		"handler hangs": {want: api.TimedOut, do: func(test, _, _ context.Context) error {
			<-test.Done()
			return nil
		}},
		"application's error": {want: api.Lost, do: func(_, application, _ context.Context) error { return application.Err() }},
		"application's cause": {want: api.Lost, do: func(_, application, _ context.Context) error { return context.Cause(application) }},
		"handler fails":       {want: api.Failed, do: func(_, _, _ context.Context) error { return errors.New("no such customer") }},
		"handler completes": {want: api.Succeeded, do: func(_, _, handler context.Context) error {
			<-handler.Done()
			time.Sleep(time.Minute)
			return nil
		}},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			j := newReportJob(t, client.JobSpec{OnLost: "fail", Timeout: operation.Duration(5 * time.Minute)})
			run := j.start(nil)

			application, stop := context.WithCancelCause(t.Context())
			defer stop(nil)
			require.NoError(t, j.client.Jobs().Work(application, client.JobWorker{Queues: []string{"work"}, Do: func(ctx context.Context, _ *client.JobRun) error {
				stop(errors.New("a new version is being deployed"))
				return test.do(t.Context(), application, ctx)
			}}))
			require.Equal(t, test.want, j.after(time.Second, run).State)
		})
	}
}

func TestCanceledErrorWithoutAShutdownFailsARun(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		run := startJob(t, func(context.Context, *client.JobRun) error { return context.Canceled })
		require.Equal(t, api.Failed, run("").State)
	})
}
