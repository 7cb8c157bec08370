package pipelines

import (
	"cmp"
	"context"
	"slices"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// observeTime bounds the wait for the leader's reports.
const observeTime = 10 * time.Second

// described is a pipeline whose status is being put together. It outlives the view of its rows.
type described struct {
	api.Pipeline
	rows  []table.Task // without positions and bad records
	epoch uint64
	// pendingSince is when the pipeline became pending, or zero if that is not known.
	pendingSince time.Time
	// blocked is why the leader cannot assign the pipeline. Only overview sets it.
	blocked error
	// runningSince is when the last of its running tasks began to run.
	runningSince time.Time
	// unbound is why the messages of its source topic do not reach it, or "".
	unbound string
}

// load returns a pipeline without its status.
func (s *Service) load(view *state.View, e *table.Entry) (*described, error) {
	spec, err := storedSpec(&e.Pipeline)
	if err != nil {
		return nil, err
	}
	_ = s.unseal(e.Name, spec) // the status names a missing key
	hideAll(spec)
	spec.KeepAMQP = shownKeepAMQP(keepsAMQP(e.KeepsAMQP, spec), spec)

	d := &described{
		Pipeline: api.Pipeline{Name: e.Name, ID: e.ID, Revision: e.Revision, Spec: *spec, Desired: api.Running, Owner: e.Approval.Owner.User},
		rows:     e.Tasks,
		epoch:    e.Epoch,
	}
	if e.Stopped {
		d.Desired = api.Stopped
	}

	forwardsMessages := api.SourceQueue(e.Name, &spec.Source) != "" && spec.Sink.Topic != ""
	d.ConvertsAMQP = forwardsMessages && !e.KeepsAMQP

	d.Blocking = uint64(len(e.Blocking()))
	d.Counts.Errors = d.Blocking
	for i := range d.rows {
		d.rows[i].Position, d.rows[i].Delivery, d.rows[i].Failure.Record = nil, nil, api.BadRecord{}
		(*table.Counts)(&d.Counts).Add(d.rows[i].Counts)
	}
	return d, nil
}

func (s *Service) loadOne(ctx context.Context, c replica.Consistency, name string) (d *described, err error) {
	err = s.readPipeline(ctx, c, name, func(view *state.View, e *table.Entry) error {
		d, err = s.load(view, e)
		return err
	})
	return d, err
}

// loadEach calls fn for the pipelines from a name on, until it returns false.
func (s *Service) loadEach(ctx context.Context, c replica.Consistency, from string, fn func(*described) bool) error {
	return replica.WithView(ctx, s.deps.Replica, c, func(view *state.View) (failure error) {
		err := table.Scan(view, from, func(e *table.Entry) bool {
			var d *described
			if d, failure = s.load(view, e); failure == nil && view.IsDraft() { // the leader knows no draft, so this is its only status
				r, err := s.resolveStored(ctx, view, &e.Pipeline)
				if err == nil {
					err = s.checkApproval(e, r)
				}
				d.Reason = owner.Reason(err)
			}
			return failure == nil && fn(d)
		})
		return cmp.Or(err, failure)
	})
}

// addStatus asks the leader for the reports. Without its response no task is shown as running.
func (s *Service) addStatus(ctx context.Context, all ...*described) {
	if len(all) == 0 || replica.DraftOf(ctx) != nil {
		return
	}
	observing, cancel := context.WithTimeout(ctx, shareOfDeadline(ctx, observeTime))
	defer cancel()

	var q observeRequest
	for _, d := range all {
		q.Pipelines = append(q.Pipelines, d.Name)
	}
	observed, err := callObserve.on(observing, s, &q)

	for _, d := range all {
		o := &observation{}
		if err != nil {
			o.Blocked = "the leader has not reported the state: " + errs.From(err).Message
		} else {
			o = (*observed)[d.Name]
		}
		s.withholdTexts(ctx, d, o)
		d.setStatus(o)
		s.measureQueue(ctx, d)
		s.checkBinding(ctx, d)
	}
}

// checkBinding notices a source topic that no longer fills the pipeline's queue. The tasks cannot tell that from
// a topic without messages. They go on with what the queue still has.
func (s *Service) checkBinding(ctx context.Context, d *described) {
	if d.State == api.Complete {
		return
	}
	missing, _ := s.missingBinding(ctx, d.Name, &d.Spec.Source) // it fails only where no task can run
	if missing == nil {
		return
	}

	d.unbound = problemText(missing.Problem)
	if d.State != api.Failed {
		d.Reason, d.Waiting = d.unbound, ""
	}
	if isBusy(d.State) {
		d.State = api.Pending
	}
}

// measureQueue takes the lag and the backlog from a pipeline's queue, which also fills while no task runs.
func (s *Service) measureQueue(ctx context.Context, d *described) {
	if api.SourceQueue(d.Name, &d.Spec.Source) == "" || d.State == api.Complete {
		return
	}
	group, _ := s.sourceGroup(ctx, d.Name, &d.Spec.Source) // without it, the reports apply
	if group == nil {
		return
	}

	if group.IsPaused() && d.State == api.Running && d.Reason == "" {
		d.Waiting = "waiting for its queue, which is paused"
		d.Reason = d.Waiting
	}

	d.Lag, d.Backlog = 0, group.Waiting+group.Held
	if d.QueueEmpty = d.Backlog == 0; !d.QueueEmpty && group.Oldest != nil {
		d.Lag = operation.Duration(max(s.deps.Clock.Now().Sub(*group.Oldest), 0))
	}
	for i := range d.Tasks {
		t := &d.Tasks[i]
		t.Lag, t.Backlog, t.QueueEmpty = d.Lag, d.Backlog, d.QueueEmpty
	}
}

func (d *described) setStatus(o *observation) {
	d.Tasks, d.pendingSince = make([]api.TaskStatus, len(d.rows)), o.Since
	for i := range d.rows {
		row := &d.rows[i]
		r, reported := o.find(i, row)

		t := api.TaskStatus{Index: i, Status: r.Status}
		switch {
		case row.Complete:
			t.Status = api.Status{State: api.Complete}
		case d.Desired == api.Stopped && !isBusy(t.State): // a busy task has yet to commit its last batch
			t.State, t.Reason = api.Stopped, ""
		case row.Failed():
			t.State, t.Reason, t.LastError, t.LastErrorAt = api.Failed, row.Failure.Reason, row.Failure.Reason, row.Failure.Time
		case reported && t.State == api.Pending:
			d.pendingSince = r.Since
		case reported && t.State == api.Running && r.Since.After(d.runningSince):
			d.runningSince = r.Since
		case reported && t.State == api.Complete: // the report is newer than the row and its counts
			t.State = api.Running
		case reported:
		case o.Blocked != "":
			t.State, t.Reason = api.Pending, o.Blocked
		case row.Assigned():
			t.State, t.Reason = api.Pending, "waiting for a heartbeat of runtime "+row.Runtime
		default:
			t.State, t.Reason = api.Pending, "waiting to be assigned to a runtime"
		}

		if !isBusy(t.State) { // its last report covers the time before it stopped
			t.Rate = 0
		}
		if row.Assigned() || isBusy(t.State) {
			t.Runtime, t.Token = row.Runtime, row.Token
		}
		d.Tasks[i] = t
	}
	d.Status = summarize(d.Tasks)
}

// summarize returns the status of a pipeline. Its tasks share one queue, so backlogs don't add up.
func summarize(tasks []api.TaskStatus) api.Status {
	sum := tasks[0].Status
	for _, t := range tasks[1:] {
		if slices.Index(states, t.State) < slices.Index(states, sum.State) || (t.State == sum.State && sum.Reason == "") {
			sum.State, sum.Reason, sum.Waiting = t.State, t.Reason, t.Waiting
		}
		if t.LastErrorAt.After(sum.LastErrorAt) {
			sum.LastError, sum.LastErrorAt = t.LastError, t.LastErrorAt
		}

		sum.Rate += t.Rate
		sum.Copying, sum.Lag = sum.Copying || t.Copying, max(sum.Lag, t.Lag)
		sum.Backlog, sum.RetainedBytes = max(sum.Backlog, t.Backlog), max(sum.RetainedBytes, t.RetainedBytes)
	}

	measured := 0
	for _, t := range tasks {
		if t.Read.Max+t.Steps.Max+t.Write.Max == 0 {
			continue // a task without batches would lower the mean
		}
		sum.Read, sum.Steps = addTiming(sum.Read, measured, t.Read), addTiming(sum.Steps, measured, t.Steps)
		sum.Write = addTiming(sum.Write, measured, t.Write)
		measured++
	}
	return sum
}

// addTiming adds one task to the timing of n others.
func addTiming(sum api.Timing, n int, t api.Timing) api.Timing {
	return api.Timing{Mean: sum.Mean + (t.Mean-sum.Mean)/operation.Duration(n+1), Max: max(sum.Max, t.Max)}
}

func (s *Service) describe(ctx context.Context, c replica.Consistency, name string) (*api.Pipeline, error) {
	d, err := s.loadOne(ctx, c, name)
	if err != nil {
		return nil, err
	}

	s.addStatus(ctx, d)
	return &d.Pipeline, nil
}

// Get returns a pipeline with the status of its tasks.
func (s *Service) Get(ctx context.Context, r *api.Ref) (*api.Pipeline, error) {
	return s.describe(ctx, replica.Linearizable, r.Name)
}

// maxPageTasks bounds the reports that one page holds.
const maxPageTasks = 1024

// List returns a page of pipelines.
func (s *Service) List(ctx context.Context, r *api.ListRequest) (*api.PipelineList, error) {
	list, sight := &api.PipelineList{Pipelines: []api.Pipeline{}}, auth.SightOf(ctx, "pipelines", "pipeline")
	var page []*described
	tasks := 0
	err := s.loadEach(ctx, replica.Linearizable, string(r.Cursor()), func(d *described) bool {
		if !sight.Shows(d.Name) {
			return true
		}
		if tasks += len(d.rows); tasks > maxPageTasks || operation.IsPageFull(&r.Page, list.Pipelines) {
			list.GoOnAt([]byte(d.Name))
			return false
		}
		page, list.Pipelines = append(page, d), append(list.Pipelines, d.Pipeline)
		return true
	})
	if err != nil {
		return nil, err
	}

	s.addStatus(ctx, page...)
	for i, d := range page {
		list.Pipelines[i] = d.Pipeline
	}
	return list, nil
}

// Demand returns the work for the runtimes with some labels.
func (s *Service) Demand(ctx context.Context, r *api.DemandRequest) (*api.Demand, error) {
	labels, err := parseLabels("label", r.Label)
	if err != nil {
		return nil, err
	}

	var selected []*described
	err = s.loadEach(ctx, replica.Linearizable, "", func(d *described) bool {
		if hasLabels(labels, d.Spec.Labels) {
			selected = append(selected, d)
		}
		return true
	})
	if err != nil {
		return nil, err
	}

	probes, err := callCountProbes.on(ctx, s, &labels)
	if err != nil {
		return nil, err
	}
	total := &api.Demand{Tasks: *probes}
	for _, d := range selected {
		demand, err := s.demandOf(ctx, d)
		if err != nil {
			return nil, err
		}
		total.Tasks, total.Backlog = total.Tasks+demand.Tasks, total.Backlog+demand.Backlog
	}
	return total, nil
}

func (s *Service) demandOf(ctx context.Context, d *described) (demand api.Demand, err error) {
	p := table.Pipeline{Stopped: d.Desired == api.Stopped, Definition: table.Definition{HoldsLog: holdsLog(&d.Spec)}}
	for i := range d.rows {
		if p.NeedsRuntime(&d.rows[i]) {
			demand.Tasks++
		}
	}
	if demand.Tasks == 0 || api.SourceQueue(d.Name, &d.Spec.Source) == "" {
		return demand, nil
	}

	group, err := s.sourceGroup(ctx, d.Name, &d.Spec.Source)
	if group == nil {
		return api.Demand{}, err
	}
	demand.Backlog = group.Held
	if !group.IsPaused() {
		demand.Backlog += group.Waiting
	}
	if d.Spec.Follows() { // a copy needs a runtime to find out that it is complete
		demand.Tasks = int(min(uint64(demand.Tasks), demand.Backlog))
	}
	return demand, nil
}
