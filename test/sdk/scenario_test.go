package sdk_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	jobs "nekoq/scheduling/api"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

var runnerNames = flag.String("runners",
	"go,python,python-asyncio,typescript,released-go,released-python,released-typescript",
	"the runners of TestScenarios")

func runnerCommand(t *testing.T, name string) *exec.Cmd {
	if sdk, ok := strings.CutPrefix(name, "released-"); ok {
		return releasedRunner(t, sdk)
	}

	switch name {
	case "python":
		return python(t, "tests/scenario.py")
	case "python-asyncio":
		return python(t, "tests/scenario.py", "--asyncio")
	case "typescript":
		return node(t, "node", "test/scenario.mjs")
	}
	require.Equal(t, "go", name, "unknown runner")
	return command(t, ".", os.Args[0])
}

// stage is a cluster with all runners. Each scenario leaves it as it found it.
type stage struct {
	*harness.Cluster
	runners []*runner
}

var scenarios = []struct {
	name string
	play func(*stage)
}{
	{"no-fault", (*stage).write},
	{"leader-killed", (*stage).killLeader},
	{"all-nodes-restarted", (*stage).restartAll},
	{"token-expired", (*stage).expireTokens},
	{"consumer-cut-off", (*stage).cutOffConsumers},
	{"response-lost", (*stage).loseResponses},
	{"cut-off", (*stage).cutOff},
	{"worker-cut-off", (*stage).cutOffWorkers},
	{"run-timed-out", (*stage).timeOutRuns},
	{"assignment-late", (*stage).delayAssignments},
	{"process-replaced", (*stage).replaceProcesses},
	{"node-behind", (*stage).strandWatches},
}

func TestScenarios(t *testing.T) {
	t.Parallel()
	s := &stage{Cluster: harness.StartCluster(t, bin, "naming.ready_after=1s", "scheduling.worker_lease=10s")}
	s.MustNekoq("auth", "role", "set", "application", "--rule", "allow read,write *")
	for name := range strings.SplitSeq(*runnerNames, ",") {
		s.runners = append(s.runners, startRunner(s.Cluster, name, runnerCommand(t, name)))
	}
	for _, r := range s.runners {
		r.await("ready", r.name)
		r.await("config", "initial")
		r.send("lock", r.name, "600")
		r.finish()
	}

	for _, scenario := range scenarios {
		start := time.Now()
		t.Log(scenario.name)
		scenario.play(s)
		s.check(scenario.name)
		t.Log("passed in", time.Since(start).Round(time.Millisecond))
	}
	s.shutDown()
}

// write gives every runner work, so that a fault that follows meets requests in flight.
func (s *stage) write() {
	for _, r := range s.runners {
		for range 10 {
			r.send("invoice")
			r.publish()
			r.put()
		}
	}
}

func (s *stage) killLeader() {
	leader := s.Leader()
	s.write()
	leader.Kill()
	s.write()
	s.check("leader-down")
	s.Restart(leader)
}

func (s *stage) restartAll() {
	s.write()
	for _, n := range s.Nodes {
		n.Kill()
	}
	s.write()

	for _, n := range s.Nodes {
		require.NoError(s.T, n.Start())
	}
	for _, n := range s.Nodes {
		n.WaitReady(s.T)
	}
}

// expireTokens ends all access tokens at once, and their streams and long polls. Waiting for them to
// expire would take a minute, the shortest auth.token_ttl.
func (s *stage) expireTokens() {
	s.write()
	s.MustNekoq("auth", "rotate", "--now")
	s.write()
}

func (s *stage) loseResponses() {
	for _, r := range s.runners {
		r.loseResponse("invoice", func() { r.send("invoice") }, func(ctx context.Context, done int) error {
			// Only taking a number shows how many have been taken.
			number, err := s.Client.Numgen().Next(ctx, r.name)
			require.NoError(s.T, err)
			r.invoices = append(r.invoices, number)
			if number == strconv.Itoa(done+len(r.invoices)) {
				return errors.New("the runner has not taken its number")
			}
			return nil
		})
		r.loseResponse("put", r.put, func(ctx context.Context, done int) error {
			_, err := s.Client.KV().Get(ctx, r.keys[done])
			return err
		})
		r.loseResponse("publish", r.publish, func(ctx context.Context, done int) error {
			if r.stored(ctx) == done {
				return errors.New("the message is not stored")
			}
			return nil
		})
	}
}

