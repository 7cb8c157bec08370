package simulation

import (
	"context"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connect"
)

// startPipelines checks that a pipeline writes each message of a queue to a topic exactly once. Two real
// runtimes share its tasks, and lose them in the longer faults.
func startPipelines(w *workload) (check func()) {
	flow := &messageFlow{w: w}
	flow.createQueue("source")
	flow.createQueue("sink")
	spec := api.Spec{Source: api.Source{Queue: "source"}, Sink: api.Sink{Topic: "sink"}, Parallel: 2}
	_, err := w.admin.Pipelines().Apply(w.Context(), "copy", spec, client.ApplyPipelineOptions{})
	require.NoError(w, err)

	for _, member := range []int{0, anyNode} {
		a := w.newActor("runtime", member)
		a.serve(func(ctx context.Context) error {
			return connect.Run(ctx, connect.Options{Client: a.Client, Name: a.name})
		})
	}
	flow.produce(w.newActor("producer", 1), "source")
	flow.produce(w.newActor("producer", anyNode), "source")
	flow.consume(w.newActor("consumer", anyNode), "sink")
	return flow.check
}
