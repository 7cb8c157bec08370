package simulation

import (
	"context"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// startCommands checks the cluster's part in executing a command at most once. Like the real agent, a host
// skips the tasks whose keys it knows, so a retried dispatch or a redelivery must never get a new key.
func startCommands(w *workload) (check func()) {
	const hosts = 2
	var journal table[string] // task keys by host and command
	for range hosts {
		startAgent(w, func(ctx context.Context, a *actor, assignment *api.Assignment) error {
			for _, task := range assignment.Tasks {
				a.record(nil, "receive %s with key %s", task.Command, task.Key)
				if key, again := journal.put(a.name+"/"+task.Command, task.Key); again && key != task.Key {
					w.Errorf("%s executed %s twice, with the keys %s and %s", a.name, task.Command, key, task.Key)
				}

				time.Sleep(200 * time.Millisecond)
				if _, err := client.Call(ctx, a.Client, &api.ReportResult, &api.ResultReport{ID: task.ID, Key: task.Key, Outcome: api.OK}); err != nil {
					return err
				}
			}
			return nil
		})
	}

	var dispatched table[uint64]
	a := w.newActor("operator", anyNode)
	a.repeat(700*time.Millisecond, func(ctx context.Context, name string) {
		command, err := a.Hosts().Dispatch(ctx, api.DispatchRequest{
			Selector: api.Selector{Labels: agentLabels(w)}, Message: api.Message{Command: name}, Pacing: api.Pacing{Expire: operation.Duration(time.Minute)},
		})
		if a.note(err, "dispatch %s", name) {
			dispatched.put(name, command.ID)
		}
	})

	// No fault outlasts a command's timeout, so all of them must succeed.
	return func() {
		for name, id := range dispatched.all() {
			results := 0
			for result, err := range w.admin.Hosts().Follow(wait.Context(w), id) {
				require.NoError(w, err, name)
				assert.Equal(w, api.OK, result.State, "outcome of %s on %s", name, result.Host)
				assert.Contains(w, journal.all(), result.Host+"/"+name)
				results++
			}
			assert.Equal(w, hosts, results, "results of %s", name)
		}
	}
}
