package scheduling

import (
	"context"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

// maxHandoutBytes is the size of the inputs and parameters, and of the work on them, at which a response
// to a worker is full.
const maxHandoutBytes = 4 << 20

// handout is one response to a worker while it is built.
type handout struct {
	*api.Polled
	bytes  int
	traced bool           // the worker can decode the traces of runs
	later  []table.RunKey // runs that did not fit
	failed []table.Ending // runs whose input cannot be rendered, or whose owner may not run them
}

// assign adds a run as a worker gets it.
func (s *Service) assign(v *state.View, k table.RunKey, run *table.Run, to *handout) error {
	if len(to.Runs) >= api.MaxReport || to.bytes >= maxHandoutBytes {
		to.later = append(to.later, k)
		return nil
	}
	a, err := s.prepare(v, k, run)
	if err != nil {
		return err
	}

	texts, b, err := s.renderForWorker(a)
	to.bytes += b.output + b.work
	if err == nil {
		err = s.checkRunOwner(v, a)
	}
	if err != nil {
		to.failed = append(to.failed, table.Ending{Key: k, Token: run.Token, Outcome: table.Failed, Reason: reasonOf(err)})
		return nil
	}

	s.countSent(run)
	given := api.Assignment{
		Run: a.known.Run, Token: run.Token, Area: a.known.Area, Job: a.known.Job, Due: a.known.Due, Attempt: run.Attempt, Timeout: a.spec.Timeout,
		Params: a.known.Params, Input: texts.input,
	}
	if to.traced {
		given.Traceparent, given.Tracestate = run.Trace.Parent, run.Trace.State
	}
	if run.Shards > 0 {
		given.Shard, given.Shards = a.known.Shard, a.known.Shards
	}
	if target := a.spec.Target.Worker; target != nil {
		given.Queue = target.Queue
	}
	for name, value := range given.Params {
		to.bytes += len(name) + len(value)
	}
	to.Runs = append(to.Runs, given)
	return nil
}

// failRuns ends the runs that a handout could not give to its worker.
func (s *Service) failRuns(ctx context.Context, h *handout) error {
	_, err := s.settle(context.WithoutCancel(ctx), h.failed)
	return err
}
