package scheduling

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/tracecontext"
)

// formatRunID returns the ID of a run, JOB-RUN, or of a part, JOB-RUN.PART.
func formatRunID(k table.RunKey, isPart bool) string {
	id := strconv.FormatUint(uint64(k.Job), 10) + "-" + strconv.FormatUint(k.Run, 10)
	if isPart {
		id += "." + strconv.FormatUint(uint64(k.Part), 10)
	}
	return id
}

func parseRunID(id string) (k table.RunKey, isPart bool, err error) {
	whole, partText, isPart := strings.Cut(id, ".")
	jobText, runText, ok := strings.Cut(whole, "-")
	job, err1 := strconv.ParseUint(jobText, 10, 32)
	run, err2 := strconv.ParseUint(runText, 10, 62)
	number := uint64(0)
	var err3 error
	if isPart {
		number, err3 = strconv.ParseUint(partText, 10, 16)
	}
	if !ok || err1 != nil || err2 != nil || err3 != nil {
		return k, false, errs.Invalid("run", id, "a run ID, such as 12-345")
	}
	return table.RunKey{Job: uint32(job), Run: run, Part: uint16(number)}, isPart, nil
}

var causeNames = []string{
	table.BySchedule:   "schedule",
	table.ByHand:       "hand",
	table.ByBackfill:   "backfill",
	table.ByDependency: "dependency",
}

func durationOf(ms uint64) operation.Duration {
	return operation.Duration(time.Duration(ms) * time.Millisecond)
}

// openRunToAPI converts an unfinished run, or one of its parts, for a response.
func openRunToAPI(head *table.Head, k table.RunKey, run *table.Run, isPart bool) api.Run {
	out := api.Run{
		ID: formatRunID(k, isPart), Area: head.Area, Job: head.Name, Version: run.Version,
		State: stateNames[run.State], Cause: causeNames[run.Cause], Reason: table.DisplayReason(run.Reason),
		Due: timeOf(run.Due), Moved: run.Moved, Attempt: run.Attempt, Token: run.Token, Worker: run.Worker,
		Params: decodeParams(run.Params), Percent: int(run.Percent), Shards: int(run.Shards),
	}
	if run.FirstDispatched > run.Due {
		out.Late = durationOf(run.FirstDispatched - run.Due)
	}

	switch {
	case run.State == table.Running:
		out.Started = timeOf(run.Started)
	case run.State == table.Blocked:
		out.Reason = cmp.Or(out.Reason, "waiting for the previous run")
	case run.State == table.Ready:
		out.NotTill = timeOf(run.NotBefore)
		out.Reason = cmp.Or(out.Reason, reasonUndispatched)
	case run.Result != nil && isPart:
		setResult(&out, run.Result)
	case run.Result != nil: // this part has ended, and others have not
		out.State, out.Started = api.Running, timeOf(run.Started)
	}

	if isPart {
		out.Shard = int(k.Part)
	}
	return out
}

func setResult(out *api.Run, r *table.Result) {
	out.State, out.Reason, out.Status, out.Output, out.Ended = stateNames[r.Outcome], table.DisplayReason(r.Reason), int(r.Status), r.Output, timeOf(r.Ended)
	out.Truncated = table.MayBeTruncated(r.Output)
}

// entryToAPI converts a history entry for a response.
func entryToAPI(head *table.Head, job uint32, e *table.Entry) api.Run {
	out := api.Run{
		ID: formatRunID(table.RunKey{Job: job, Run: e.Run}, false /* isPart */), Area: head.Area, Job: head.Name,
		Version: e.Version, State: stateNames[e.Outcome], Cause: causeNames[e.Cause], Reason: table.DisplayReason(e.Reason),
		Due: timeOf(e.Due), Moved: e.Moved, Count: e.Count, Late: durationOf(e.Late),
		Attempt: e.Attempt, Token: e.Token, Worker: e.Worker, Status: int(e.Status), Output: e.Output,
		Params: decodeParams(e.Params), Shards: int(e.Shards), Truncated: table.MayBeTruncated(e.Output),
	}
	if head.Rules.Lane == laneNode { // older releases stored whole URLs
		out.Reason = outgoing.RedactText(out.Reason)
	}
	if e.Until > 0 {
		out.Until = timeOf(e.Until)
	}
	if e.Outcome != table.Skipped {
		out.Started = timeOf(e.Due + e.Late)
		out.Ended = timeOf(e.Due + e.Late + e.Duration)
	}
	return out
}

