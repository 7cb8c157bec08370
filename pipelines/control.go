package pipelines

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"nekoq/internal/latency"
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/credential"
	"nekoq/pipelines/internal/table"
	"nekoq/pipelines/steps"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// probeTime limits every probe but a verification, after the wait for a runtime.
const probeTime = time.Minute

// control returns the operation that starts, stops, restarts or resets a pipeline.
func (s *Service) control(kind command.Kind) func(context.Context, *api.Ref) (*api.Pipeline, error) {
	return func(ctx context.Context, r *api.Ref) (*api.Pipeline, error) {
		return s.submit(ctx, kind, r.Name, &table.Ref{Name: r.Name})
	}
}

// submit submits a command for a pipeline, and describes the pipeline afterwards.
func (s *Service) submit(ctx context.Context, kind command.Kind, name string, payload record.Fields) (*api.Pipeline, error) {
	if _, err := replica.Submit(ctx, s.deps.Replica, kind, record.Encode(payload)); err != nil {
		return nil, err
	}
	return s.describe(ctx, replica.Stale, name)
}

// Delete deletes a pipeline and its queue in one command. A replication slot is dropped before that, so
// that an interrupted request leaves a stopped pipeline rather than a forgotten slot.
func (s *Service) Delete(ctx context.Context, r *api.Ref) (*api.Deleted, error) {
	payload := &table.Delete{Name: r.Name}
	spec := new(api.Spec)
	var id string
	var hasSlot bool
	err := s.readPipeline(ctx, replica.Linearizable, r.Name, func(_ *state.View, e *table.Entry) (err error) {
		payload.Base, id, hasSlot = e.Revision, e.ID, e.HoldsLog
		spec, err = storedSpec(&e.Pipeline)
		return err
	})
	if ignore(err, errs.NotFound) != nil { // the applier tells a retry from a mistake
		return nil, err
	}

	if hasSlot && replica.DraftOf(ctx) != nil {
		return nil, errs.New(errs.FailedPrecond,
			"dropping its replication slot cannot be part of a transaction; run nekoq pipeline delete %s first", r.Name)
	}
	if hasSlot {
		if _, err := replica.Submit(replica.Continued(ctx), s.deps.Replica, table.KindStop, record.Encode(&table.Ref{Name: r.Name})); err != nil {
			return nil, err
		}
		if payload.Leftovers, err = s.cleanUp(ctx, r.Name); err != nil {
			payload.Leftovers = []string{slotLeftover(id, err)}
		}
	}

	result, err := s.commit(ctx, table.KindDelete, payload, nil /* checker */, func() ([]write, error) {
		return s.planRelease(ctx, r.Name, &spec.Source, &api.Source{})
	})
	switch {
	case err != nil && hasSlot:
		return nil, replica.Partial(err, "pipeline %q was stopped to drop its replication slot", r.Name)
	case err != nil:
		return nil, err
	}
	deleted, err := decodeResult[table.Delete](result)
	return &api.Deleted{Leftovers: deleted.Leftovers}, err
}

// cleanUp has a runtime drop the replication slot of a stopped pipeline.
func (s *Service) cleanUp(ctx context.Context, name string) (leftovers []string, err error) {
	hasRun := false
	err = s.readPipeline(ctx, replica.Stale, name, func(_ *state.View, e *table.Entry) error {
		hasRun = e.Tasks[0].Token != 0
		return nil
	})
	if err != nil || !hasRun {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, shareOfDeadline(ctx, s.cfg.RuntimeWait+probeTime))
	defer cancel()
	result, err := s.probePipeline(ctx, name, api.ProbeCleanup)
	if err != nil || result.Deleted == nil {
		return nil, err
	}
	return result.Deleted.Leftovers, nil
}

func slotLeftover(id string, cause error) string {
	return fmt.Sprintf("The replication slot may still hold back the log of the source database (%.2000s). Run there: "+
		"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE starts_with(slot_name, 'nekoq_%s_'); DROP PUBLICATION IF EXISTS nekoq_%s;",
		errs.From(cause).Message, id, id)
}

// shareOfDeadline shortens a wait, so that the request has time left to respond.
func shareOfDeadline(ctx context.Context, wait time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(wait, time.Until(deadline)*3/4)
	}
	return wait
}

