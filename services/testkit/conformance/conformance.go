// Package conformance is the test suite that every implementation of replica.Replica must pass. It runs
// against services/replica/local, and against Raft with one and with three nodes.
//
// Only tests import it.
package conformance

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// Group holds the running replicas of one state machine.
type Group struct {
	Replicas []replica.Replica
	// Stop shuts replica i down and waits for it.
	Stop func(i int)
}

// Make starts a new group that has the appliers of package register. It calls before on each replica
// before the replica starts.
type Make func(t *testing.T, before func(r replica.Replica)) *Group

// Run runs the suite in virtual time.
func Run(t *testing.T, newGroup Make) {
	for _, c := range []struct {
		name string
		test func(*testing.T, *Group)
	}{
		{"WritesAreSeenEverywhere", writesAreVisibleEverywhere},
		{"StaleViewsReflectResponses", staleViewsReflectResponses},
		{"ResultsMatchTheirCommands", resultsMatchTheirCommands},
		{"RejectionsKeepDetailsAndChangeNothing", rejectionsKeepDetailsAndChangeNothing},
		{"RetriesGetTheFirstResult", retries},
		{"ConcurrentWritersLoseNothing", concurrentWriters},
		{"ViewsDoNotChange", viewsDoNotChange},
		{"StaleViewsReportTheirLag", staleViews},
		{"EndedContextsFailCalls", endedContexts},
		{"BadCommandsAreRejected", badCommands},
		{"LargeCommands", largeCommands},
		{"TimeNeverGoesBack", timeIsMonotonic},
		{"CallersMayReuseTheirMemory", memoryReuse},
		{"StoppedReplicasRejectWrites", stopping},
		{"HeldCommandsShareTheNextEntry", heldCommandsShareTheNextEntry},
		{"WaitsEndOnTime", waitsEndOnTime},
		{"RetriesAreNotWithdrawn", retriesAreNotWithdrawn},
		{"StoppingWithdrawsOptionalCommands", stoppingWithdrawsOptionalCommands},
	} {
		virtual.Run(t, c.name, func(t *testing.T) { c.test(t, newGroup(t, func(replica.Replica) {})) })
	}

	virtual.Run(t, "LeaderLoops", func(t *testing.T) { leaderLoops(t, newGroup) })
}

func get(t *testing.T, ctx context.Context, r replica.Replica, key string) string {
	t.Helper()
	v, _, err := r.View(ctx, replica.Linearizable)
	require.NoError(t, err)
	defer v.Release()
	return register.Get(v, key)
}

func propose(t *testing.T, ctx context.Context, r replica.Replica, cmd command.Command) replica.Result {
	t.Helper()
	res, err := r.Propose(ctx, cmd)
	require.NoError(t, err)
	return res
}

func writesAreVisibleEverywhere(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	var last replica.Result
	for i, r := range g.Replicas {
		value := fmt.Sprintf("from %d", i)
		res := propose(t, ctx, r, register.Put("k", value))
		require.Greater(t, res.Index, last.Index)
		require.Equal(t, last.Revision+1, res.Revision)
		require.True(t, res.Changed)
		last = res
		for _, o := range g.Replicas {
			require.Equal(t, value, get(t, ctx, o, "k"))
			v, _, err := o.View(ctx, replica.Linearizable)
			require.NoError(t, err)
			require.GreaterOrEqual(t, v.Index(), res.Index)
			require.Equal(t, res.Revision, v.Revision())
			v.Release()
		}
	}
}

// staleViewsReflectResponses checks that, once a replica has responded to a command, even its stale views
// include that command's outcome.
func staleViewsReflectResponses(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	stale := func(r replica.Replica) string {
		v, _, err := r.View(ctx, replica.Stale)
		require.NoError(t, err)
		defer v.Release()
		return register.Get(v, "k")
	}

	for i := range 50 {
		value := fmt.Sprint(i)
		for _, r := range g.Replicas {
			propose(t, ctx, r, register.Put("k", value))
			require.Equal(t, value, stale(r), "after a write")
		}

		// A rejection also reveals state: here, that the key has a different value.
		propose(t, ctx, g.Replicas[0], register.Put("k", "new"))
		for _, r := range g.Replicas[1:] {
			_, err := r.Propose(ctx, register.CAS("k", value, "never"))
			require.Equal(t, errs.RevisionMismatch, errs.CodeOf(err))
			require.Equal(t, "new", stale(r), "after a rejection")
		}
	}
}

