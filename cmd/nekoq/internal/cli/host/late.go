package host

import (
	"context"
	"slices"

	"nekoq/hosts/api"
	"nekoq/services/errs"
)

// addLateResults prints the reports that have replaced an assumed outcome while other hosts were still running.
func (r *report) addLateResults(ctx context.Context) error {
	if len(r.assumed) == 0 {
		return nil
	}
	results, err := r.hosts.Results(ctx, r.command.ID)
	if err != nil {
		r.Notef("cannot check for late results: %s", errs.From(err).Message)
		return nil
	}

	for _, result := range results {
		state, wasAssumed := r.assumed[result.Host]
		if !wasAssumed || !result.Late {
			continue
		}

		r.printed--
		r.failures[state] = slices.DeleteFunc(r.failures[state], func(host string) bool { return host == result.Host })
		if len(r.failures[state]) == 0 {
			delete(r.failures, state)
		}
		if err := r.add(ctx, &result); err != nil {
			return err
		}
	}
	return nil
}

// noteAssumed remembers an outcome that a late report may replace.
func (r *report) noteAssumed(result *api.Result) {
	if result.MayChange() {
		r.assumed[result.Host] = result.State
	}
}