// Check reports what keeps a pipeline from running.
func (s *Service) Check(ctx context.Context, r *api.Ref) (*api.Checked, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RuntimeWait+probeTime)
	defer cancel()

	task, err := s.probeTask(ctx, r.Name, api.ProbeCheck)
	if err != nil {
		return nil, err
	}
	repairs, others, err := s.allMessagingProblems(ctx, r.Name, &task.Spec)
	if err != nil {
		return nil, err
	}
	result, err := s.probe(ctx, api.Probe{Kind: api.ProbeCheck, Task: task})
	if err != nil {
		return nil, err
	}
	problems := append([]api.Problem{}, slices.Concat(repairs, others, result.Checked.Problems)...)

	// The probe has no position, so only the task knows of a lost slot or a bad record.
	p, err := s.Get(ctx, r)
	if err != nil {
		return nil, err
	}
	if p.State == api.Failed {
		problems = append(problems, api.Problem{Field: "state", Message: "the pipeline has failed: " + p.Reason})
	}
	return &api.Checked{Runtime: result.Runtime, Problems: problems}, nil
}

// Try runs steps on samples.
func (s *Service) Try(ctx context.Context, r *api.TryRequest) (*api.Tried, error) {
	ctx = withCallersTurn(ctx)
	if err := steps.ValidateContext(ctx, r.Steps); err != nil {
		return nil, err
	}
	for i := range r.Steps {
		if r.Steps[i].Plugin != nil {
			return nil, inField(fmt.Sprintf("steps[%d].plugin", i),
				errs.New(errs.InvalidArgument, "plug-in steps cannot be tried; leave the step out"))
		}
	}
	if !steps.NeedsRuntime(r.Steps) {
		return steps.Try(ctx, r)
	}

	ctx, cancel := context.WithTimeout(ctx, s.cfg.RuntimeWait+probeTime)
	defer cancel()
	result, err := s.probe(ctx, api.Probe{Kind: api.ProbeTry, Try: &api.TryRequest{Steps: r.Steps, Events: r.Events}})
	if err != nil {
		return nil, err
	}
	result.Tried.Results = append([]api.TryResult{}, result.Tried.Results...)
	return result.Tried, nil
}

// probeTask returns a pipeline as a probe carries it.
func (s *Service) probeTask(ctx context.Context, name, kind string) (task *api.Task, err error) {
	err = s.readPipeline(ctx, replica.Linearizable, name, func(view *state.View, e *table.Entry) error {
		if kind == api.ProbeVerify || kind == api.ProbeSchema { // their results have keys and columns
			if err := s.requireSourceAccess(ctx, view, &e.Pipeline); err != nil {
				return err
			}
		}
		r, err := s.resolveStored(ctx, view, &e.Pipeline)
		if err != nil {
			return err
		}

		check := s.checkApproval
		if kind == api.ProbeCleanup {
			check = s.checkCleanup
		}
		if err := check(e, r); err != nil {
			return errs.New(errs.FailedPrecond, "pipeline %q is blocked: %s", name, errs.From(err).Message)
		}
		task = new(r.task(&e.Pipeline))
		if kind == api.ProbeVerify && task.Spec.Source.File != nil {
			task.Position = bytes.Clone(e.Tasks[0].Position)
		}
		return nil
	})
	return task, err
}

func (s *Service) probePipeline(ctx context.Context, name, kind string) (*api.ProbeResult, error) {
	task, err := s.probeTask(ctx, name, kind)
	if err != nil {
		return nil, err
	}
	return s.probe(ctx, api.Probe{Kind: kind, Task: task})
}

// probe has a runtime do a probe. Unless that is a cleanup, the result has the field of its kind.
func (s *Service) probe(ctx context.Context, p api.Probe) (*api.ProbeResult, error) {
	s.needed.Notify()
	p.ID = randomID(16)
	request := &probeRequest{Probe: p, Wait: shareOfDeadline(ctx, s.cfg.RuntimeWait), User: auth.FromContext(ctx).Name}

	latency.BeginWait(ctx) // for a runtime
	result, err := callProbe.on(ctx, s, request)
	if err != nil {
		return nil, err
	}
	if p.Task != nil {
		credential.RedactResult(result, credential.Redactor(p.Task).Text)
	}

	switch {
	case result.Error != "":
		return nil, errs.New(errs.FailedPrecond, "%s on runtime %s: %s", p.Kind, result.Runtime, result.Error)
	case p.Kind == api.ProbeCheck && result.Checked == nil, p.Kind == api.ProbeSchema && result.Schema == nil,
		p.Kind == api.ProbeVerify && result.Verified == nil, p.Kind == api.ProbeTry && result.Tried == nil:
		return nil, errs.New(errs.FailedPrecond, "runtime %s returned no result for the %s; upgrade it", result.Runtime, p.Kind)
	}
	return result, nil
}