func resultsMatchTheirCommands(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	var wg sync.WaitGroup
	for w := range 32 {
		r := g.Replicas[w%len(g.Replicas)]
		wg.Go(func() {
			key, old := fmt.Sprintf("k%d", w), ""
			for i := range 20 {
				value := fmt.Sprintf("%d.%d", w, i)
				res, err := r.Propose(ctx, register.Put(key, value))
				if err != nil || string(res.Data) != old {
					t.Errorf("result %q, %v; want %q", res.Data, err, old)
					return
				}
				old = value
			}
		})
	}
	wg.Wait()
}

func rejectionsKeepDetailsAndChangeNothing(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	before := propose(t, ctx, g.Replicas[0], register.Put("k", "a"))
	for _, r := range g.Replicas {
		_, err := r.Propose(ctx, register.Fail())
		e := errs.From(err)
		require.Equal(t, errs.InvalidArgument, e.Code)
		require.Equal(t, []errs.Detail{{Field: "value", Value: "bad", Limit: "good"}}, e.Details)
		_, err = r.Propose(ctx, register.CAS("k", "b", "c"))
		require.Equal(t, errs.RevisionMismatch, errs.CodeOf(err), "%v", err)
		require.Equal(t, "a", get(t, ctx, r, "k"))
	}
	after := propose(t, ctx, g.Replicas[0], register.Put("k", "d"))
	require.Equal(t, before.Revision+1, after.Revision)
}

func retries(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	res := propose(t, ctx, g.Replicas[0], state.OpenSession(0))
	session, err := state.SessionID(res.Data)
	require.NoError(t, err)
	cmd := register.Append("log", "x")
	cmd.RequestID = command.RequestID{Session: session, Seq: 1}
	first := propose(t, ctx, g.Replicas[0], cmd)
	for _, r := range g.Replicas {
		retried := propose(t, ctx, r, cmd)
		require.Equal(t, first.Data, retried.Data)
		require.Equal(t, first.Revision, retried.Revision)
	}
	require.Equal(t, "x", get(t, ctx, g.Replicas[0], "log"))
	cmd.Session += 1000
	_, err = g.Replicas[0].Propose(ctx, cmd)
	require.Equal(t, errs.SessionExpired, errs.CodeOf(err))
}