// GetRun returns a run with its parts and its result. With req.Wait, it first waits for the run to end.
func (s *Service) GetRun(ctx context.Context, req *api.RunRequest) (*api.Run, error) {
	if req.Wait != 0 {
		return s.awaitRun(ctx, req)
	}

	k, isPart, err := parseRunID(req.Run)
	if err != nil {
		return nil, err
	}
	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	run, err := findRun(view, req.Run, k, isPart)
	if err != nil {
		return nil, err
	}
	s.newWaitExplainer(view).explain(run)
	return run, readLongResults(view, k, run)
}

func findRun(v *state.View, id string, k table.RunKey, isPart bool) (*api.Run, error) {
	head, ok, err := table.ReadHead(v, k.Job)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, notFound("run", id)
	}

	// Look among the open runs first, where each part has its own row, and then in the history.
	var out *api.Run
	err = table.EachPart(v, k.Job, k.Run, func(partKey table.RunKey, run *table.Run) {
		partRun := openRunToAPI(head, partKey, run, run.Shards > 0)
		switch {
		case isPart && partKey.Part == k.Part:
			out = &partRun
		case isPart:
		case out == nil:
			out = new(openRunToAPI(head, partKey, run, false))
		}
		if !isPart && run.Shards > 0 {
			if partRun.State == api.Running {
				out.State = api.Running
			}
			out.Parts = append(out.Parts, partRun)
		}
	})
	if out != nil || err != nil {
		return out, err
	}

	e, ok, err := table.FindEntry(v, k.Job, k.Run)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, notFound("run", id)
	}
	closed := entryToAPI(head, k.Job, &e)
	parts, err := table.ReadParts(v, k.Job, k.Run)
	for i := range parts {
		p := &parts[i]
		partKey := table.RunKey{Job: k.Job, Run: k.Run, Part: uint16(i)}
		partRun := api.Run{
			ID: formatRunID(partKey, true /* isPart */), Area: head.Area, Job: head.Name, Cause: closed.Cause,
			Due: closed.Due, Started: timeOf(p.Started), Attempt: p.Attempt, Token: p.Token,
			Worker: p.Worker, Shard: i, Shards: len(parts),
		}
		setResult(&partRun, &p.Result)
		if isPart && partKey == k {
			return &partRun, nil
		}
		closed.Parts = append(closed.Parts, partRun)
	}
	if err == nil && k.Part > 0 { // part 0 of a run without shards is the run itself
		return nil, notFound("run", id)
	}
	return &closed, err
}

// checkRunParams validates and authorizes the parameters of a manual run or backfill. They become part of
// what the job sends, so the caller needs the permissions of the job's target.
func (s *Service) checkRunParams(ctx context.Context, start *table.Start, params map[string]string) error {
	if err := checkParams(params); err != nil || len(params) == 0 {
		return err
	}

	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer view.Release()

	s.pinDefinition(start, view)
	job, head, _, err := findJob(view, start.Area, start.Name)
	if errs.Has(err, errs.NotFound) && replica.IsStep(ctx) {
		return nil // an earlier step may create the job, which requires the same permissions
	}
	if err != nil {
		return err
	}

	stored, spec, err := readSpec(view, job, head.Version)
	if err != nil {
		return err
	}
	if hasSecrets(spec) && !s.isSecretAdmin(ctx, head.Area) {
		if spec, err = decryptSpec(s.keys, head.Area, head.Name, stored.Definition); err != nil { // secret environment variables are templates too
			return err
		}
		if param := paramChangingDestination(spec, params); param != "" {
			return errs.New(errs.Forbidden,
				"params.%s: changes the destination of the job's secrets; set the job with this value and its secrets, or run it with admin permission on secret/%s/*",
				param, head.Area).
				With(errs.Detail{Field: "params." + param})
		}
	}
	if err := s.authorizeTarget(ctx, &spec.Target); err != nil || replica.IsStep(ctx) {
		return err // an earlier step may give the job other parameters
	}

	d, err := s.renderer.loadDefinition(view, job, head, head.Version)
	if err != nil {
		return err
	}
	return d.checkParamNames(params)
}

