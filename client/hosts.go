package client

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// The types of hosts and commands.
type (
	Host         = api.Host
	HostInvite   = api.InviteRequest
	HostSelector = api.Selector
	HostMessage  = api.Message
	HostPacing   = api.Pacing
	HostDispatch = api.DispatchRequest
	HostCommand  = api.Command
	HostResult   = api.Result
)

// Hosts manages enrolled machines and runs commands on them. Use Call for operations that have
// no method here, such as hosts/api.ListCommands.
type Hosts struct{ c *Client }

// Hosts returns the API of hosts and commands.
func (c *Client) Hosts() Hosts { return Hosts{c} }

// Invite creates an enrolment token for "nekoq agent join".
func (h Hosts) Invite(ctx context.Context, r HostInvite) (api.Invite, error) {
	return value(Call(ctx, h.c, &api.CreateInvite, &r))
}

// List returns the hosts in an area or below it that have all labels, each given as NAME=VALUE.
// An empty area means all areas.
func (h Hosts) List(ctx context.Context, area string, labels ...string) ([]Host, error) {
	r := api.ListHostsRequest{Area: area, Labels: labels}
	return appendPages(ctx, h.c, []Host{}, &api.ListHosts, &r, &r.Page, func(l *api.HostList) ([]Host, string) {
		return l.Hosts, l.NextPageToken
	})
}

// Get returns a host with its history.
func (h Hosts) Get(ctx context.Context, name string) (Host, error) {
	return value(Call(ctx, h.c, &api.GetHost, &api.HostRequest{Host: name}))
}

// SetMaintenance turns maintenance mode on or off.
func (h Hosts) SetMaintenance(ctx context.Context, name string, on bool) (Host, error) {
	return value(Call(ctx, h.c, &api.SetMaintenance, &api.MaintenanceRequest{HostRequest: api.HostRequest{Host: name}, On: on}))
}

// Remove removes a host and revokes its key.
func (h Hosts) Remove(ctx context.Context, name string) error {
	_, err := Call(ctx, h.c, &api.RemoveHost, &api.HostRequest{Host: name})
	return err
}

// Metrics returns the samples of a host over the last period.
func (h Hosts) Metrics(ctx context.Context, name string, period time.Duration) (api.MetricsHistory, error) {
	return value(Call(ctx, h.c, &api.GetMetrics, &api.MetricsRequest{
		HostRequest: api.HostRequest{Host: name},
		Since:       operation.Duration(period),
	}))
}

// Run dispatches a command and returns the result of each host, in the order in which they
// finished. A host that did not succeed is not an error: check the State of its result.
//
//	results, err := c.Hosts().Run(ctx, client.HostDispatch{
//		Selector: client.HostSelector{Labels: map[string]string{"role": "web"}},
//		Message:  client.HostMessage{Command: "reload", Args: []string{"nginx"}},
//	})
func (h Hosts) Run(ctx context.Context, r HostDispatch) ([]HostResult, error) {
	command, err := h.Dispatch(ctx, r)
	if err != nil {
		return nil, err
	}

	var results []HostResult
	for result, err := range h.Follow(ctx, command.ID) {
		if err != nil {
			return results, err
		}
		results = append(results, result)
	}

	// A host may have reported late, while others were still running.
	if !slices.ContainsFunc(results, func(r HostResult) bool { return r.MayChange() }) {
		return results, nil
	}
	current, err := h.Results(ctx, command.ID)
	for _, result := range current {
		if i := slices.IndexFunc(results, func(r HostResult) bool { return r.Host == result.Host }); i >= 0 {
			results[i] = result
		}
	}
	return results, err
}

// dispatchAttempts limits how often Dispatch sends a request whose outcome stays unknown.
const dispatchAttempts = 3

// Dispatch starts a command and does not wait for it. A request without a Key gets a random one,
// so that it can be repeated safely when its response is lost.
func (h Hosts) Dispatch(ctx context.Context, r HostDispatch) (HostCommand, error) {
	if r.Key == "" {
		r.Key = rand.Text()
	}

	command, firstErr := Call(ctx, h.c, &api.Dispatch, &r)
	if !errs.Has(firstErr, errs.OutcomeUnknown) {
		return value(command, firstErr)
	}
	for range dispatchAttempts - 1 {
		if command, err := Call(ctx, h.c, &api.Dispatch, &r); err == nil {
			return *command, nil
		}
	}
	return HostCommand{}, firstErr // a later error does not rule out that the first attempt took effect
}

// Follow yields the final result of each host once, also across reconnects, and ends with the
// command or after the first error.
func (h Hosts) Follow(ctx context.Context, command uint64) iter.Seq2[HostResult, error] {
	return func(yield func(HostResult, error) bool) {
		stream, err := Watch(ctx, h.c, &api.FollowCommand, func() *api.CommandRequest { return &api.CommandRequest{Command: command} })
		if err != nil {
			yield(HostResult{}, err)
			return
		}
		defer stream.Close()

		seen := map[string]bool{} // a reopened stream starts over
		for done := false; !done; {
			progress, err := stream.Next(ctx)
			if errors.Is(err, io.EOF) {
				err = errs.New(errs.Unavailable, "the results of command %d ended before the command; follow it again", command)
			}
			if err != nil {
				yield(HostResult{}, err)
				return
			}

			for _, result := range progress.Results {
				if !seen[result.Host] && !yield(result, nil) {
					return
				}
				seen[result.Host] = true
			}
			done = progress.Done
		}
	}
}

// Output returns the exact output of a command on a host. A result has only its last 1 KiB.
func (h Hosts) Output(ctx context.Context, command uint64, host string) (api.Output, error) {
	r := api.OutputRequest{CommandRequest: api.CommandRequest{Command: command}, HostRequest: api.HostRequest{Host: host}}
	return value(Call(ctx, h.c, &api.GetOutput, &r))
}

// Command returns a command and its progress.
func (h Hosts) Command(ctx context.Context, command uint64) (HostCommand, error) {
	return value(Call(ctx, h.c, &api.GetCommand, &api.CommandRequest{Command: command}))
}

// Results returns the current state of a command on each host, in the order of their names.
func (h Hosts) Results(ctx context.Context, command uint64) ([]HostResult, error) {
	r := api.ListResultsRequest{CommandRequest: api.CommandRequest{Command: command}}
	return appendPages(ctx, h.c, []HostResult{}, &api.ListResults, &r, &r.Page, func(l *api.ResultList) ([]HostResult, string) {
		return l.Results, l.NextPageToken
	})
}

// Retry starts a new command on the hosts where a finished one did not succeed.
func (h Hosts) Retry(ctx context.Context, command uint64) (HostCommand, error) {
	return value(Call(ctx, h.c, &api.RetryCommand, &api.CommandRequest{Command: command}))
}

// Cancel skips the hosts that have not started a command.
func (h Hosts) Cancel(ctx context.Context, command uint64) (HostCommand, error) {
	return value(Call(ctx, h.c, &api.CancelCommand, &api.CommandRequest{Command: command}))
}
