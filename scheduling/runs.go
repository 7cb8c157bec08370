package scheduling

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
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

// formatRun gives the id of a run: the numbers of its job and the run, and of a part that too.
func formatRun(k table.RunKey, part bool) string {
	id := strconv.FormatUint(uint64(k.Job), 10) + "-" + strconv.FormatUint(k.Run, 10)
	if part {
		id += "." + strconv.FormatUint(uint64(k.Part), 10)
	}
	return id
}

func parseRun(id string) (k table.RunKey, part bool, err error) {
	whole, partText, part := strings.Cut(id, ".")
	jobText, runText, ok := strings.Cut(whole, "-")
	job, err1 := strconv.ParseUint(jobText, 10, 32)
	run, err2 := strconv.ParseUint(runText, 10, 62)
	number := uint64(0)
	var err3 error
	if part {
		number, err3 = strconv.ParseUint(partText, 10, 16)
	}
	if !ok || err1 != nil || err2 != nil || err3 != nil {
		return k, false, errs.Invalid("run", id, "a run ID, such as 12-345")
	}
	return table.RunKey{Job: uint32(job), Run: run, Part: uint16(number)}, part, nil
}

var causes = []string{table.BySchedule: "schedule", table.ByHand: "hand", table.ByBackfill: "backfill", table.ByDependency: "dependency"}

func span(ms uint64) operation.Duration {
	return operation.Duration(time.Duration(ms) * time.Millisecond)
}

// shownOpen shows a run that has not ended.
func shownOpen(head *table.Head, k table.RunKey, run *table.Run, part bool) api.Run {
	shown := api.Run{
		ID: formatRun(k, part), Area: head.Area, Job: head.Name, Version: run.Version, State: stateNames[run.State], Cause: causes[run.Cause], Reason: table.DisplayReason(run.Reason),
		Due: timeOf(run.Due), Moved: run.Moved, Attempt: run.Attempt, Token: run.Token, Worker: run.Worker, Params: readParams(run.Params), Percent: int(run.Percent), Shards: int(run.Shards),
	}
	if run.Given > run.Due {
		shown.Late = span(run.Given - run.Due)
	}

	switch {
	case run.State == table.Running:
		shown.Started = timeOf(run.Started)
	case run.State == table.Blocked:
		shown.Reason = cmp.Or(shown.Reason, "waiting for the previous run")
	case run.State == table.Ready:
		shown.NotTill = timeOf(run.NotBefore)
		shown.Reason = cmp.Or(shown.Reason, "waiting to be dispatched")
	case run.Result != nil && part:
		setResult(&shown, run.Result)
	case run.Result != nil: // this part has ended, and others have not
		shown.State, shown.Started = api.Running, timeOf(run.Started)
	}

	if part {
		shown.Shard = int(k.Part)
	}
	return shown
}

func setResult(shown *api.Run, r *table.Result) {
	shown.State, shown.Reason, shown.Status, shown.Output, shown.Ended = stateNames[r.Outcome], table.DisplayReason(r.Reason), int(r.Status), r.Output, timeOf(r.Ended)
}

// shownEntry shows a closed row.
func shownEntry(head *table.Head, job uint32, e *table.Entry) api.Run {
	shown := api.Run{
		ID: formatRun(table.RunKey{Job: job, Run: e.Run}, false), Area: head.Area, Job: head.Name, Version: e.Version, State: stateNames[e.Outcome], Cause: causes[e.Cause], Reason: table.DisplayReason(e.Reason),
		Due: timeOf(e.Due), Moved: e.Moved, Count: e.Count, Late: span(e.Late), Attempt: e.Attempt, Token: e.Token, Worker: e.Worker, Status: int(e.Status), Output: e.Output,
		Params: readParams(e.Params), Shards: int(e.Shards),
	}
	if head.Rules.Lane == laneNode { // older releases stored whole URLs
		shown.Reason = outgoing.RedactText(shown.Reason)
	}
	if e.Until > 0 {
		shown.Until = timeOf(e.Until)
	}
	if e.Outcome != table.Skipped {
		shown.Started = timeOf(e.Due + e.Late)
		shown.Ended = timeOf(e.Due + e.Late + e.Took)
	}
	return shown
}

// GetRun gives a run with its parts.
func (s *Service) GetRun(ctx context.Context, r *api.RunRequest) (*api.Run, error) {
	k, part, err := parseRun(r.Run)
	if err != nil {
		return nil, err
	}
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	return findRun(view, r.Run, k, part)
}

