package scheduling

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
)

func holderKey(id uint64) []byte { return binary.BigEndian.AppendUint64(nil, id) }

func hashText(parts ...string) uint64 { return xxh3.HashString(strings.Join(parts, "\x00")) }

func notFound(kind, name string) error {
	return errs.New(errs.NotFound, "%s %q not found", kind, name).With(errs.Detail{Field: kind, Value: name})
}

func shownStamp(s *table.Stamp) api.Changed {
	return api.Changed{Revision: s.Revision, Updated: time.Unix(0, s.Time).UTC(), Actor: s.Actor}
}

var outcomes = []string{
	table.Blocked: api.Waiting, table.Ready: api.Waiting, table.Running: api.Running, table.Succeeded: api.Succeeded, table.Failed: api.Failed,
	table.TimedOut: api.TimedOut, table.Lost: api.Lost, table.Killed: api.Killed, table.Skipped: api.Skipped,
}

// findJob reads a job by its name.
func findJob(v *state.View, area, name string) (job uint32, head *table.Head, plan *table.Plan, err error) {
	job, ok := table.FindJob(v, area, name)
	if !ok {
		return 0, nil, nil, notFound("job", area+"/"+name)
	}
	head, plan, _, err = table.ReadJob(v, job)
	return job, head, plan, err
}

func shownState(v *state.View, job uint32, head *table.Head, plan *table.Plan) api.JobState {
	shown := api.JobState{Paused: plan.Paused, Running: int(plan.Active + plan.Blocked), Failures: plan.Failures}
	if plan.Next > 0 && !plan.Replan && !plan.Paused {
		shown.Next, shown.Moved = timeOf(plan.Next), plan.Moved
	}
	if plan.LastRun > 0 {
		shown.LastRun, shown.LastOutcome = formatRun(table.RunKey{Job: job, Run: plan.LastRun}, false), outcomes[plan.LastOutcome]
		shown.LastEnded = timeOf(plan.LastEnded)
	}
	for _, n := range head.Rules.After {
		if len(plan.Met) > 0 && !slices.Contains(plan.Met, n.Job) {
			shown.Unmet = append(shown.Unmet, n.Area+"/"+n.Name)
		}
	}
	return shown
}

func (s *Service) shownJob(v *state.View, job uint32, head *table.Head, plan *table.Plan) (*api.Job, error) {
	stored, _, err := table.ReadVersion(v, job, head.Version)
	if err != nil {
		return nil, err
	}
	spec, err := shownSpec(stored.Definition)
	if err != nil {
		return nil, err
	}
	shown := &api.Job{Area: head.Area, Name: head.Name, JobSpec: *spec, Version: head.Version, State: shownState(v, job, head, plan), Changed: shownStamp(&head.Stamp)}
	shown.State.Owner, shown.State.Blocked = stored.EffectiveOwner().User, owner.Reason(s.checkJobOwner(head.Area, head.Name, &stored, &spec.Target))

	// The leader works the next time out right after a change. Who asks before gets the same.
	if plan.Replan && !plan.Paused {
		if f, ok := decide(max(millis(s.clock.Now()), plan.Cursor), head, plan, s.schedulesOf(v, job, head)); ok && f.Next > 0 {
			shown.State.Next, shown.State.Moved = timeOf(f.Next), f.Moved
		}
	}
	return shown, nil
}

// GetJob gives a job with its state.
func (s *Service) GetJob(ctx context.Context, r *api.JobRequest) (*api.Job, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	job, head, plan, err := findJob(view, api.AreaOf(r.Area), r.Job)
	if err != nil {
		return nil, err
	}
	return s.shownJob(view, job, head, plan)
}

// SetJob creates or changes a job.
func (s *Service) SetJob(ctx context.Context, r *api.SetJobRequest) (*api.Job, error) {
	area := api.AreaOf(r.Area)
	view, err := s.view(ctx, !hasSecrets(&r.JobSpec)) // secrets are compared with the newest version
	if err != nil {
		return nil, err
	}
	d, err := s.buildDefinition(ctx, view, area, r.Job, &r.JobSpec, new(int))
	view.Release()
	if err != nil {
		return nil, err
	}
	if err := expectJSON(ctx, len(d.Definition)); err != nil {
		return nil, err
	}

	d.IfRevision = r.IfRevision
	set := table.Set{Jobs: []table.Definition{*d}}
	if set.Owner, err = s.owners.Caller(ctx); err != nil {
		return nil, err
	}
	if _, _, err := replica.SubmitFor[table.Outcome](ctx, s.replica, table.KindSet, &set); err != nil {
		return nil, err
	}
	return s.GetJob(ctx, &api.JobRequest{Area: area, Job: r.Job, Stale: true})
}

// expectJSON declares the response of a step of a transaction: n bytes, and the state that is shown with them.
func expectJSON(ctx context.Context, n int) error {
	const stateBytes = 512
	return operation.ExpectResponse(ctx, n+stateBytes, n+stateBytes)
}

