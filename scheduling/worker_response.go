package scheduling

import (
	"context"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

// maxWorkerResponseBytes is the size at which a response to a worker is full. It counts inputs,
// parameters and the work of rendering them.
const maxWorkerResponseBytes = 4 << 20

// workerResponse is a response to a worker that is being built.
type workerResponse struct {
	*api.Polled
	bytes    int
	traced   bool                  // the worker can decode the traces of runs
	deferred []table.RunKey        // runs that did not fit
	failed   []table.AttemptResult // runs whose input cannot be rendered, or whose owner may not run them
	missed   []table.AttemptResult // runs that the worker may no longer begin

	unusedSlots uint64 // see workerChanges
}

// addAssignment renders a run and adds it to resp.Runs, or else to resp.deferred, resp.missed or resp.failed.
func (s *Service) addAssignment(v *state.View, k table.RunKey, run *table.Run, resp *workerResponse) error {
	if len(resp.Runs) >= api.MaxReport || resp.bytes >= maxWorkerResponseBytes {
		resp.deferred = append(resp.deferred, k)
		return nil
	}

	head, _, err := table.ReadHead(v, k.Job)
	if err != nil {
		return err
	}
	now := millis(s.clock.Now())
	deadline, err := workerDeadline(v, &head.Rules, k, run, now)
	if err != nil {
		return err
	}
	if now >= deadline.At {
		resp.missed = append(resp.missed, missedResult(k, run, deadline))
		return nil
	}

	a, err := s.renderer.loadAssignment(v, k, run)
	if err != nil {
		return err
	}

	texts, b, err := s.renderer.renderForWorker(a)
	resp.bytes += b.output + b.work
	if err == nil {
		err = s.checkRunOwner(v, a)
	}
	if err != nil {
		resp.failed = append(resp.failed, table.AttemptResult{Key: k, Token: run.Token, Outcome: table.Failed, Reason: reasonOf(err)})
		return nil
	}

	s.observeDispatchDelay(run)
	assigned := a.forWorker(texts.input, resp.traced)
	assigned.Timeout = timeLeft(head.Rules.Timeout, run.Started, now)
	if deadline.At != table.Never {
		assigned.StartWithin = durationOf(deadline.At - now)
	}

	for name, value := range assigned.Params {
		resp.bytes += len(name) + len(value)
	}
	resp.Runs = append(resp.Runs, assigned)
	return nil
}

// forWorker returns the assignment as a worker gets it, without its deadlines.
func (a *assignment) forWorker(input string, traced bool) api.Assignment {
	assigned := api.Assignment{
		Run: a.vars.Run, Token: a.run.Token, Area: a.vars.Area, Job: a.vars.Job, Due: a.vars.Due, Attempt: a.run.Attempt,
		Params: a.vars.Params, Input: input,
	}

	if traced {
		assigned.Traceparent = a.run.Trace.Parent
		assigned.Tracestate = a.run.Trace.State
	}
	if a.run.Shards > 0 {
		assigned.Shard = a.vars.Shard
		assigned.Shards = a.vars.Shards
	}
	if target := a.spec.Target.Worker; target != nil {
		assigned.Queue = target.Queue
	}
	return assigned
}

// failUndeliverable submits the failures in resp.failed.
func (s *Service) failUndeliverable(ctx context.Context, resp *workerResponse) error {
	_, err := s.results.submit(context.WithoutCancel(ctx), resp.failed)
	return err
}