func findRun(v *state.View, id string, k table.RunKey, part bool) (*api.Run, error) {
	head, ok, err := table.ReadHead(v, k.Job)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, notFound("run", id)
	}

	// An open one stands with its parts.
	var shown *api.Run
	err = table.EachPart(v, k.Job, k.Run, func(at table.RunKey, run *table.Run) {
		one := shownOpen(head, at, run, run.Shards > 0)
		switch {
		case part && at.Part == k.Part:
			shown = &one
		case part:
		case shown == nil:
			whole := shownOpen(head, at, run, false)
			shown = &whole
		}
		if !part && run.Shards > 0 {
			if one.State == api.Running {
				shown.State = api.Running
			}
			shown.Parts = append(shown.Parts, one)
		}
	})
	if shown != nil || err != nil {
		return shown, err
	}

	e, ok, err := table.FindEntry(v, k.Job, k.Run)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, notFound("run", id)
	}
	closed := shownEntry(head, k.Job, &e)
	parts, err := table.ReadParts(v, k.Job, k.Run)
	for i := range parts {
		p := &parts[i]
		at := table.RunKey{Job: k.Job, Run: k.Run, Part: uint16(i)}
		one := api.Run{
			ID: formatRun(at, true), Area: head.Area, Job: head.Name, Cause: closed.Cause, Due: closed.Due, Started: timeOf(p.Started), Attempt: p.Attempt, Token: p.Token,
			Worker: p.Worker, Shard: i, Shards: len(parts),
		}
		setResult(&one, &p.Result)
		if part && at == k {
			return &one, nil
		}
		closed.Parts = append(closed.Parts, one)
	}
	return &closed, err
}

// checkRunParams checks the parameters that somebody gives to runs. They go into what the job sends, so
// they take the rights to its target.
func (s *Service) checkRunParams(ctx context.Context, area, name string, params map[string]string) error {
	if err := checkParams(params); err != nil || len(params) == 0 {
		return err
	}

	view, err := s.view(ctx, false)
	if err != nil {
		return err
	}
	defer view.Release()

	job, head, _, err := findJob(view, api.AreaOf(area), name)
	if errs.Has(err, errs.NotFound) && replica.IsStep(ctx) {
		return nil // an earlier step may make it, which takes the same rights
	}
	if err != nil {
		return err
	}

	stored, _, err := table.ReadVersion(view, job, head.Version)
	if err != nil {
		return err
	}
	spec, err := decodeSpec(stored.Definition)
	if err != nil {
		return err
	}
	if hasSecrets(spec) && !s.ownsSecrets(ctx, head.Area) {
		if spec, err = s.openSpec(head.Area, head.Name, stored.Definition); err != nil { // secret variables are templates too
			return err
		}
		if param := paramChangingDestination(spec, params); param != "" {
			return errs.New(errs.Forbidden, "params.%s: changes the destination of the job's secrets; set the job with this value and its secrets, or run it with admin permission on secret/%s/*", param, head.Area).
				With(errs.Detail{Field: "params." + param})
		}
	}
	if err := s.authorizeTarget(ctx, &spec.Target); err != nil || replica.IsStep(ctx) {
		return err // an earlier step may give the job other parameters
	}

	d, err := s.loadDefinition(view, job, head, head.Version)
	if err != nil {
		return err
	}
	return d.checkParamNames(params)
}

// RunJob runs a job now.
func (s *Service) RunJob(ctx context.Context, r *api.RunJobRequest) (*api.Run, error) {
	if err := s.checkRunParams(ctx, r.Area, r.Job, r.Params); err != nil {
		return nil, err
	}
	start := table.Start{Area: api.AreaOf(r.Area), Name: r.Job, Cause: table.ByHand, Params: writeParams(r.Params)}
	if err := expectJSON(ctx, len(start.Params)); err != nil {
		return nil, err
	}
	started, err := s.startRun(ctx, &start, cmp.Or(tracecontext.Parse(r.Traceparent, r.Tracestate), tracecontext.FromContext(ctx)))
	if err != nil {
		return nil, err
	}
	return s.GetRun(ctx, &api.RunRequest{Run: formatRun(table.RunKey{Job: started.Job, Run: started.First}, false), Stale: true})
}

