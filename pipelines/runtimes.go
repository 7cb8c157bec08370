package pipelines

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// states are the states of tasks. That of a pipeline is the first which one of its tasks has.
var states = []string{api.Failed, api.Pending, api.Starting, api.Running, api.Stopped, api.Complete}

// Poll records a runtime's heartbeat, and waits for a change of its assignment.
func (s *Service) Poll(ctx context.Context, r *api.PollRequest) (*api.Assignment, error) {
	switch {
	case r.Name == "" || strings.ContainsFunc(r.Name, unicode.IsControl):
		return nil, errs.Invalid("name", r.Name, "1 to 128 bytes without control characters")
	case r.Instance == "":
		return nil, errs.Invalid("instance", r.Instance, "1 to 64 bytes")
	}
	if err := api.CheckLabels("labels", r.Labels); err != nil {
		return nil, err
	}
	for i := range r.Reports {
		if reported := r.Reports[i].State; !slices.Contains(states, reported) {
			return nil, errs.Invalid("reports.state", reported, "one of "+strings.Join(states, ", "))
		}
	}
	return callPoll.on(ctx, s, r)
}

// Resume returns what a task has committed, once its queue and topics can be used.
func (s *Service) Resume(ctx context.Context, r *api.Lease) (*api.Checkpoint, error) {
	var checkpoint api.Checkpoint
	var spec *api.Spec
	err := replica.WithView(ctx, s.deps.Replica, replica.Linearizable, func(view *state.View) error {
		t, err := table.Leased(view, r)
		if err != nil {
			return err
		}
		if t.Failed() {
			return errs.New(errs.FailedPrecond, "%s", t.Failure.Reason).With(errs.Detail{Field: "state", Value: api.Failed})
		}
		checkpoint = api.Checkpoint{
			Batch: t.Batch, Position: bytes.Clone(t.Position), Complete: t.Complete,
			Delivery: bytes.Clone(t.Delivery), KeepsDelivery: true,
		}

		e, err := table.Get(view, r.Pipeline)
		if err == nil {
			spec, err = storedSpec(&e.Pipeline)
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	problems, err := s.messagingProblems(ctx, r.Pipeline, spec)
	if err != nil {
		return nil, err
	}
	if len(problems) > 0 && !checkpoint.Complete {
		return nil, errPending(problems[0])
	}
	return &checkpoint, nil
}

func errPending(p api.Problem) error {
	return errs.New(errs.Conflict, "%s", problemText(p)).With(errs.Detail{Field: p.Field})
}

// Commit advances a task.
func (s *Service) Commit(ctx context.Context, r *api.CommitRequest) (*operation.Empty, error) {
	if replica.IsStep(ctx) {
		if err := s.checkTopicsKeep(ctx, r.Pipeline); err != nil {
			return nil, err
		}
	}
	_, err := replica.Submit(ctx, s.deps.Replica, table.KindCommit, record.Encode((*table.Commit)(r)))
	return &operation.Empty{}, err
}

// checkTopicsKeep holds a running task back when one of its topics has lost its last queue.
func (s *Service) checkTopicsKeep(ctx context.Context, pipeline string) error {
	var spec *api.Spec
	err := s.readPipeline(ctx, replica.Stale, pipeline, func(_ *state.View, e *table.Entry) (err error) {
		spec, err = storedSpec(&e.Pipeline)
		return err
	})
	if err != nil {
		return ignore(err, errs.NotFound) // the applier rejects the token
	}

	problems, err := s.topicProblems(ctx, spec)
	if len(problems) > 0 {
		return errPending(problems[0])
	}
	return err
}

// Fail stores the permanent failure of a task.
func (s *Service) Fail(ctx context.Context, r *api.FailRequest) (*operation.Empty, error) {
	if r.Reason == "" {
		return nil, errs.Invalid("reason", r.Reason, "1 to 4096 bytes")
	}
	_, err := replica.Submit(ctx, s.deps.Replica, table.KindFail, record.Encode((*table.Fail)(r)))
	return &operation.Empty{}, err
}

// ReportProbe passes the result of a probe to the request that waits for it.
func (s *Service) ReportProbe(ctx context.Context, r *api.ProbeResult) (*operation.Empty, error) {
	return callFinishProbe.on(ctx, s, r)
}

// ListRuntimes lists the connected runtimes.
func (s *Service) ListRuntimes(ctx context.Context, _ *operation.Empty) (*api.RuntimeList, error) {
	var r runtimesRequest
	s.needed.Notify()
	if s.deps.BuiltIn { // it may start only now
		r.Wait = shareOfDeadline(ctx, 2*time.Second)
	}
	return callRuntimes.on(ctx, s, &r)
}
