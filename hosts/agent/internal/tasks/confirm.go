package tasks

import (
	"context"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/permit"
)

// confirmed waits for the cluster's decision on a task. The result refuses the task, or else calls
// act with the deadline that the cluster has named.
func (r *Runner) confirmed(task *api.Task, act action) action {
	ask := func(ctx context.Context) (*api.Permit, error) {
		return r.Confirm(ctx, &api.TaskRef{ID: task.ID, Key: task.Key})
	}
	response, err := permit.Await(r.accepting, ask)

	return func(ctx context.Context) *api.ResultReport {
		if err == nil && response.Refusal == "" && response.Stale() { // the journal was synced meanwhile
			response, err = permit.Await(r.accepting, ask)
		}
		switch {
		case err != nil:
			return outcome(api.Refused, api.CodeNotStarted, "the agent is stopping")
		case response.Refusal != "":
			return outcome(api.Refused, api.CodeNotStarted, "%s", response.Refusal)
		case response.Deadline.IsZero():
			return act(ctx)
		}

		ctx, cancel := context.WithDeadline(r.ctx, response.Deadline)
		defer cancel()
		return act(ctx)
	}
}
