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
}

// addAssignment renders a run and adds it to resp.Runs, or else to resp.deferred or resp.failed.
func (s *Service) addAssignment(v *state.View, k table.RunKey, run *table.Run, resp *workerResponse) error {
	if len(resp.Runs) >= api.MaxReport || resp.bytes >= maxWorkerResponseBytes {
		resp.deferred = append(resp.deferred, k)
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
	assigned := api.Assignment{
		Run: a.vars.Run, Token: run.Token, Area: a.vars.Area, Job: a.vars.Job, Due: a.vars.Due, Attempt: run.Attempt,
		Params: a.vars.Params, Input: texts.input,
	}
	if head, ok, _ := table.ReadHead(v, k.Job); ok {
		assigned.Timeout = timeLeft(head.Rules.Timeout, run.Started, millis(s.clock.Now()))
	}
	if resp.traced {
		assigned.Traceparent = run.Trace.Parent
		assigned.Tracestate = run.Trace.State
	}
	if run.Shards > 0 {
		assigned.Shard = a.vars.Shard
		assigned.Shards = a.vars.Shards
	}
	if target := a.spec.Target.Worker; target != nil {
		assigned.Queue = target.Queue
	}
	for name, value := range assigned.Params {
		resp.bytes += len(name) + len(value)
	}
	resp.Runs = append(resp.Runs, assigned)
	return nil
}

// failUndeliverable submits the failures in resp.failed.
func (s *Service) failUndeliverable(ctx context.Context, resp *workerResponse) error {
	_, err := s.results.submit(context.WithoutCancel(ctx), resp.failed)
	return err
}
