package scheduling

import (
	"context"
	"fmt"
	"strconv"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/memory"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// checkApplyWork aborts an Apply if validating the jobs so far exceeded maxApplyWork, or if ctx has ended.
func checkApplyWork(ctx context.Context, jobs, work int) error {
	if work > maxApplyWork {
		return errs.New(errs.TooLarge,
			"jobs: validating the first %d took %d bytes of work, over the limit of %d per request; apply them in batches",
			jobs, work, maxApplyWork).
			With(errs.Detail{Field: "jobs", Value: strconv.Itoa(work), Limit: strconv.Itoa(maxApplyWork)})
	}
	if err := ctx.Err(); err != nil {
		return errs.From(err)
	}
	return nil
}

// Apply atomically creates and updates a list of jobs, optionally prunes other jobs, and returns the differences.
func (s *Service) Apply(ctx context.Context, req *api.ApplyRequest) (*api.Applied, error) {
	if err := wire.RequireSupportedClient(ctx, "apply jobs"); err != nil {
		return nil, err
	}
	if len(req.Jobs) > api.MaxApply {
		return nil, errs.New(errs.TooManyOps, "jobs: %d in one request, over the limit of %d; apply them in batches",
			len(req.Jobs), api.MaxApply).
			With(errs.Detail{Field: "jobs"})
	}
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	var set table.Set
	if set.Owner, err = s.owners.Caller(ctx); err != nil {
		return nil, err
	}

	applied := &api.Applied{Changes: []api.JobChange{}}
	work, diffBytes, size := 0, 0, int64(0)
	for i := range req.Jobs {
		if err := checkApplyWork(ctx, i, work); err != nil {
			return nil, err
		}
		j := &req.Jobs[i]
		area := api.AreaOf(j.Area)
		d, err := s.buildDefinition(ctx, view, area, j.Name, &j.JobSpec, &work)
		if err != nil {
			e := *errs.From(err)
			e.Message = "job " + area + "/" + j.Name + ": " + e.Message
			return nil, withJobIndex(&e, i)
		}
		set.Jobs = append(set.Jobs, *d)
		change, err := s.describeChange(ctx, view, d, set.Owner.User)
		if err != nil {
			return nil, err
		}
		change.Warning = joinWarnings(
			scheduleWarning(j.Schedule, s.clock.Now(), "en"),
			definitionWarning(view, d, &j.JobSpec, s.clock.Now()),
		)

		// The request's size does not bound the diffs, because a small definition may replace a large one.
		if n := jsonSize(change.Diff) + len(fielddiff.Text(change.Fields)); diffBytes+n > maxDiffBytes {
			change.Diff, change.Fields, change.DiffOmitted = nil, nil, true
		} else {
			diffBytes += n
		}
		size += memory.SizeOf(change)
		if err := memory.FromContext(ctx).Cover(size); err != nil {
			return nil, err
		}
		applied.Changes = append(applied.Changes, *change)
	}

	if set.Delete, applied.More, err = jobsToPrune(view, req.Prune, set.Jobs); err != nil {
		return nil, err
	}
	for _, d := range set.Delete {
		applied.Changes = append(applied.Changes, api.JobChange{Area: d.Area, Name: d.Name, Action: "deleted"})
	}

	// Leave the check to the applier in a transaction, where an earlier step may create what the jobs need.
	if req.DryRun || !replica.IsStep(ctx) {
		if job, err := set.Check(view, s.hasArea, true /* budgeted */); err != nil {
			return nil, withJobIndex(s.hideJobs(ctx, err), job)
		}
	}
	if err := expectJSON(ctx, int(memory.SizeOf(applied))); err != nil {
		return nil, err
	}
	if req.DryRun {
		return applied, nil
	}

	outcome, res, err := replica.SubmitFor[table.SetResult](ctx, s.replica, table.KindSet, &set)
	if err != nil {
		return nil, s.hideJobs(ctx, err)
	}
	for i, b := range outcome.Jobs {
		applied.Changes[i].Action, applied.Changes[i].Version = []string{"unchanged", "created", "changed"}[b.Action], b.Version
	}
	if res.Changed {
		applied.Revision = res.Revision
	}
	return applied, nil
}

// joinWarnings combines two warnings, either of which may be empty.
func joinWarnings(first, second string) string {
	if first == "" || second == "" {
		return first + second
	}
	return first + "; " + second
}

// withJobIndex adds the index of the job at fault to an error, so that the client can name its file and line.
func withJobIndex(err error, index int) error {
	if index < 0 {
		return err
	}
	return errs.From(err).With(errs.Detail{Field: fmt.Sprintf("jobs[%d]", index)})
}

// jobsToPrune returns the jobs that match choice and are not in keep. more is true if they did not all
// fit into one command.
func jobsToPrune(v *state.View, choice *api.Choice, keep []table.Definition) (deletions []table.Deletion, more bool, err error) {
	if choice == nil {
		return nil, false, nil
	}
	kept := map[string]bool{}
	for i := range keep {
		kept[keep[i].Area+"/"+keep[i].Name] = true
	}

	err = eachJob(v, choice, nil, func(_ []byte, _ uint32, head *table.Head, _ *table.Plan) bool {
		if !kept[head.Area+"/"+head.Name] {
			deletions = append(deletions, table.Deletion{Area: head.Area, Name: head.Name})
		}
		return len(deletions) <= table.MaxSet
	})
	return deletions[:min(len(deletions), table.MaxSet)], len(deletions) > table.MaxSet, err
}

// describeChange compares a definition with the job's newest stored version.
func (s *Service) describeChange(ctx context.Context, v *state.View, d *table.Definition, caller string) (*api.JobChange, error) {
	change := &api.JobChange{Area: d.Area, Name: d.Name, Action: "created"}
	job, exists := table.FindJob(v, d.Area, d.Name)
	if !exists {
		change.Diff = diff(nil, d.Definition)
		return change, nil
	}
	old, version, err := table.ReadVersion(v, job, 1<<31)
	if err != nil {
		return nil, err
	}
	change.Action, change.Version = "unchanged", version
	if string(old.Definition) == string(d.Definition) {
		if old.EffectiveOwner().User != caller {
			change.NewOwner = caller
		}
		return change, nil
	}

	change.Action = "changed"
	if s.mayReadJob(ctx, d.Area, d.Name) { // the diff shows the stored definition
		after, err := decodeRedactedSpec(d.Definition)
		if err != nil {
			return nil, err
		}
		earlier := concealLike(after, old.Definition)
		before, _ := decodeRedactedSpec(earlier) // Diff shows an error
		if becomesSecretURL(old.Definition, after) {
			before.Target.HTTP.URL = hidden // both URLs may look alike now, and the change would name no field
		}

		change.Diff = diff(earlier, d.Definition)
		change.Fields = fielddiff.Shorten(fielddiff.Compare(before, after))
	}
	return change, nil
}
