package client_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// cutOffWorker is a worker behind a proxy, which has started a run and waits for its cancellation.
type cutOffWorker struct {
	t       *testing.T
	direct  *client.Client
	link    *faultproxy.Link
	run     string
	started chan *client.JobRun
	stopped chan struct{}
}

func startCutOffWorker(t *testing.T, spec client.JobSpec) *cutOffWorker {
	return startProxiedWorker(t, spec, func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	})
}

// startProxiedWorker is startCutOffWorker with another handler.
func startProxiedWorker(t *testing.T, spec client.JobSpec, handle func(context.Context) error) *cutOffWorker {
	node := nodes.Local(t)
	w := &cutOffWorker{t: t, direct: node.Client(), started: make(chan *client.JobRun, 10), stopped: make(chan struct{}, 10)}
	w.link = faultproxy.New(func(ctx context.Context) (net.Conn, error) {
		return loopback.For(t).Dial(ctx, node.Config.Native.Listen)
	})
	t.Cleanup(w.link.Close)
	proxied := nodes.Connect(t, client.Config{Endpoints: []string{"proxy"}, Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
		near, far := net.Pipe()
		return near, w.link.Carry(ctx, far)
	}})

	w.setJob(spec)
	do := func(ctx context.Context, run *client.JobRun) error {
		w.started <- run
		defer func() { w.stopped <- struct{}{} }()
		return handle(ctx)
	}
	runUntilCleanup(t, proxied.Jobs().Work, client.JobWorker{Queues: []string{"work"}, Slots: 2, Do: do})

	run, err := w.direct.Jobs().Run(t.Context(), "", "report", nil)
	require.NoError(t, err)
	w.run = run.ID
	return w
}

func (w *cutOffWorker) setJob(spec client.JobSpec) {
	spec.Target = client.JobTarget{Worker: &api.WorkerTarget{Queue: "work"}}
	require.NoError(w.t, second(w.direct.Jobs().Set(w.t.Context(), "", "report", spec)))
}

func (w *cutOffWorker) cutFor(d time.Duration) {
	w.link.Stall(faultproxy.Out)
	w.link.Stall(faultproxy.Back)
	time.Sleep(d)
	w.link.Heal()
}

func (w *cutOffWorker) state() string {
	run, err := w.direct.Jobs().GetRun(w.t.Context(), w.run)
	require.NoError(w.t, err)
	return run.State
}

func TestCutOffWorkerStopsBeforeItsRunPassesOn(t *testing.T) {
	for name, spec := range map[string]client.JobSpec{
		"lease":   {OnLost: "fail"},
		"timeout": {OnLost: "fail", Timeout: operation.Duration(3 * time.Second)},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				w := startCutOffWorker(t, spec)
				run := <-w.started
				w.link.Stall(faultproxy.Out)
				w.link.Stall(faultproxy.Back)

				<-w.stopped
				time.Sleep(run.StopTime())
				require.Equal(t, api.Running, w.state())

				w.link.Heal()
				time.Sleep(time.Minute)
				require.NotEqual(t, api.Running, w.state())
				require.Empty(t, w.started, "the interrupted attempt is not delivered again")

				require.NoError(t, second(w.direct.Jobs().Run(t.Context(), "", "report", nil)))
				<-w.started
			})
		})
	}
}

func TestNewerRunWaitsForACutOffWorker(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startCutOffWorker(t, client.JobSpec{Concurrency: api.Replace})
		run := <-w.started
		w.link.Stall(faultproxy.Out)
		w.link.Stall(faultproxy.Back)
		require.NoError(t, second(w.direct.Jobs().Run(t.Context(), "", "report", nil)))

		<-w.stopped
		time.Sleep(run.StopTime())
		require.Equal(t, api.Running, w.state())
		w.link.Heal()
	})
}

