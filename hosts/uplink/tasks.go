package uplink

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/hosts/internal/permit"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// hopTime is what each level keeps of the timeout, to report a silent host before its own deadline.
const hopTime = time.Second

// confirmInterval is how often a cluster asks its parent whether a running command was cancelled.
const confirmInterval = 500 * time.Millisecond

// parentUser has no credential that could expire, so only the user's present rules count.
var parentUser = auth.Principal{Name: api.ParentUser, Door: "uplink", Shown: auth.Shown{Revision: math.MaxUint64}}

// serve executes a task of the parent and reports its outcome.
func (s *session) serve(ctx context.Context, task *api.Task, deadline time.Time) error {
	report := s.execute(auth.NewContext(ctx, parentUser), task, deadline)
	if ctx.Err() != nil {
		return nil
	}

	report.ID, report.Key = task.ID, task.Key
	report.Error = strings.ToValidUTF8(report.Error[:min(len(report.Error), maxErrorBytes)], "")
	_, err := client.Call(ctx, s.client, &api.ReportResult, report)
	return err
}

// execute runs a task on this cluster's hosts. Its path ends with the parent.
func (s *session) execute(ctx context.Context, task *api.Task, deadline time.Time) *api.ResultReport {
	switch {
	case slices.Contains(task.Path, s.id):
		return refusal(api.CodeLoop, "the command has already passed this cluster; run `nekoq cluster detach` in one cluster of the loop")
	case len(task.Path) >= api.MaxTreeDepth:
		return refusal(api.CodeLoop, fmt.Sprintf("this cluster is more than %d levels deep; attach it nearer to the root", api.MaxTreeDepth))
	}

	request := api.DispatchRequest{
		Selector: api.Selector{All: len(task.Labels) == 0, Labels: task.Labels, Deep: true},
		Message:  task.Message, Key: task.Key, Path: task.Path,
	}
	if task.Pacing != nil {
		pace(&request, task.Pacing, s.Clock.Now())
	}

	var command uint64
	err := s.retry(ctx, func() (err error) {
		command, err = s.dispatch(ctx, task, &request, deadline)
		return err
	})
	if err != nil {
		return notDispatched(&request, err)
	}

	var following sync.WaitGroup
	defer following.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	following.Go(func() { s.cancelWithParent(ctx, task, command) })

	// The second pass sees the late reports that have arrived during the first.
	results := map[string]api.Result{}
	collect := func() error { return s.collect(ctx, command, results) }
	if err = s.retry(ctx, collect); err == nil {
		err = s.retry(ctx, collect)
	}
	if err != nil {
		return &api.ResultReport{
			Outcome: api.Lost,
			Error:   fmt.Sprintf("cannot read the results of this cluster's command %d: %s", command, errs.From(err).Message),
		}
	}
	return summarise(slices.Collect(maps.Values(results)))
}

// pace gives a request the pacing of a task that has just arrived.
func pace(r *api.DispatchRequest, pacing *api.TaskPacing, now time.Time) {
	r.Batch, r.MaxFailed, r.Expire = pacing.Batch, pacing.MaxFailed, pacing.Expire
	if pacing.StartWithin > 0 {
		r.StartBy = now.Add(time.Duration(pacing.StartWithin))
	}
	if pacing.EndWithin > 0 {
		r.Deadline = now.Add(time.Duration(pacing.EndWithin) - hopTime)
	}
}

// confirm waits for the parent's decision whether hosts may begin a task.
func (s *session) confirm(ctx context.Context, task *api.Task) (*permit.Response, error) {
	return permit.Await(ctx, func(ctx context.Context) (*api.Permit, error) {
		return client.Call(ctx, s.client, &api.ConfirmTask, &api.TaskRef{ID: task.ID, Key: task.Key, Paced: task.Pacing != nil})
	})
}

// cancelWithParent cancels the command of a task once the parent no longer lets hosts begin it.
func (s *session) cancelWithParent(ctx context.Context, task *api.Task, command uint64) {
	for s.Sleep(ctx, confirmInterval) {
		response, err := s.confirm(ctx, task)
		if err != nil || response.Refusal == "" {
			continue
		}
		if task.Pacing != nil && response.Refusal == table.MissedStart {
			continue // only this cluster knows whether its batches are under way, and it has the limit too
		}
		if _, err := s.Commands.Cancel(ctx, &api.CommandRequest{Command: command}); err == nil {
			return
		}
	}
}