// DeleteJob deletes a job with its history.
func (s *Service) DeleteJob(ctx context.Context, r *api.DeleteJobRequest) (*api.Deleted, error) {
	set := table.Set{Delete: []table.Deletion{{Area: api.AreaOf(r.Area), Name: r.Job, IfRevision: r.IfRevision}}}
	_, res, err := replica.SubmitFor[table.Outcome](ctx, s.replica, table.KindSet, &set)
	return &api.Deleted{Revision: res.Revision}, err
}

// chooser tells whether a job fits a choice.
func chooser(c *api.Choice) (func(head *table.Head) bool, error) {
	want := map[string]string{}
	for _, label := range c.Labels {
		name, value, ok := strings.Cut(label, "=")
		if !ok {
			return nil, errs.Invalid("labels", label, "NAME=VALUE, such as team=shop")
		}
		want[name] = value
	}
	return func(head *table.Head) bool { return hasLabels(head.Rules.Labels, want) }, nil
}

func hasLabels(labels, want map[string]string) bool {
	for name, value := range want {
		if have, ok := labels[name]; !ok || have != value {
			return false
		}
	}
	return true
}

// eachJob calls fn for the jobs that fit, until it returns false.
func eachJob(v *state.View, c *api.Choice, after []byte, fn func(key []byte, job uint32, head *table.Head, plan *table.Plan) bool) error {
	fits, err := chooser(c)
	if err != nil {
		return err
	}
	table.EachJob(v, c.Area, c.Prefix, after, func(key []byte, job uint32) bool {
		head, plan, ok, readErr := table.ReadJob(v, job)
		if err = readErr; err != nil {
			return false
		}
		return !ok || !fits(head) || fn(key, job, head, plan)
	})
	return err
}

// eachShownJob is eachJob without those that the caller of a list may not see.
func eachShownJob(ctx context.Context, v *state.View, c *api.Choice, after []byte, fn func(key []byte, job uint32, head *table.Head, plan *table.Plan) bool) error {
	sight := sightOf(ctx)
	return eachJob(v, c, after, func(key []byte, job uint32, head *table.Head, plan *table.Plan) bool {
		return !sight.Shows(head.Area+"/"+head.Name) || fn(key, job, head, plan)
	})
}

// sightOf gives the jobs that a list may show, as AREA/NAME.
func sightOf(ctx context.Context) *auth.Sight { return auth.SightOf(ctx, "scheduling", "job") }

// mayReadJob tells whether an answer may show a job that its request did not demand.
func (s *Service) mayReadJob(ctx context.Context, area, name string) bool {
	return auth.May(auth.Unconfirmed(ctx), s.auth, api.GetJob.Needs(&api.JobRequest{Area: area, Job: name}))
}

// mayWriteJobs asks whether the caller may change jobs, which may be of any area.
func (s *Service) mayWriteJobs(ctx context.Context, v *state.View, jobs []uint32) error {
	var demands []auth.Demand
	for _, job := range jobs {
		head, ok, err := table.ReadHead(v, job)
		if err != nil {
			return err
		}
		if ok {
			demands = append(demands, auth.Demand{Action: auth.Write, Resource: api.JobResource(head.Area, head.Name)})
		}
	}
	return auth.Ask(ctx, s.auth, demands)
}

// JobOf gives the job of a run, as this node knows it.
func (s *Service) JobOf(ctx context.Context, run string) (area, name string, ok bool) {
	k, _, err := parseRun(run)
	if err != nil {
		return "", "", false
	}
	err = s.withView(ctx, func(v *state.View) error {
		head, _, found, err := table.ReadJob(v, k.Job)
		if found {
			area, name, ok = head.Area, head.Name, true
		}
		return err
	})
	return area, name, ok && err == nil
}

// ListJobs gives a page of jobs.
func (s *Service) ListJobs(ctx context.Context, r *api.ListJobsRequest) (*api.JobList, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)

	page := &api.JobList{Jobs: []api.Job{}}
	var last []byte
	var bad error
	err = eachShownJob(ctx, view, &r.Choice, r.Cursor(), func(key []byte, job uint32, head *table.Head, plan *table.Plan) bool {
		if r.Only == "failing" && plan.Failures == 0 || r.Only == "running" && plan.Active == 0 || r.Only == "paused" && !plan.Paused {
			return true
		}
		if operation.IsPageFull(&r.Page, page.Jobs) {
			page.GoOnAt(last)
			return false
		}

		shown, err := s.shownJob(view, job, head, plan)
		if bad = err; err != nil {
			return false
		}
		page.Jobs, last = append(page.Jobs, *shown), slices.Clone(key)
		return true
	})
	return page, cmp.Or(err, bad, view.Cut())
}