// loseResponse delays the responses to a runner, and breaks its connections as soon as a command has
// taken effect. It repeats that if the response was quicker. done counts the earlier commands of the kind.
func (r *runner) loseResponse(command string, send func(), tookEffect func(ctx context.Context, done int) error) {
	for delay, lost := 250*time.Millisecond, false; !lost; delay *= 2 {
		done := r.asked[command]
		r.eachLink(func(l *faultproxy.Link) { l.Delay(faultproxy.Back, delay) })
		send()
		r.until(command+" takes effect", func(ctx context.Context) error { return tookEffect(ctx, done) })

		r.eachLink((*faultproxy.Link).Cut)
		lost = len(r.printed(command)) == done
		r.eachLink((*faultproxy.Link).Heal)
		r.finish()
	}
}

// cutOff checks that the loss of a lock is signalled without a word from a server.
func (s *stage) cutOff() {
	for _, r := range s.runners {
		r.send("lock", r.name+"-short", "5")
	}
	for _, r := range s.runners {
		r.finish()
		r.eachLink(func(l *faultproxy.Link) { l.Stall(faultproxy.Out) })
	}
	for _, r := range s.runners {
		r.await("lost", r.name+"-short")
	}
	for _, r := range s.runners {
		r.eachLink((*faultproxy.Link).Heal)
	}
	s.write()
}

// check verifies that nothing was lost so far, and that every loop still works.
func (s *stage) check(step string) {
	for _, r := range s.runners {
		s.MustNekoq("config", "publish", "default/"+r.name+"/value", step)
	}
	for _, r := range s.runners {
		r.checkWorker(step)
		r.checkWrites()
		r.await("config", step)
		r.checkRegistration()

		lock, err := s.Client.Locks().Holder(s.T.Context(), r.name)
		require.NoError(s.T, err)
		require.NotZero(s.T, lock.Token, "%s no longer holds its lock", r.name)
		require.NotContains(s.T, r.printed("lost"), r.name)
	}
}

func (r *runner) checkWrites() {
	r.finish()
	r.await("message", r.messages...) // at least once
	require.Equal(r.T, len(r.messages), r.stored(r.T.Context()), "%s: each message is stored once", r.name)

	r.await("key", r.keys...)
	require.Equal(r.T, r.keys, r.printed("key"), "%s: each event arrives once, in order", r.name)

	taken := slices.Concat(r.printed("invoice"), r.invoices)
	want := make([]string, len(taken))
	for i := range want {
		want[i] = strconv.Itoa(i + 1)
	}
	require.ElementsMatch(r.T, want, taken, "%s: invoice numbers have no gaps", r.name)
}

// stored counts the messages of the runner's topic.
func (r *runner) stored(ctx context.Context) int {
	audit, err := r.Client.MQ().GetQueue(ctx, r.name+"-audit")
	require.NoError(r.T, err)
	return int(audit.Groups[0].Published)
}

func (r *runner) checkWorker(step string) {
	ctx, job := r.T.Context(), r.name+"-"+step
	_, err := r.Client.Jobs().Set(ctx, "default", job, client.JobSpec{Target: jobs.Target{Worker: &jobs.WorkerTarget{Queue: r.name}}, OnLost: "retry"})
	require.NoError(r.T, err)
	run, err := r.Client.Jobs().Run(ctx, "default", job, nil)
	require.NoError(r.T, err)

	r.await("run", job)
	r.until("the run has succeeded", func(ctx context.Context) error {
		now, err := client.Call(ctx, r.Client, &jobs.GetRun, &jobs.RunRequest{Run: run.ID})
		if err == nil && now.State != "succeeded" {
			err = errors.New(now.State)
		}
		return err
	})
}

func (r *runner) checkRegistration() {
	r.until("it is registered and finds itself", func(ctx context.Context) error {
		r.send("lookup")
		r.finish()
		found := r.printed("lookup")
		if last := found[len(found)-1]; last != "1" {
			return fmt.Errorf("it finds %s instances", last)
		}
		return r.wantInstances(ctx, 1)
	})
}

func (r *runner) wantInstances(ctx context.Context, want int) error {
	found, err := r.Client.Naming().Query(ctx, client.QueryInstances{Service: r.name})
	if err == nil && len(found.Instances) != want {
		err = fmt.Errorf("%d instances are registered", len(found.Instances))
	}
	return err
}

func (s *stage) shutDown() {
	for _, r := range s.runners {
		require.NoError(s.T, r.stdin.Close())
	}
	for _, r := range s.runners {
		wait.Receive(s.T, r.name+" exits", r.ended)
		assert.Zero(s.T, r.cmd.ProcessState.ExitCode(), r.name)

		lock, err := s.Client.Locks().Holder(s.T.Context(), r.name)
		require.NoError(s.T, err)
		assert.Zero(s.T, lock.Token, "%s did not release its lock", r.name)
		s.Eventually(r.name+" is deregistered", func(ctx context.Context) error { return r.wantInstances(ctx, 0) })
	}
}