// begin dispatches the request of a task with the time that is left, if the parent confirms it.
func (s *session) begin(ctx context.Context, task *api.Task, r *api.DispatchRequest, deadline time.Time) (*api.Command, error) {
	response, err := s.confirm(ctx, task)
	if err != nil {
		return nil, err
	}
	if response.Refusal != "" {
		return nil, errs.New(errs.FailedPrecond, "%s", response.Refusal)
	}

	r.RepeatsSuccesses = task.RepeatsSuccesses
	if r.RetryOf, err = s.commandOf(ctx, task.RetryOf); err != nil {
		return nil, err
	}

	left := deadline.Sub(s.Clock.Now())
	if !response.Deadline.IsZero() {
		left = response.Deadline.Sub(s.Clock.Now())
	}
	r.Timeout = operation.Duration(max(left-hopTime, time.Nanosecond))
	return s.Commands.Dispatch(ctx, r)
}

// dispatch returns the ID of a request's command. A repeated request may be rejected, for lack of time
// or permission, although an earlier session has started it.
func (s *session) dispatch(ctx context.Context, task *api.Task, r *api.DispatchRequest, deadline time.Time) (id uint64, err error) {
	command, rejection := s.begin(ctx, task, r, deadline)
	if rejection == nil {
		return command.ID, nil
	}

	if id, err = s.commandOf(ctx, r.Key); id == 0 {
		return 0, cmp.Or(err, rejection)
	}
	return id, nil
}

// commandOf returns the ID of this cluster's command for the task with a key, or 0.
func (s *session) commandOf(ctx context.Context, key string) (id uint64, err error) {
	if key == "" {
		return 0, nil
	}
	err = s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		command, err := table.FindCommand(view, table.DedupeKey(api.ParentUser, key))
		if command != nil {
			id = command.ID
		}
		return err
	})
	return id, err
}

// collect adds the results of a command until it has finished.
func (s *session) collect(ctx context.Context, command uint64, results map[string]api.Result) error {
	source, err := s.Commands.Follow(ctx, &api.CommandRequest{Command: command})
	if err != nil {
		return err
	}
	defer source.Close()

	for {
		progress, err := source.Next(ctx)
		if err != nil {
			return err
		}
		for _, r := range progress.Results {
			results[r.Host] = r
		}

		switch {
		case progress.Done && len(results) < progress.Total:
			return errs.New(errs.Forbidden, "the user %s may no longer read all of its hosts", api.ParentUser)
		case progress.Done:
			return nil
		}
	}
}

// notDispatched returns the report of a request that this cluster has rejected.
func notDispatched(r *api.DispatchRequest, err error) *api.ResultReport {
	why := errs.From(err).Message
	grant := fmt.Sprintf("a role with the rules `allow write command/%s` and `allow write host/*`, or host/AREA/* for the selected hosts", r.Name())

	switch code := errs.CodeOf(err); {
	case code == errs.NotFound:
		return &api.ResultReport{Outcome: api.OK, Code: api.CodeNoHosts}
	case code == errs.Unauthenticated:
		return refusal(api.CodeNotAllowed,
			fmt.Sprintf("this cluster has no enabled user %s; create it there, and give it %s", api.ParentUser, grant))
	case code == errs.Forbidden:
		return refusal(api.CodeNotAllowed, fmt.Sprintf("%s; in this cluster, give the user %s %s", why, api.ParentUser, grant))
	case code == errs.InvalidArgument && time.Duration(r.Timeout) < hopTime:
		return refusal(api.CodeNotStarted,
			fmt.Sprintf("no time is left for this cluster's hosts; each level takes %s off the timeout, so raise it", hopTime))
	}
	return refusal(api.CodeNotStarted, why)
}

func refusal(code, why string) *api.ResultReport {
	return &api.ResultReport{Outcome: api.Refused, Code: code, Error: why}
}