func concurrentWriters(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	const writers, writesPerWriter = 64, 25
	var wg sync.WaitGroup
	for w := range writers {
		r := g.Replicas[w%len(g.Replicas)]
		wg.Go(func() {
			for range writesPerWriter {
				if _, err := r.Propose(ctx, register.Append("all", string(rune('0'+w)))); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()

	for _, r := range g.Replicas {
		all := get(t, ctx, r, "all")
		for w := range writers {
			require.Equal(t, writesPerWriter, strings.Count(all, string(rune('0'+w))))
		}
	}
}

func viewsDoNotChange(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	r := g.Replicas[len(g.Replicas)-1]
	propose(t, ctx, r, register.Put("k", "old"))
	v, _, err := r.View(ctx, replica.Linearizable)
	require.NoError(t, err)
	defer v.Release()
	propose(t, ctx, r, register.Put("k", "new"))
	require.Equal(t, "new", get(t, ctx, r, "k"))
	require.Equal(t, "old", register.Get(v, "k"))
}

func staleViews(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	propose(t, ctx, g.Replicas[0], register.Put("k", "v"))
	for _, r := range g.Replicas {
		require.Equal(t, "v", get(t, ctx, r, "k")) // makes r catch up
		v, lag, err := r.View(ctx, replica.Stale)
		require.NoError(t, err)
		require.Equal(t, "v", register.Get(v, "k"))
		v.Release()
		require.True(t, lag.Known)
		require.Less(t, lag.Age, 20*time.Second)
	}
}

func endedContexts(t *testing.T, g *Group) {
	for _, r := range g.Replicas {
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		_, err := r.Propose(canceled, register.Put("never", "x"))
		require.Equal(t, errs.Canceled, errs.CodeOf(err), "%v", err)
		_, _, err = r.View(canceled, replica.Linearizable)
		require.Equal(t, errs.Canceled, errs.CodeOf(err), "%v", err)
		_, _, err = r.View(canceled, replica.Stale)
		require.Equal(t, errs.Canceled, errs.CodeOf(err), "%v", err)

		expired, cancel := context.WithDeadline(context.Background(), time.Now().Add(-time.Second))
		_, err = r.Propose(expired, register.Put("never", "x"))
		require.Equal(t, errs.DeadlineExceeded, errs.CodeOf(err), "%v", err)
		cancel()
	}
	require.Empty(t, get(t, wait.Context(t), g.Replicas[0], "never"))
}

func badCommands(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	for _, r := range g.Replicas {
		_, err := r.Propose(ctx, command.Command{})
		require.Equal(t, errs.Internal, errs.CodeOf(err))
		cmd := register.Put("k", "v")
		cmd.Actor = strings.Repeat("a", 256)
		_, err = r.Propose(ctx, cmd)
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
		_, err = r.Propose(ctx, register.Put("k", strings.Repeat("v", 33<<20)))
		require.Equal(t, errs.TooLarge, errs.CodeOf(err))
	}
}

func largeCommands(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	for i, r := range g.Replicas {
		value := strings.Repeat(fmt.Sprint(i), 4<<20) // exceeds the size limit of a batch
		propose(t, ctx, r, register.Put("big", value))
		require.Equal(t, value, get(t, ctx, r, "big"))
	}
}

func timeIsMonotonic(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	var last int64
	for i := range 20 {
		r := g.Replicas[i%len(g.Replicas)]
		cmd := register.Put("k", "v")
		cmd.Time = -1 // ignored
		propose(t, ctx, r, cmd)
		v, _, err := r.View(ctx, replica.Linearizable)
		require.NoError(t, err)
		require.GreaterOrEqual(t, v.Time(), last)
		last = v.Time()
		v.Release()
	}
	require.InDelta(t, time.Now().UnixNano(), last, float64(time.Minute))
}

func memoryReuse(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	for i, r := range g.Replicas {
		cmd := register.Put("k", fmt.Sprintf("value %d", i))
		propose(t, ctx, r, cmd)
		clear(cmd.Payload)
		require.Equal(t, fmt.Sprintf("value %d", i), get(t, ctx, r, "k"))
	}
}

func stopping(t *testing.T, g *Group) {
	ctx := wait.Context(t)
	propose(t, ctx, g.Replicas[0], register.Put("k", "v"))
	for i, r := range g.Replicas {
		g.Stop(i)
		_, err := r.Propose(ctx, register.Put("k", "w"))
		require.Equal(t, errs.ShuttingDown, errs.CodeOf(err), "%v", err)
	}
}

// leaderLoops checks that an OnLeader function runs on the leader with its term, and that shutdown waits
// for the function to return.
func leaderLoops(t *testing.T, newGroup Make) {
	type run struct {
		id   string
		term uint64
	}

	started, ended := make(chan run, 16), make(chan run, 16)
	g := newGroup(t, func(r replica.Replica) {
		r.OnLeader("test", func(ctx context.Context, term uint64) {
			started <- run{r.NodeID(), term}
			<-ctx.Done()
			ended <- run{r.NodeID(), term}
		})
	})

	ctx := wait.Context(t)
	first := wait.Receive(t, "a leader loop begins", started)

	for i, r := range g.Replicas {
		propose(t, ctx, r, register.Put("k", "v"))
		id, term := r.Leader()
		require.Equal(t, first.id, id)
		require.Equal(t, first.term, term)
		require.Equal(t, r.NodeID() == first.id, r.IsLeader())
		if r.NodeID() == first.id {
			defer func() {
				g.Stop(i)
				select {
				case last := <-ended:
					require.Equal(t, first, last)
				default:
					t.Error("the leader stopped before its loop had ended")
				}
			}()
		}
	}
}
