package commands

import (
	"context"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// inquiryFeed asks a host, once on each stream, about the commands whose outcome the cluster has assumed.
//
// An inquiry is the task without any time left, which no agent executes. An agent that has the result is
// already reporting it, and one that has never begun the command refuses it. Either report ends the assumption.
func inquiryFeed() agents.Feed {
	var sent map[uint64]bool
	return func(_ context.Context, view *state.View, host *table.Host, next *api.Assignment) error {
		var unsent []uint64
		stillAssumed := map[uint64]bool{}
		err := table.ScanAssumptions(view, host.Name, func(a *table.Assumption) {
			if sent[a.Command] {
				stillAssumed[a.Command] = true
			} else {
				unsent = append(unsent, a.Command)
			}
		})
		if err != nil {
			return err
		}

		isFirstMessage := sent == nil
		sent = stillAssumed
		for _, id := range unsent {
			task, err := inquiryAbout(view, id)
			if err != nil {
				return err
			}
			if isFirstMessage { // an agent whose journal was deleted must not claim that it never began the task
				next.Open = append(next.Open, task.Key)
			}
			if len(next.Tasks) < maxTasksPerMessage {
				next.Tasks = append(next.Tasks, *task)
				sent[id] = true
			}
		}
		return nil
	}
}

func inquiryAbout(view *state.View, id uint64) (*api.Task, error) {
	c, err := table.GetCommand(view, id)
	if err != nil {
		return nil, err
	}
	spec, err := table.GetSpec(view, id)
	if err != nil {
		return nil, err
	}

	task := &api.Task{ID: id, Key: c.TaskKey(), Message: spec.Message}
	task.Input = nil
	return task, nil
}

// linkAttempt copies into a command what its request says about the work that it is an attempt of.
func linkAttempt(view *state.View, r *api.DispatchRequest, spec *table.Spec) error {
	if !r.StartBy.IsZero() {
		spec.StartBy = r.StartBy.UnixNano()
	}
	if !r.Deadline.IsZero() {
		spec.Deadline = r.Deadline.UnixNano()
		spec.Series = r.Series
	}
	if r.RetryOf == 0 {
		return nil
	}

	earlier, err := table.GetSpec(view, r.RetryOf)
	if errs.Has(err, errs.NotFound) {
		return nil // it was pruned, and so were its results
	}
	if err != nil {
		return err
	}
	spec.RepeatsSuccesses = r.RepeatsSuccesses
	spec.Origin = earlier.OriginOf(r.RetryOf)

	_, err = table.GetCommand(view, spec.Origin)
	if errs.Has(err, errs.NotFound) { // successes are recorded only under a command that is kept
		spec.Origin = r.RetryOf
		return nil
	}
	return err
}

// originKey returns the task key of the first command that a retry repeats, or "".
func originKey(view *state.View, spec *table.Spec) (string, error) {
	if spec.Origin == 0 {
		return "", nil
	}
	origin, err := table.GetCommand(view, spec.Origin)
	if errs.Has(err, errs.NotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return origin.TaskKey(), nil
}
