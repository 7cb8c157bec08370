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
	"nekoq/services/wire"
)

func uint64Key(id uint64) []byte { return binary.BigEndian.AppendUint64(nil, id) }

// cursorNumber decodes a page cursor from uint64Key. It returns 0 for the first page.
func cursorNumber(cursor []byte) uint64 {
	if len(cursor) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(cursor)
}

func hashText(parts ...string) uint64 { return xxh3.HashString(strings.Join(parts, "\x00")) }

func notFound(kind, name string) error {
	return errs.New(errs.NotFound, "%s %q not found", kind, name).With(errs.Detail{Field: kind, Value: name})
}

func stampToAPI(s *table.Stamp) api.Changed {
	return api.Changed{Revision: s.Revision, Updated: time.Unix(0, s.Time).UTC(), Actor: s.Actor}
}

var stateNames = []string{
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

// runCounter counts the unfinished runs of jobs. It scans the assigned runs at most once.
type runCounter struct {
	view    *state.View
	running map[uint32]int
}

func (c *runCounter) count(job uint32, plan *table.Plan) (running, waiting int) {
	if plan.Active > 0 && c.running == nil {
		c.running = table.CountRunning(c.view)
	}
	return c.running[job], int(plan.Active+plan.Blocked) - c.running[job]
}

func jobStateToAPI(runs *runCounter, job uint32, head *table.Head, plan *table.Plan) api.JobState {
	running, waiting := runs.count(job, plan)
	out := api.JobState{Paused: plan.Paused, Running: running + waiting, Waiting: waiting, Failures: plan.Failures}
	if plan.Next > 0 && !plan.Replan && !plan.Paused {
		out.Next, out.Moved = timeOf(plan.Next), plan.Moved
	}
	if plan.LastRun > 0 {
		out.LastRun, out.LastOutcome = formatRunID(table.RunKey{Job: job, Run: plan.LastRun}, false /* isPart */), stateNames[plan.LastOutcome]
		out.LastEnded = timeOf(plan.LastEnded)
	}
	if table.HasMissed(runs.view, job, plan) {
		out.MissedRun = formatRunID(table.RunKey{Job: job, Run: plan.LastMissed}, false /* isPart */)
	}
	for _, n := range head.Rules.After {
		if len(plan.Met) > 0 && !slices.Contains(plan.Met, n.Job) {
			out.Unmet = append(out.Unmet, n.Area+"/"+n.Name)
		}
	}
	return out
}

func (s *Service) jobToAPI(v *state.View, runs *runCounter, job uint32, head *table.Head, plan *table.Plan) (*api.Job, error) {
	stored, spec, err := readSpec(v, job, head.Version)
	if err != nil {
		return nil, err
	}
	spec = hideSecrets(spec)
	fillOptions(spec, head)
	out := &api.Job{
		Area:    head.Area,
		Name:    head.Name,
		JobSpec: *spec,
		Version: head.Version,
		State:   jobStateToAPI(runs, job, head, plan),
		Changed: stampToAPI(&head.Stamp),
	}
	out.State.Owner, out.State.Blocked = stored.EffectiveOwner().User, owner.Reason(s.checkJobOwner(head.Area,
		head.Name, &stored, spec))
	out.State.Warning = joinWarnings(
		scheduleWarning(spec.Schedule, s.clock.Now(), "en"),
		missingLimitWarning(v, &head.Rules),
	)

	// The leader computes the next due time shortly after a change. Until then, compute the same value here.
	if plan.Replan && !plan.Paused {
		if f, ok := decide(max(millis(s.clock.Now()), plan.Cursor), head, plan, s.schedulesOf(v, job, head)); ok && f.Next > 0 {
			out.State.Next, out.State.Moved = timeOf(f.Next), f.Moved
		}
	}
	return out, nil
}

// GetJob returns a job with its state.
func (s *Service) GetJob(ctx context.Context, req *api.JobRequest) (*api.Job, error) {
	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	job, head, plan, err := findJob(view, api.AreaOf(req.Area), req.Job)
	if err != nil {
		return nil, err
	}
	return s.jobToAPI(view, &runCounter{view: view}, job, head, plan)
}

// SetJob creates or changes a job.
func (s *Service) SetJob(ctx context.Context, req *api.SetJobRequest) (*api.Job, error) {
	if tooOld := wire.RequireSupportedClient(ctx, "update a job"); tooOld != nil {
		exists, err := replica.Read(ctx, s.replica, replica.Linearizable, func(view *state.View) bool {
			_, exists := table.FindJob(view, api.AreaOf(req.Area), req.Job)
			return exists
		})
		if err != nil || exists {
			return nil, cmp.Or(err, tooOld)
		}
	}
	return s.setJob(ctx, req)
}

// setJob stores the definition in req, whichever client has asked for that.
func (s *Service) setJob(ctx context.Context, req *api.SetJobRequest) (*api.Job, error) {
	area := api.AreaOf(req.Area)
	view, err := s.view(ctx, false /* stale */) // hidden secrets and unset options come from the newest version
	if err != nil {
		return nil, err
	}
	d, err := s.buildDefinition(ctx, view, area, req.Job, &req.JobSpec, new(int))
	if err != nil {
		view.Release()
		return nil, err
	}
	runsWarning := definitionWarning(view, d, &req.JobSpec, s.clock.Now())
	view.Release()

	warning := scheduleWarning(req.Schedule, s.clock.Now(), "en")
	if err := expectJSON(ctx, len(d.Definition)+len(warning)+len(runsWarning)); err != nil {
		return nil, err
	}

	d.IfRevision = req.IfRevision
	set := table.Set{Jobs: []table.Definition{*d}}
	if set.Owner, err = s.owners.Caller(ctx); err != nil {
		return nil, err
	}
	if _, _, err := replica.SubmitFor[table.SetResult](ctx, s.replica, table.KindSet, &set); err != nil {
		return nil, s.hideJobs(ctx, err)
	}

	job, err := s.GetJob(ctx, &api.JobRequest{Area: area, Job: req.Job, Stale: true})
	if err != nil {
		return nil, err
	}
	job.Warning = runsWarning
	return job, nil
}

// expectJSON declares the size of the response when the operation is a step of a transaction: n bytes,
// plus the state of the job or run.
func expectJSON(ctx context.Context, n int) error {
	const stateBytes = 512
	return operation.ExpectResponse(ctx, n+stateBytes, n+stateBytes)
}

// DeleteJob deletes a job with its history.
func (s *Service) DeleteJob(ctx context.Context, req *api.DeleteJobRequest) (*api.Deleted, error) {
	set := table.Set{Delete: []table.Deletion{{Area: api.AreaOf(req.Area), Name: req.Job, IfRevision: req.IfRevision}}}
	_, res, err := replica.SubmitFor[table.SetResult](ctx, s.replica, table.KindSet, &set)
	return &api.Deleted{Revision: res.Revision}, s.hideJobs(ctx, err)
}

// parseLabels turns a list of NAME=VALUE into a map, which is nil for an empty list.
func parseLabels(list []string) (labels map[string]string, err error) {
	for _, label := range list {
		name, value, ok := strings.Cut(label, "=")
		if !ok {
			return nil, errs.Invalid("labels", label, "NAME=VALUE, such as team=shop")
		}
		if labels == nil {
			labels = map[string]string{}
		}
		labels[name] = value
	}
	return labels, nil
}

func hasLabels(labels, want map[string]string) bool {
	for name, value := range want {
		if have, ok := labels[name]; !ok || have != value {
			return false
		}
	}
	return true
}

// eachJob calls fn for the jobs that match c, starting after the key after, until fn returns false.
func eachJob(v *state.View, c *api.Choice, after []byte, fn func(key []byte, job uint32, head *table.Head, plan *table.Plan) bool) error {
	labels, err := parseLabels(c.Labels)
	if err != nil {
		return err
	}
	table.EachJob(v, c.Area, c.Prefix, after, func(key []byte, job uint32) bool {
		head, plan, ok, readErr := table.ReadJob(v, job)
		if err = readErr; err != nil {
			return false
		}
		return !ok || !hasLabels(head.Rules.Labels, labels) || fn(key, job, head, plan)
	})
	return err
}

// eachVisibleJob is eachJob restricted to the jobs that the caller may list.
func eachVisibleJob(
	ctx context.Context, v *state.View, c *api.Choice, after []byte, fn func(key []byte, job uint32, head *table.Head, plan *table.Plan) bool,
) error {
	visible := visibleJobs(ctx)
	return eachJob(v, c, after, func(key []byte, job uint32, head *table.Head, plan *table.Plan) bool {
		return !visible.Shows(head.Area+"/"+head.Name) || fn(key, job, head, plan)
	})
}

// visibleJobs returns the filter for the jobs, named AREA/NAME, that the caller may list. It is nil if
// all are visible.
func visibleJobs(ctx context.Context) *auth.Sight { return auth.SightOf(ctx, "scheduling", "job") }

// mayReadJob reports whether the caller may read a job. It is for responses with data that the gate's
// permission check did not cover.
func (s *Service) mayReadJob(ctx context.Context, area, name string) bool {
	return auth.May(auth.Unconfirmed(ctx), s.auth, api.GetJob.Needs(&api.JobRequest{Area: area, Job: name}))
}

// authorizeJobWrites requires write permission on each of the jobs, which may be in different areas.
func (s *Service) authorizeJobWrites(ctx context.Context, v *state.View, jobs []uint32) error {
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

// JobOf returns the job to which a run ID belongs, from this node's possibly stale state.
func (s *Service) JobOf(ctx context.Context, run string) (area, name string, ok bool) {
	k, _, err := parseRunID(run)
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

// ListJobs returns a page of jobs.
func (s *Service) ListJobs(ctx context.Context, req *api.ListJobsRequest) (*api.JobList, error) {
	if !slices.Contains([]string{"", "failing", "running", "paused"}, req.Only) {
		return nil, errs.Invalid("only", req.Only, "failing, running or paused")
	}

	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)

	page := &api.JobList{Jobs: []api.Job{}}
	runs := &runCounter{view: view}
	var last []byte
	var decodeErr error
	err = eachVisibleJob(ctx, view, &req.Choice, req.Cursor(), func(key []byte, job uint32, head *table.Head, plan *table.Plan) bool {
		if !matchesOnly(view, req.Only, job, plan) {
			return true
		}
		if operation.IsPageFull(&req.Page, page.Jobs) {
			page.GoOnAt(last)
			return false
		}

		out, err := s.jobToAPI(view, runs, job, head, plan)
		decodeErr = err
		if err != nil {
			return false
		}
		page.Jobs = append(page.Jobs, *out)
		last = slices.Clone(key)
		return true
	})
	if err := cmp.Or(err, decodeErr); err != nil {
		return page, err
	}
	return page, view.Cut()
}

// matchesOnly reports whether the option "only" of ListJobs selects the job with this plan.
func matchesOnly(v *state.View, only string, job uint32, plan *table.Plan) bool {
	switch only {
	case "failing":
		return plan.Failures > 0 || table.HasMissed(v, job, plan)
	case "running":
		return plan.Active > 0
	case "paused":
		return plan.Paused
	}
	return true
}

// ListVersions returns a page of a job's versions, newest first, each with its diff from the previous version.
func (s *Service) ListVersions(ctx context.Context, req *api.VersionsRequest) (*api.VersionList, error) {
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	job, _, _, err := findJob(view, api.AreaOf(req.Area), req.Job)
	if err != nil {
		return nil, err
	}

	_, newest, err := newestSpec(view, api.AreaOf(req.Area), req.Job)
	if err != nil {
		return nil, err
	}

	page := &api.VersionList{Versions: []api.Version{}}
	var newer []byte // the definition listed last, whose diff needs the next older version
	var decodeErr error
	err = table.EachVersion(view, job, cursorNumber(req.Cursor()), func(number uint64, stored *table.Version) bool {
		definition := concealLike(newest, stored.Definition)
		if newer != nil {
			page.Versions[len(page.Versions)-1].Diff = diff(definition, newer)
		}
		if operation.IsPageFull(&req.Page, page.Versions) {
			page.GoOnAt(uint64Key(number + 1))
			return false
		}
		spec, err := decodeRedactedSpec(definition)
		decodeErr = err
		if err != nil {
			return false
		}
		page.Versions = append(page.Versions, api.Version{Version: number, Spec: *spec, Changed: stampToAPI(&stored.Stamp)})
		newer = definition
		return true
	})
	return page, cmp.Or(err, decodeErr)
}

// Rollback restores the definition of an earlier version of a job.
func (s *Service) Rollback(ctx context.Context, req *api.RollbackRequest) (*api.Job, error) {
	area := api.AreaOf(req.Area)
	var spec *api.JobSpec
	err := s.withView(ctx, func(v *state.View) error {
		job, head, _, err := findJob(v, area, req.Job)
		if err != nil {
			return err
		}
		stored, found, err := table.ReadVersion(v, job, req.Version)
		if err == nil && found != req.Version {
			err = errs.New(errs.NotFound, "version: %s has no version %d; the last %d are kept", req.Job, req.Version, table.MaxVersions).
				With(errs.Detail{Field: "version"})
		}
		var newest *api.JobSpec
		if err == nil {
			_, newest, err = newestSpec(v, area, req.Job)
		}
		if err == nil {
			spec, err = decryptSpec(s.keys, area, req.Job, concealLike(newest, stored.Definition))
		}
		if err == nil {
			concealURLLike(newest, spec) // decrypting has undone this
			fillOptions(spec, head)      // unset ones would keep the values that are to be undone
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	if err := auth.Ask(ctx, s.auth, append(api.NeedsOfTarget(&spec.Target), api.NeedsOfReferences(area, spec)...)); err != nil {
		return nil, err
	}
	if err := s.authorizeSecretRollback(ctx, area, req.Job, spec); err != nil {
		return nil, err
	}

	job, err := s.setJob(ctx, &api.SetJobRequest{Area: area, Job: req.Job, JobSpec: *spec, IfRevision: req.IfRevision})
	if err == nil && !s.mayReadJob(ctx, area, req.Job) {
		job.JobSpec = api.JobSpec{}
		job.State.Warning, job.Warning = "", "" // they describe the definition
	}
	return job, err
}

// authorizeSecretRollback checks a rollback to a version with secrets. That is normally safe, because the
// secrets return with their original destination. But if parameters determine the destination, a run that
// was checked against the current version could start under the restored one, so the caller must
// administer the area's secrets.
func (s *Service) authorizeSecretRollback(ctx context.Context, area, job string, spec *api.JobSpec) error {
	usesParams := slices.ContainsFunc(destinationActions(spec), func(a string) bool {
		return namedInput().MatchString(a) || wholeInput().MatchString(a)
	})
	if !usesParams || !hasSecrets(spec) || s.isSecretAdmin(ctx, area) {
		return nil
	}
	return errs.New(errs.Forbidden,
		"version: this version of %s has secrets, and parameters determine its destination; set the job with its secrets again, or roll back with admin permission on secret/%s/*", job, area).
		With(errs.Detail{Field: "version"})
}

// Pause pauses or resumes jobs.
func (s *Service) Pause(ctx context.Context, req *api.PauseRequest) (*api.Paused, error) {
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	var jobs []uint32
	if req.Job != "" {
		job, _, _, err := findJob(view, api.AreaOf(req.Area), req.Job)
		if err != nil {
			return nil, err
		}
		jobs = []uint32{job}
		if req.Below {
			jobs = withDependents(view, job)
			if err := s.authorizeJobWrites(ctx, view, jobs[1:]); err != nil {
				return nil, err
			}
		}
	} else {
		err = eachJob(view, &req.Choice, nil, func(_ []byte, job uint32, _ *table.Head, plan *table.Plan) bool {
			if plan.Paused != req.Paused {
				jobs = append(jobs, job)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}

	resp := &api.Paused{Jobs: []api.JobName{}}
	if len(jobs) > table.MaxSet { // several commands: none has the whole result, and a retry changes the remaining jobs
		ctx = replica.Continued(ctx)
	}
	for batch := range slices.Chunk(jobs, table.MaxSet) {
		changed, res, err := replica.SubmitFor[table.Indexes](ctx, s.replica, table.KindPause, &table.Pause{Jobs: batch, Paused: req.Paused})
		if err != nil && len(resp.Jobs) > 0 {
			return nil, replica.Partial(err, "%d of %d jobs were changed", len(resp.Jobs), len(jobs))
		}
		if err != nil {
			return nil, err
		}
		for _, at := range changed.At {
			if head, ok, err := table.ReadHead(view, batch[at]); err == nil && ok {
				resp.Jobs = append(resp.Jobs, api.JobName{Area: head.Area, Name: head.Name})
			}
			resp.Revision = res.Revision
		}
	}
	return resp, nil
}

// withDependents returns job, followed by all jobs that depend on it directly or indirectly.
func withDependents(v *state.View, job uint32) []uint32 {
	all := []uint32{job}
	for i := 0; i < len(all); i++ {
		for _, after := range table.Dependents(v, all[i]) {
			if !slices.Contains(all, after) {
				all = append(all, after)
			}
		}
	}
	return all
}
