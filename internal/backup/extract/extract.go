// Package extract copies keys or a queue from the state of a backup, or keys from a file, into a running
// cluster, through its API.
//
// The same code runs twice, first to plan and then to write, so that nothing has to be kept in memory.
// A Run is not safe for concurrent use. Only the command line imports it.
package extract

import (
	"context"
	"slices"
	"time"

	"nekoq/client"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// The values of Item.Action.
const (
	Create    = "create"
	Overwrite = "overwrite"
	Unchanged = "unchanged" // the cluster has it
	Consumed  = "consumed"  // consumers have finished the message
	Skip      = "skip"
)

// Item says what happens to a key, a definition or some messages.
type Item struct {
	Action string `json:"action"`
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Count  int    `json:"count"`
	Reason string `json:"reason,omitempty"`
}

// Run is one extraction.
type Run struct {
	Client    *client.Client
	Past      *state.View
	Keyring   *seal.Keyring
	Overwrite bool
	Keep      bool // an item that differs counts as unchanged
	Write     bool // false while it plans
	Validate  bool // the plan also has the cluster check the limits and permissions of the keys' writes
	Report    func(Item)
	Progress  func(done int) // called after each batch, with its size

	planned uint64 // the key revision at which the plan began
}

var errNewer = errs.New(errs.Conflict, "it differs in the cluster; --overwrite replaces it")

// decide returns the action for an item, or why it is skipped.
func (r *Run) decide(exists, equal bool) (string, error) {
	switch {
	case !exists:
		return Create, nil
	case equal, r.Keep:
		return Unchanged, nil
	case r.Overwrite:
		return Overwrite, nil
	}
	return Skip, errNewer
}

// createIfMissing returns the action for an item that is never overwritten.
func createIfMissing(exists bool) string {
	if exists {
		return Unchanged
	}
	return Create
}

// writes reports whether an action changes the cluster.
func writes(action string) bool { return action == Create || action == Overwrite }

// isRejection reports whether err concerns only the items of one request, so that others may succeed.
func isRejection(err error) bool {
	return err != nil && slices.Contains([]errs.Code{
		errs.Conflict, errs.AlreadyExists, errs.RevisionMismatch, errs.NotFound, errs.LeaseNotFound, errs.FailedPrecond,
		errs.QuotaExceeded, errs.InvalidArgument, errs.TooLarge, errs.TooManyOps,
	}, errs.CodeOf(err))
}

// report reports the action on one item, or its rejection. It returns any other error.
func (r *Run) report(action, kind, name string, err error) error {
	switch {
	case isRejection(err):
		r.skip(kind, name, errs.From(err).Message)
		return nil
	case err == nil:
		r.Report(Item{Action: action, Kind: kind, Name: name, Count: 1})
	}
	return err
}

func (r *Run) skip(kind, name, reason string) {
	r.Report(Item{Action: Skip, Kind: kind, Name: name, Count: 1, Reason: reason})
}

// invoke sends a request, and waits up to ten minutes for a rate limit.
func invoke[Q, A any](ctx context.Context, r *Run, op *operation.Call[Q, A], req *Q) (*A, error) {
	for attempt := 1; ; attempt++ {
		resp, err := client.Call(ctx, r.Client, op, req)
		if !errs.Has(err, errs.TooManyRequests) || attempt == 600 || !sleep.For(ctx, time.Second) {
			return resp, err
		}
		r.Progress(0)
	}
}
