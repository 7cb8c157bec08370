// Package hostjobs runs jobs with the target hosts as commands of the hosts service.
package hostjobs

import (
	"context"
	"slices"
	"strings"

	"nekoq/hosts"
	"nekoq/hosts/api"
	"nekoq/scheduling"
	jobs "nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/warehouse/areas"
)

// Runner implements scheduling.Hosts and scheduling.LateResults. It is safe for concurrent use.
type Runner struct {
	// Service returns the hosts service, or an error if it is disabled or has not started.
	Service func() (*hosts.Service, error)
	Replica replica.Replica
}

var _ scheduling.LateResults = Runner{}

func dispatchRequest(key string, t *jobs.HostsTarget) *api.DispatchRequest {
	return &api.DispatchRequest{
		Selector: api.Selector{All: t.All, Hosts: t.Names, Labels: t.Labels, Area: t.Area, Deep: t.Deep},
		Message:  api.Message{Type: t.Type, Command: t.Command, Args: t.Args, Input: []byte(t.Input)},
		Pacing:   api.Pacing{Timeout: t.Timeout, Expire: t.Expire, Batch: t.Batch, MaxFailed: t.MaxFailed},
		Key:      key,
	}
}

func (h Runner) Check(t *jobs.HostsTarget) error {
	if _, err := h.Service(); err != nil {
		return err
	}
	if narrowed := len(t.Names) > 0 || len(t.Labels) > 0; t.All == narrowed {
		return errs.New(errs.InvalidArgument, "target.hosts: select hosts either with all, or with names and labels").
			With(errs.Detail{Field: "target.hosts"})
	}

	if err := dispatchRequest("", t).Validate(); err != nil {
		return errs.New(errs.InvalidArgument, "target.hosts: %s", errs.From(err).Message).With(errs.Detail{Field: "target.hosts"})
	}
	return nil
}

func (h Runner) AreasBelow(area string) []string {
	return areas.Present(h.Replica).Below(area)
}

func (h Runner) Dispatch(ctx context.Context, key string, t *jobs.HostsTarget) (uint64, error) {
	return h.DispatchAttempt(ctx, key, t, scheduling.HostAttempt{})
}

func (h Runner) DispatchAttempt(ctx context.Context, key string, t *jobs.HostsTarget, attempt scheduling.HostAttempt) (uint64, error) {
	s, err := h.Service()
	if err != nil {
		return 0, err
	}

	// No listener has checked the sizes of rendered templates.
	const maxArgBytes = 4 << 10
	size := len(t.Input) + len(strings.Join(t.Args, ""))
	if size > api.MaxInputBytes || slices.ContainsFunc(t.Args, func(arg string) bool { return len(arg) > maxArgBytes }) {
		return 0, errs.New(errs.TooLarge, "target.hosts: the rendered arguments or input have %d bytes; "+
			"the limit is %d, and %d for one argument", size, api.MaxInputBytes, maxArgBytes)
	}

	request := dispatchRequest(key, t)
	request.StartBy = attempt.StartBy
	request.Deadline = attempt.Deadline
	request.Series = attempt.Series
	request.RetryOf = attempt.RetryOf
	request.RepeatsSuccesses = true
	command, err := s.Dispatch(ctx, request)
	if err != nil {
		return 0, err
	}
	return command.ID, nil
}

func (h Runner) Progress(ctx context.Context, command uint64) (finished bool, assumed int, err error) {
	s, err := h.Service()
	if err != nil {
		return false, 0, err
	}
	c, err := s.GetCommand(ctx, &api.CommandRequest{Command: command})
	if err != nil {
		return false, 0, err
	}
	return !c.Finished.IsZero(), c.Assumed, nil
}

func (h Runner) Follow(ctx context.Context, command uint64, fn func(scheduling.HostResult)) error {
	s, err := h.Service()
	if err != nil {
		return err
	}
	source, err := s.Follow(ctx, &api.CommandRequest{Command: command})
	if err != nil {
		return err
	}
	defer source.Close()

	for {
		progress, err := source.Next(ctx)
		if err != nil {
			return err
		}
		eachHostResult("", progress.Results, fn)
		if progress.Done {
			return nil
		}
	}
}

// eachHostResult flattens nested results, with names such as eu/web1. A cluster is listed itself if
// its results do not explain its outcome.
func eachHostResult(prefix string, results []api.Result, fn func(scheduling.HostResult)) {
	for _, r := range results {
		eachHostResult(prefix+r.Host+"/", r.Children, func(child scheduling.HostResult) {
			child.Late = child.Late || r.Late
			fn(child)
		})
		childFailed := slices.ContainsFunc(r.Children, func(c api.Result) bool { return c.State != api.OK })
		explained := len(r.Children) > 0 && (r.State == api.OK || childFailed)
		if explained || (r.Code == api.CodeNoHosts && r.State == api.OK) {
			continue
		}

		output := r.Stdout
		if output != "" && r.Stderr != "" && !strings.HasSuffix(output, "\n") {
			output += "\n"
		}
		fn(scheduling.HostResult{
			Host: prefix + r.Host, OK: r.State == api.OK, Outcome: r.State, Error: r.Error, Output: output + r.Stderr, Late: r.Late,
			Missed: r.Code == api.CodeMissedStart,
		})
	}
}

func (h Runner) Cancel(ctx context.Context, command uint64) error {
	s, err := h.Service()
	if err == nil {
		_, err = s.Cancel(ctx, &api.CommandRequest{Command: command})
	}
	return err
}