// pinDefinition makes start fail if its job changes after the first view in which the job is authorized.
func (s *Service) pinDefinition(start *table.Start, v *state.View) {
	if start.Authorized == 0 && !auth.AllowsAll(s.auth) {
		start.Authorized = v.Revision()
	}
}

// RunJob runs a job now.
func (s *Service) RunJob(ctx context.Context, req *api.RunJobRequest) (*api.Run, error) {
	start := table.Start{Area: api.AreaOf(req.Area), Name: req.Job, Cause: table.ByHand, Params: encodeParams(req.Params)}
	if err := s.checkRunParams(ctx, &start, req.Params); err != nil {
		return nil, err
	}
	if err := expectJSON(ctx, len(start.Params)); err != nil {
		return nil, err
	}
	started, err := s.startRun(ctx, &start, cmp.Or(tracecontext.Parse(req.Traceparent, req.Tracestate), tracecontext.FromContext(ctx)))
	if err != nil {
		return nil, err
	}
	return s.GetRun(ctx, &api.RunRequest{
		Run:   formatRunID(table.RunKey{Job: started.Job, Run: started.First}, false /* isPart */),
		Stale: true,
	})
}

// startRun submits a manual run.
func (s *Service) startRun(ctx context.Context, start *table.Start, trace tracecontext.Trace) (started table.Started, err error) {
	if trace.IsZero() {
		started, _, err = replica.SubmitFor[table.Started](ctx, s.replica, table.KindStart, start)
	} else {
		started, _, err = replica.SubmitFor[table.Started](ctx, s.replica, table.KindStartTraced, &table.StartTraced{Start: *start, Trace: trace})
	}
	return started, err
}

// KillRun cancels a run or part. It does not wait for a running attempt to stop.
func (s *Service) KillRun(ctx context.Context, req *api.KillRequest) (*api.Run, error) {
	k, isPart, err := parseRunID(req.Run)
	if err != nil {
		return nil, err
	}
	if _, err := s.GetRun(ctx, &api.RunRequest{Run: req.Run}); err != nil {
		return nil, err
	}
	kill := table.Cancel{Items: []table.CancelItem{{Key: k, Whole: !isPart, Outcome: table.Killed, Reason: "cancelled on request"}}}
	if _, _, err := replica.SubmitFor[table.Indexes](ctx, s.replica, table.KindCancel, &kill); err != nil {
		return nil, err
	}
	return s.GetRun(ctx, &api.RunRequest{Run: req.Run, Stale: true})
}

// CompleteRun records the result of a run outside a poll, as scripts do. It requires the attempt's fencing token.
func (s *Service) CompleteRun(ctx context.Context, req *api.CompleteRequest) (*api.Run, error) {
	done := api.DoneRun{Run: req.Run, Token: req.Token, Outcome: req.Outcome, Output: req.Output}
	end, err := endingFromReport(&done)
	if err != nil {
		return nil, err
	}
	if err := s.authorizeComplete(ctx, req.Run, &end); err != nil {
		return nil, err
	}
	s.explainTimeout(ctx, &end)
	keepLongResult(&end, req.Output)
	if err := s.verifyKilled(ctx, &end); err != nil {
		return nil, err
	}

	statuses, err := s.results.submit(ctx, []table.AttemptResult{end})
	if err != nil {
		return nil, err
	}
	if rejected := rejectionOf(req.Run, statuses[0]); rejected != nil {
		return nil, errs.New(errs.Code(rejected.Code), "run %s: %s", req.Run, rejected.Message).
			With(errs.Detail{Field: "token", Value: strconv.FormatUint(req.Token, 10)})
	}
	if statuses[0] == table.Accepted {
		s.appendLog(end.Key, 0, req.Output)
	}
	return s.GetRun(ctx, &api.RunRequest{Run: req.Run, Stale: true})
}