// ListVersions gives the definitions of a job, the newest first.
func (s *Service) ListVersions(ctx context.Context, r *api.VersionsRequest) (*api.VersionList, error) {
	view, err := s.view(ctx, false)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	job, _, _, err := findJob(view, api.AreaOf(r.Area), r.Job)
	if err != nil {
		return nil, err
	}

	below := uint64(0)
	if cursor := r.Cursor(); len(cursor) == 8 {
		below = binary.BigEndian.Uint64(cursor)
	}
	page := &api.VersionList{Versions: []api.Version{}}
	var newer []byte // whose difference from the next one is still to be told
	var bad error
	err = table.EachVersion(view, job, below, func(number uint64, stored *table.Version) bool {
		if newer != nil {
			page.Versions[len(page.Versions)-1].Diff = diff(stored.Definition, newer)
		}
		if operation.IsPageFull(&r.Page, page.Versions) {
			page.GoOnAt(holderKey(number + 1))
			return false
		}
		spec, err := shownSpec(stored.Definition)
		if bad = err; err != nil {
			return false
		}
		page.Versions = append(page.Versions, api.Version{Version: number, Spec: *spec, Changed: shownStamp(&stored.Stamp)})
		newer = stored.Definition
		return true
	})
	return page, cmp.Or(err, bad)
}

// Rollback gives a job the definition of a former version.
func (s *Service) Rollback(ctx context.Context, r *api.RollbackRequest) (*api.Job, error) {
	area := api.AreaOf(r.Area)
	var spec *api.JobSpec
	err := s.withView(ctx, func(v *state.View) error {
		job, _, _, err := findJob(v, area, r.Job)
		if err != nil {
			return err
		}
		stored, found, err := table.ReadVersion(v, job, r.Version)
		if err == nil && found != r.Version {
			err = errs.New(errs.NotFound, "version: %s has no version %d; the last %d are kept", r.Job, r.Version, table.MaxVersions).With(errs.Detail{Field: "version"})
		}
		if err == nil {
			spec, err = s.openSpec(area, r.Job, stored.Definition)
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	if err := auth.Ask(ctx, s.auth, api.NeedsOfTarget(&spec.Target)); err != nil {
		return nil, err
	}
	if err := s.mayRestoreSecrets(ctx, area, r.Job, spec); err != nil {
		return nil, err
	}

	job, err := s.SetJob(ctx, &api.SetJobRequest{Area: area, Job: r.Job, JobSpec: *spec, IfRevision: r.IfRevision})
	if err == nil && !s.mayReadJob(ctx, area, r.Job) {
		job.JobSpec = api.JobSpec{}
	}
	return job, err
}

// mayRestoreSecrets guards a rollback. A version brings back its secrets with the destination that they
// were given for. But if parameters steer that destination, a run that was checked against the present
// version could start under the restored one.
func (s *Service) mayRestoreSecrets(ctx context.Context, area, job string, spec *api.JobSpec) error {
	usesParams := slices.ContainsFunc(destinationActions(spec), func(a string) bool { return namedInput.MatchString(a) || wholeInput.MatchString(a) })
	if !usesParams || !hasSecrets(spec) || s.ownsSecrets(ctx, area) {
		return nil
	}
	return errs.New(errs.Forbidden, "version: this version of %s has secrets, and parameters determine its destination; set the job with its secrets again, or roll back with admin permission on secret/%s/*", job, area).
		With(errs.Detail{Field: "version"})
}

// Pause pauses or resumes jobs.
func (s *Service) Pause(ctx context.Context, r *api.PauseRequest) (*api.Paused, error) {
	view, err := s.view(ctx, false)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	var jobs []uint32
	if r.Job != "" {
		job, _, _, err := findJob(view, api.AreaOf(r.Area), r.Job)
		if err != nil {
			return nil, err
		}
		if jobs = []uint32{job}; r.Below {
			jobs = below(view, job)
			if err := s.mayWriteJobs(ctx, view, jobs[1:]); err != nil {
				return nil, err
			}
		}
	} else {
		err = eachJob(view, &r.Choice, nil, func(_ []byte, job uint32, _ *table.Head, plan *table.Plan) bool {
			if plan.Paused != r.Paused {
				jobs = append(jobs, job)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}

	answer := &api.Paused{Jobs: []api.JobName{}}
	if len(jobs) > table.MaxSet { // no part has the whole result, and a retry changes the jobs that are left
		ctx = replica.Continued(ctx)
	}
	for part := range slices.Chunk(jobs, table.MaxSet) {
		changed, res, err := replica.SubmitFor[table.Places](ctx, s.replica, table.KindPause, &table.Pause{Jobs: part, Paused: r.Paused})
		if err != nil && len(answer.Jobs) > 0 {
			return nil, replica.Partial(err, "%d of %d jobs were changed", len(answer.Jobs), len(jobs))
		}
		if err != nil {
			return nil, err
		}
		for _, at := range changed.At {
			if head, ok, err := table.ReadHead(view, part[at]); err == nil && ok {
				answer.Jobs = append(answer.Jobs, api.JobName{Area: head.Area, Name: head.Name})
			}
			answer.Revision = res.Revision
		}
	}
	return answer, nil
}

// below gives a job and all that run after it, directly or not.
func below(v *state.View, job uint32) []uint32 {
	all := []uint32{job}
	for i := 0; i < len(all); i++ {
		table.EachDependent(v, all[i], func(after uint32) {
			if !slices.Contains(all, after) {
				all = append(all, after)
			}
		})
	}
	return all
}
