package scheduling

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/command"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// benchReplica is a replica that applies each proposal to a bench at once, and runs no leader loops.
type benchReplica struct {
	replica.Replica
	*bench
	t *testing.T
}

func newBenchReplica(t *testing.T) *benchReplica {
	b := &benchReplica{bench: newBench(t, t.TempDir()+"/state", time.Now()), t: t}
	t.Cleanup(func() { require.NoError(t, b.m.Close()) })
	_, err := b.Propose(t.Context(), state.SetClusterVersion(state.MaxClusterVersion))
	require.NoError(t, err)
	return b
}

func (b *benchReplica) View(context.Context, replica.Consistency) (*state.View, replica.Lag, error) {
	return b.m.View(), replica.Lag{}, nil
}

func (b *benchReplica) Written(tables ...state.TableID) (at, revision uint64) {
	return b.m.Written(tables...)
}

func (b *benchReplica) Propose(_ context.Context, cmd command.Command) (replica.Result, error) {
	b.index++
	cmd.Time = time.Now().UnixNano()
	results, err := b.m.ApplyEntry(b.index, 1, command.AppendBatch(nil, []command.Command{cmd}))
	if err != nil {
		return replica.Result{}, err
	}
	return replica.Result{Data: results[0].Data}, results[0].Err
}

// addWorker registers a user's worker for the queue default/q, and returns its holder ID.
func (b *benchReplica) addWorker(user string) uint64 {
	h := table.Holder{Area: "default", Lanes: []string{workerLane("default", "q")}, Slots: 1, Owner: owner.Owner{User: user}}
	joined, err := propose[table.Joined](b.t.Context(), b, table.KindJoin, &table.Join{Holder: h, TTL: 60_000})
	require.NoError(b.t, err)
	return joined.Holder
}

// addJob stores a job for the queue default/q without validating its input.
func (b *benchReplica) addJob(name, input string) {
	stored, err := marshalSpec(&api.JobSpec{Target: api.Target{Worker: &api.WorkerTarget{Queue: "q", Input: input}}}, nil)
	require.NoError(b.t, err)
	job := table.Definition{Area: "default", Name: name, Definition: stored, Rules: table.Rules{Lane: workerLane("default", "q")}}
	b.apply(b.t, table.KindSet, &table.Set{Jobs: []table.Definition{job}})
}

// addRun starts a run, which then waits for a worker.
func (b *benchReplica) addRun(job string) table.RunKey {
	started, err := propose[table.Started](b.t.Context(), b, table.KindStart, &table.Start{Area: "default", Name: job})
	require.NoError(b.t, err)
	return table.RunKey{Job: started.Job, Run: started.First}
}