// authorizeComplete requires write permission on the run's job or, if a worker executes the run, on the
// job's queue. The run of a worker also belongs to the worker's user.
func (s *Service) authorizeComplete(ctx context.Context, id string, end *table.AttemptResult) error {
	if auth.AllowsAll(s.auth) {
		return nil
	}
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer view.Release()

	head, ok, err := table.ReadHead(view, end.Key.Job)
	if err != nil {
		return err
	}
	if !ok {
		return notFound("run", id)
	}
	holder, err := s.workerAccess.findHolder(ctx, end)
	if err != nil {
		return err
	}
	lane := head.Rules.Lane
	if holder != nil && !slices.Contains(holder.Lanes, lane) { // the job's target has changed since the dispatch
		lane = holder.Lanes[0]
	}

	demands := []auth.Demand{{Action: auth.Write, Resource: api.JobResource(head.Area, head.Name)}}
	if _, _, byWorker := parseWorkerLane(lane); byWorker {
		demands = append(laneDemands(auth.Write, lane), demands...)
	}
	if err := auth.AskAny(ctx, s.auth, demands); err != nil || holder == nil {
		return err
	}
	return s.workerAccess.requireOwner(ctx, holder)
}

// runFilter selects runs by state and due time.
type runFilter struct {
	states       []string
	since, until time.Time
}

var badStates = []string{api.Failed, api.TimedOut, api.Lost}

func newRunFilter(states []string, since, until time.Time) (f runFilter, err error) {
	f = runFilter{since: since, until: until}
	for _, name := range states {
		switch {
		case name == "bad":
			f.states = append(f.states, badStates...)
		case slices.Contains(stateNames, name):
			f.states = append(f.states, name)
		default:
			return f, errs.Invalid("states", name, "bad, "+strings.Join(slices.Compact(slices.Clone(stateNames)), ", "))
		}
	}
	return f, nil
}

func (f *runFilter) matches(r *api.Run) bool {
	last := r.Due
	if r.Until.After(last) {
		last = r.Until
	}
	hasState := len(f.states) == 0 || slices.Contains(f.states, r.State)
	tooEarly := last.Before(f.since)
	tooLate := !f.until.IsZero() && !r.Due.Before(f.until)
	return hasState && !tooEarly && !tooLate
}

// scanHistory calls fn for a job's matching runs, newest first, until fn returns false.
func (f *runFilter) scanHistory(v *state.View, job uint32, head *table.Head, below uint64, fn func(run uint64, out *api.Run) bool) error {
	return table.ScanHistory(v, job, below, func(number uint64, open *table.Run, closed *table.Entry) bool {
		var out api.Run
		if open != nil {
			out = openRunToAPI(head, table.RunKey{Job: job, Run: number}, open, false)
		} else {
			// Entries are in the order of their decisions, and no decision precedes its due time, so
			// older entries cannot match.
			if decided := timeOf(max(closed.Due, closed.Until) + closed.Late); decided.Before(f.since) {
				return false
			}
			out = entryToAPI(head, job, closed)
		}
		return !f.matches(&out) || fn(number, &out)
	})
}

// ListRuns returns a page of one job's run history or, if no job is named, of the unfinished runs of all jobs.
func (s *Service) ListRuns(ctx context.Context, req *api.ListRunsRequest) (*api.RunList, error) {
	wanted, err := newRunFilter(req.States, req.Since, req.Until)
	if err != nil {
		return nil, err
	}
	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)

	page := &api.RunList{Runs: []api.Run{}}
	if req.Job == "" {
		err = listOpen(ctx, view, req, &wanted, page)
	} else {
		err = listHistory(view, req, &wanted, page)
	}
	if err != nil {
		return nil, err
	}

	waits := s.newWaitExplainer(view)
	for i := range page.Runs {
		waits.explain(&page.Runs[i])
	}
	return page, nil
}

// listHistory fills page with the runs of one job, newest first.
func listHistory(view *state.View, req *api.ListRunsRequest, wanted *runFilter, page *api.RunList) error {
	job, head, _, err := findJob(view, api.AreaOf(req.Area), req.Job)
	if err != nil {
		return err
	}

	last := uint64(0)
	err = wanted.scanHistory(view, job, head, cursorNumber(req.Cursor()), func(number uint64, out *api.Run) bool {
		if operation.IsPageFull(&req.Page, page.Runs) {
			page.GoOnAt(uint64Key(last))
			return false
		}
		page.Runs = append(page.Runs, *out)
		last = number
		return true
	})
	if err != nil {
		return err
	}
	return view.Cut()
}