// startRun drops the trace while the cluster has nodes that cannot store it.
func (s *Service) startRun(ctx context.Context, start *table.Start, trace tracecontext.Trace) (started table.Started, err error) {
	if trace.IsZero() || !s.storesTraces(ctx) {
		started, _, err = replica.SubmitFor[table.Started](ctx, s.replica, table.KindStart, start)
	} else {
		started, _, err = replica.SubmitFor[table.Started](ctx, s.replica, table.KindStartTraced, &table.StartTraced{Start: *start, Trace: trace})
	}
	return started, err
}

func (s *Service) storesTraces(ctx context.Context) (stores bool) {
	_ = s.withView(ctx, func(v *state.View) error {
		stores = v.ClusterVersion() >= table.TracedSince
		return nil
	})
	return stores
}

// Backfill runs a job for due times of the past.
func (s *Service) Backfill(ctx context.Context, r *api.BackfillRequest) (*api.Backfill, error) {
	if err := s.checkRunParams(ctx, r.Area, r.Job, r.Params); err != nil {
		return nil, err
	}
	now := s.clock.Now()
	if r.From.IsZero() || r.Until.IsZero() || !r.From.Before(r.Until) || r.Until.After(now) {
		return nil, errs.Invalid("until", r.Until.Format(time.RFC3339), "a time after from that is not in the future")
	}
	area := api.AreaOf(r.Area)
	answer := &api.Backfill{}
	err := s.withView(ctx, func(v *state.View) error {
		job, head, plan, err := findJob(v, area, r.Job)
		if err != nil {
			return err
		}
		if err := s.authorizeHostsBackfill(ctx, v, job, head); err != nil {
			return err
		}
		parsed := s.schedulesOf(v, job, head)(head.Version)
		if parsed == nil || head.Rules.AfterEnd {
			return errs.New(errs.FailedPrecond, "job: %s/%s has no schedule that can be backfilled", area, r.Job).With(errs.Detail{Field: "job", Value: r.Job})
		}
		var said api.Schedule
		if err := json.Unmarshal(head.Rules.Schedule, &said); err != nil {
			return errs.Damaged("the schedule of a job", "%s", err)
		}
		answer.Times = timesFrom(parsed, &said, r.From.Add(-time.Millisecond), r.Until, api.MaxBackfill+1)
		if r.DryRun && len(answer.Times) <= api.MaxBackfill {
			return table.CheckOpenLimit(head, plan, len(answer.Times))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(answer.Times) > api.MaxBackfill {
		return nil, errs.New(errs.TooLarge, "from, until: the period has more than %d scheduled times; backfill up to %s, then continue from there", api.MaxBackfill, answer.Times[api.MaxBackfill-1].At.Format(time.RFC3339)).
			With(errs.Detail{Field: "until", Limit: strconv.Itoa(api.MaxBackfill)})
	}
	if r.DryRun || len(answer.Times) == 0 {
		return answer, nil
	}

	start := table.Start{Area: area, Name: r.Job, Cause: table.ByBackfill, Params: writeParams(r.Params)}
	for _, t := range answer.Times {
		start.Runs = append(start.Runs, table.DueRun{Due: millis(t.At), Moved: t.Moved})
	}
	started, _, err := replica.SubmitFor[table.Started](ctx, s.replica, table.KindStart, &start)
	for i := range started.Count {
		answer.Runs = append(answer.Runs, formatRun(table.RunKey{Job: started.Job, Run: started.First + i}, false))
	}
	return answer, err
}

// KillRun ends a run.
func (s *Service) KillRun(ctx context.Context, r *api.KillRequest) (*api.Run, error) {
	k, part, err := parseRun(r.Run)
	if err != nil {
		return nil, err
	}
	if _, err := s.GetRun(ctx, &api.RunRequest{Run: r.Run}); err != nil {
		return nil, err
	}
	kill := table.Cancel{Items: []table.Cancelling{{Key: k, Whole: !part, Why: table.Killed, Reason: "cancelled on request"}}}
	if _, _, err := replica.SubmitFor[table.Places](ctx, s.replica, table.KindCancel, &kill); err != nil {
		return nil, err
	}
	return s.GetRun(ctx, &api.RunRequest{Run: r.Run, Stale: true})
}

// CompleteRun takes the outcome of a run from a script that has its token.
func (s *Service) CompleteRun(ctx context.Context, r *api.CompleteRequest) (*api.Run, error) {
	done := api.DoneRun{Run: r.Run, Token: r.Token, Outcome: r.Outcome, Output: r.Output}
	end, err := endingOf(&done)
	if err != nil {
		return nil, err
	}
	if err := s.mayComplete(ctx, r.Run, end.Key); err != nil {
		return nil, err
	}

	answers, err := s.settle(ctx, []table.Ending{end})
	if err != nil {
		return nil, err
	}
	if bad := refusal(r.Run, answers[0]); bad != nil {
		return nil, errs.New(errs.Code(bad.Code), "run %s: %s", r.Run, bad.Message).With(errs.Detail{Field: "token", Value: strconv.FormatUint(r.Token, 10)})
	}
	s.appendLog(end.Key, 0, r.Output)
	return s.GetRun(ctx, &api.RunRequest{Run: r.Run, Stale: true})
}

// mayComplete requires write permission on the run's job or, if workers do the run, on the workers of
// the job's area.
func (s *Service) mayComplete(ctx context.Context, id string, k table.RunKey) error {
	if auth.AllowsAll(s.auth) {
		return nil
	}
	view, err := s.view(ctx, false)
	if err != nil {
		return err
	}
	defer view.Release()

	head, ok, err := table.ReadHead(view, k.Job)
	if err != nil || !ok {
		return cmp.Or(err, notFound("run", id))
	}
	run, _, err := table.ReadRun(view, k)
	if err != nil {
		return err
	}
	_, _, byWorker := parseWorkerLane(head.Rules.Lane)
	if holder := table.GetHolder(view, run.Holder); holder != nil { // the job may have another target by now
		byWorker = holder.Node == ""
	}

	demands := []auth.Demand{{Action: auth.Write, Resource: api.JobResource(head.Area, head.Name)}}
	if byWorker {
		demands = append(api.Register.Needs(&api.RegisterRequest{Area: head.Area}), demands...)
	}
	return auth.AskAny(ctx, s.auth, demands)
}

// filter tells which runs are asked for.
type filter struct {
	states       []string
	since, until time.Time
}

func newFilter(states []string, since, until time.Time) (f filter, err error) {
	f = filter{since: since, until: until}
	for _, name := range states {
		switch {
		case name == "bad":
			f.states = append(f.states, api.Failed, api.TimedOut, api.Lost)
		case slices.Contains(stateNames, name):
			f.states = append(f.states, name)
		default:
			return f, errs.Invalid("states", name, "bad, "+strings.Join(slices.Compact(slices.Clone(stateNames)), ", "))
		}
	}
	return f, nil
}

func (f *filter) fits(r *api.Run) bool {
	last := r.Due
	if r.Until.After(last) {
		last = r.Until
	}
	return (len(f.states) == 0 || slices.Contains(f.states, r.State)) && !last.Before(f.since) && (f.until.IsZero() || r.Due.Before(f.until))
}

// ledger calls fn for the rows of a job that fit, from the newest back, until it returns false.
func (f *filter) ledger(v *state.View, job uint32, head *table.Head, below uint64, fn func(run uint64, shown *api.Run) bool) error {
	return table.ScanHistory(v, job, below, func(number uint64, open *table.Run, closed *table.Entry) bool {
		var shown api.Run
		if open != nil {
			shown = shownOpen(head, table.RunKey{Job: job, Run: number}, open, false)
		} else {
			// Rows stand in the order in which they were decided, and none is before its due time.
			if decided := timeOf(max(closed.Due, closed.Until) + closed.Late); decided.Before(f.since) {
				return false
			}
			shown = shownEntry(head, job, closed)
		}
		return !f.fits(&shown) || fn(number, &shown)
	})
}

// ListRuns gives the ledger of a job, or what has not ended of all jobs.
func (s *Service) ListRuns(ctx context.Context, r *api.ListRunsRequest) (*api.RunList, error) {
	wanted, err := newFilter(r.States, r.Since, r.Until)
	if err != nil {
		return nil, err
	}
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)
	page := &api.RunList{Runs: []api.Run{}}
	if r.Job == "" {
		return page, listOpen(ctx, view, r, &wanted, page)
	}

	job, head, _, err := findJob(view, api.AreaOf(r.Area), r.Job)
	if err != nil {
		return nil, err
	}
	below := uint64(0)
	if cursor := r.Cursor(); len(cursor) == 8 {
		below = binary.BigEndian.Uint64(cursor)
	}
	last := uint64(0)
	err = wanted.ledger(view, job, head, below, func(number uint64, shown *api.Run) bool {
		if operation.IsPageFull(&r.Page, page.Runs) {
			page.GoOnAt(uint64Key(last))
			return false
		}
		page.Runs, last = append(page.Runs, *shown), number
		return true
	})
	return page, cmp.Or(err, view.Cut())
}

// listOpen gives the runs of all jobs that have not ended, in the order of jobs.
func listOpen(ctx context.Context, v *state.View, r *api.ListRunsRequest, wanted *filter, page *api.RunList) error {
	fits, err := labelMatcher(&r.Choice)
	if err != nil {
		return err
	}
	var after *table.RunKey
	if cursor := r.Cursor(); cursor != nil {
		k, _, err := parseRun(string(cursor))
		if err != nil {
			return err
		}
		after = &k
	}

	sight := visibleJobs(ctx)
	var last table.RunKey
	err = table.EachOpen(v, after, func(k table.RunKey, run *table.Run) bool {
		head, ok, err := table.ReadHead(v, k.Job)
		if err != nil || !ok || !fits(head) || r.Area != "" && head.Area != r.Area || !strings.HasPrefix(head.Name, r.Prefix) || !sight.Shows(head.Area+"/"+head.Name) {
			return true
		}
		shown := shownOpen(head, k, run, run.Shards > 0)
		if !wanted.fits(&shown) {
			return true
		}

		if operation.IsPageFull(&r.Page, page.Runs) {
			page.GoOnAt([]byte(formatRun(last, true)))
			return false
		}
		page.Runs, last = append(page.Runs, shown), k
		return true
	})
	return cmp.Or(err, v.Cut())
}

// Timeline gives the last runs of several jobs.
func (s *Service) Timeline(ctx context.Context, r *api.TimelineRequest) (*api.Timeline, error) {
	since, most := r.Since, cmp.Or(r.Most, 100)
	if since.IsZero() {
		since = s.clock.Now().Add(-24 * time.Hour)
	}
	if most < 0 || most > 1000 {
		return nil, errs.Invalid("most", r.Most, "1 to 1000")
	}
	var states []string
	if r.Failed {
		states = []string{"bad"}
	}
	wanted, err := newFilter(states, since, r.Until)
	if err != nil {
		return nil, err
	}
	view, err := s.view(ctx, true)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)

	page := &api.Timeline{Jobs: []api.JobRuns{}}
	var last []byte
	var bad error
	err = eachVisibleJob(ctx, view, &r.Choice, r.Cursor(), func(key []byte, job uint32, head *table.Head, _ *table.Plan) bool {
		one := api.JobRuns{JobName: api.JobName{Area: head.Area, Name: head.Name}, Runs: []api.Run{}}
		bad = wanted.ledger(view, job, head, 0, func(_ uint64, shown *api.Run) bool {
			if one.More = len(one.Runs) == most; !one.More {
				one.Runs = append(one.Runs, *shown)
			}
			return !one.More
		})
		if bad != nil || len(one.Runs) == 0 {
			return bad == nil
		}
		if operation.IsPageFull(&r.Page, page.Jobs) {
			page.GoOnAt(last)
			return false
		}
		page.Jobs, last = append(page.Jobs, one), slices.Clone(key)
		return true
	})
	return page, cmp.Or(err, bad, view.Cut())
}

// endingOf checks a result.
func endingOf(d *api.DoneRun) (table.Ending, error) {
	k, _, err := parseRun(d.Run)
	if err != nil {
		return table.Ending{}, err
	}

	end := table.Ending{Key: k, Token: d.Token, Status: int64(d.Status), Output: tail(d.Output)}
	switch d.Outcome {
	case "", api.Succeeded:
		end.Outcome = table.Succeeded
	case api.Failed:
		// What a worker says of a failure is the reason, which tries and parts carry on.
		end.Outcome, end.Reason, end.Output = table.Failed, cmp.Or(end.Output, "the worker reported a failure"), ""
		if d.Status != 0 {
			end.Reason = tail(fmt.Sprintf("%s (status %d)", end.Reason, d.Status))
		}
	case api.Killed:
		end.Outcome, end.Reason = table.Killed, "cancelled"
	default:
		return end, errs.Invalid("outcome", d.Outcome, "succeeded, failed or killed")
	}
	return end, nil
}