func TestShortCutDoesNotStopARun(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startCutOffWorker(t, client.JobSpec{})
		<-w.started
		w.link.Stall(faultproxy.Back)
		time.Sleep(12 * time.Second)
		w.link.Heal()

		time.Sleep(time.Minute)
		require.Empty(t, w.stopped)
	})
}

func TestRunThatItsWorkerStopsHasTimedOut(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startCutOffWorker(t, client.JobSpec{Timeout: operation.Duration(2500 * time.Millisecond)})
		<-w.stopped
		time.Sleep(time.Second)
		require.Equal(t, api.TimedOut, w.state())
	})
}

func TestWorkerReportsItsResultIfItsLeaseHasSurvived(t *testing.T) {
	for want, result := range map[string]error{api.Succeeded: nil, api.Lost: errors.New("interrupted")} {
		t.Run(want, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				w := startProxiedWorker(t, client.JobSpec{OnLost: "fail"}, func(ctx context.Context) error {
					<-ctx.Done()
					time.Sleep(time.Minute)
					return result
				})
				<-w.started
				w.cutFor(24 * time.Second)

				<-w.stopped
				time.Sleep(time.Second)
				require.Equal(t, want, w.state())
			})
		})
	}
}

func TestAttemptWaitsUntilTheEarlierHandlerIsAbandoned(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startProxiedWorker(t, client.JobSpec{}, func(context.Context) error {
			<-t.Context().Done()
			return nil
		})
		first := <-w.started
		w.cutFor(time.Minute)

		time.Sleep(first.StopTime())
		require.Empty(t, w.started)

		time.Sleep(time.Minute)
		require.Len(t, w.started, 1)
		require.EqualValues(t, 2, (<-w.started).Attempt)
	})
}

func TestWorkerFollowsARaisedTimeout(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startCutOffWorker(t, client.JobSpec{Timeout: operation.Duration(8 * time.Second)})
		<-w.started
		began := time.Now()
		time.Sleep(3 * time.Second)
		w.setJob(client.JobSpec{Timeout: operation.Duration(time.Minute)})

		<-w.stopped
		require.InDelta(t, 60, time.Since(began).Seconds(), 2)
		time.Sleep(time.Second)
		require.Equal(t, api.TimedOut, w.state())
	})
}

func TestFailureThatIsReportedLateRemainsAFailure(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startProxiedWorker(t, client.JobSpec{Timeout: operation.Duration(3 * time.Second)}, func(context.Context) error {
			time.Sleep(time.Second)
			return errors.New("no such file")
		})
		<-w.started
		w.cutFor(5 * time.Second)

		time.Sleep(time.Second)
		require.Equal(t, api.Failed, w.state())
	})
}

func TestWorkerBeginsNoRunAfterStartWithin(t *testing.T) {
	for name, routing := range map[string]api.Routing{"whole": {}, "shards": {Mode: "shard", Shards: 2}} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				spec := client.JobSpec{StartWithin: operation.Duration(time.Second), Routing: routing}
				w := startProxiedWorker(t, spec, func(context.Context) error { return nil })
				time.Sleep(2 * time.Second)
				require.Equal(t, api.Succeeded, w.state())
				begun := len(w.started)

				w.link.Stall(faultproxy.Back)
				run, err := w.direct.Jobs().Run(t.Context(), "", "report", nil)
				require.NoError(t, err)
				w.run = run.ID
				w.cutFor(2 * time.Second)

				time.Sleep(time.Second)
				require.Equal(t, api.Skipped, w.state())
				require.Len(t, w.started, begun)
			})
		})
	}
}

func TestLaterShardsBeginAfterStartWithin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		spec := client.JobSpec{StartWithin: operation.Duration(time.Second), Routing: api.Routing{Mode: "shard", Shards: 3}}
		w := startProxiedWorker(t, spec, func(context.Context) error {
			time.Sleep(2 * time.Second)
			return nil
		})

		time.Sleep(10 * time.Second)
		require.Equal(t, api.Succeeded, w.state())
		require.Len(t, w.started, 3)
	})
}