// listOpen fills page with unfinished runs, ordered by job ID.
func listOpen(ctx context.Context, v *state.View, req *api.ListRunsRequest, wanted *runFilter, page *api.RunList) error {
	labels, err := parseLabels(req.Labels)
	if err != nil {
		return err
	}
	var after *table.RunKey
	if cursor := req.Cursor(); cursor != nil {
		k, _, err := parseRunID(string(cursor))
		if err != nil {
			return err
		}
		after = &k
	}

	visible := visibleJobs(ctx)
	var last table.RunKey
	err = table.EachOpen(v, after, func(k table.RunKey, run *table.Run) bool {
		head, ok, err := table.ReadHead(v, k.Job)
		if err != nil || !ok {
			return true
		}
		inArea := req.Area == "" || head.Area == req.Area
		selected := inArea && strings.HasPrefix(head.Name, req.Prefix) && hasLabels(head.Rules.Labels, labels)
		if !selected || !visible.Shows(head.Area+"/"+head.Name) {
			return true
		}
		out := openRunToAPI(head, k, run, run.Shards > 0)
		if !wanted.matches(&out) {
			return true
		}

		if operation.IsPageFull(&req.Page, page.Runs) {
			page.GoOnAt([]byte(formatRunID(last, true /* isPart */)))
			return false
		}
		page.Runs = append(page.Runs, out)
		last = k
		return true
	})
	if err != nil {
		return err
	}
	return v.Cut()
}

// Timeline returns the recent runs of several jobs.
func (s *Service) Timeline(ctx context.Context, req *api.TimelineRequest) (*api.Timeline, error) {
	since := req.Since
	maxRuns := cmp.Or(req.Most, 100)
	if since.IsZero() {
		since = s.clock.Now().Add(-24 * time.Hour)
	}
	if maxRuns < 0 || maxRuns > 1000 {
		return nil, errs.Invalid("most", req.Most, "1 to 1000")
	}
	wanted := runFilter{since: since, until: req.Until}
	if req.Failed {
		wanted.states = badStates
	}
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)

	page := &api.Timeline{Jobs: []api.JobRuns{}}
	var last []byte
	var scanErr error
	err = eachVisibleJob(ctx, view, &req.Choice, req.Cursor(), func(key []byte, job uint32, head *table.Head, _ *table.Plan) bool {
		jobRuns := api.JobRuns{
			JobName:   api.JobName{Area: head.Area, Name: head.Name},
			Runs:      []api.Run{},
			LateAfter: operation.Duration(time.Duration(head.Rules.LateAfter) * time.Millisecond),
		}
		scanErr = wanted.scanHistory(view, job, head, 0, func(_ uint64, out *api.Run) bool {
			if jobRuns.More = len(jobRuns.Runs) == maxRuns; !jobRuns.More {
				jobRuns.Runs = append(jobRuns.Runs, *out)
			}
			return !jobRuns.More
		})
		if scanErr != nil || len(jobRuns.Runs) == 0 {
			return scanErr == nil
		}
		if operation.IsPageFull(&req.Page, page.Jobs) {
			page.GoOnAt(last)
			return false
		}
		page.Jobs = append(page.Jobs, jobRuns)
		last = slices.Clone(key)
		return true
	})
	if err := cmp.Or(err, scanErr); err != nil {
		return page, err
	}
	return page, view.Cut()
}

// endingFromReport validates the result that a worker reported, and converts it to its stored form.
func endingFromReport(d *api.DoneRun) (table.AttemptResult, error) {
	k, _, err := parseRunID(d.Run)
	if err != nil {
		return table.AttemptResult{}, err
	}

	end := table.AttemptResult{Key: k, Token: d.Token, Status: int64(d.Status), Output: outputTail(d.Output)}
	switch d.Outcome {
	case "", api.Succeeded:
		end.Outcome = table.Succeeded
	case api.Failed:
		// The output of a failure becomes its reason, which is carried over to retries and from parts to their run.
		end.Outcome, end.Reason, end.Output = table.Failed, cmp.Or(fitReason(d.Output), "the worker reported a failure"), ""
		if d.Status != 0 {
			end.Reason = fitReason(fmt.Sprintf("%s (status %d)", end.Reason, d.Status))
		}
	case api.Killed:
		end.Outcome, end.Reason = table.Killed, "cancelled"
	case api.TimedOut:
		end.Outcome, end.Reason = table.TimedOut, "timed out"
	case api.Lost:
		end.Outcome, end.Reason = table.Lost, "the worker stopped the run, because it was shutting down or could not renew its lease"
	default:
		return end, errs.Invalid("outcome", d.Outcome, "succeeded, failed, killed, timed_out or lost")
	}
	return end, nil
}
