// Package permit lets a host ask the cluster whether work that it was sent may still begin.
//
// A message can wait in a socket for any time, and a paused machine's clocks need not show that. So only
// the response to a request that the host has just made tells it what the cluster wants now.
package permit

import (
	"context"
	"time"

	"nekoq/hosts/api"
	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
)

const (
	minRetry = 100 * time.Millisecond
	maxRetry = time.Second

	// A response is valid for minLife from its request. That grows up to maxLife on a slow link.
	minLife = time.Second
	maxLife = 8 * time.Second
)

// Response is the cluster's decision.
type Response struct {
	Refusal  string    // why the work must not begin; empty if it may
	Deadline time.Time // of the work; zero if the cluster has named none

	expires time.Time
}

// Stale reports whether the host must ask again before it begins.
func (r *Response) Stale() bool {
	now := time.Now()
	return now.After(r.expires) || now.Round(0).After(r.expires) // only the wall clock counts a suspension
}

// Await asks until the cluster permits or refuses the work. It fails only when ctx ends.
func Await(ctx context.Context, ask func(context.Context) (*api.Permit, error)) (*Response, error) {
	retry := backoff.Backoff{Min: minRetry, Max: maxRetry}
	for life := minLife; ; {
		asked := time.Now()
		p, err := ask(ctx)

		if err == nil && !p.Wait {
			r := &Response{Refusal: p.Refusal, expires: asked.Add(life)}
			if p.TimeLeft > 0 {
				r.Deadline = asked.Add(time.Duration(p.TimeLeft))
			}
			if r.Refusal != "" || !r.Stale() {
				return r, nil
			}
			life = min(2*life, maxLife)
		}
		if !sleep.For(ctx, backoff.Jitter(retry.Next())) {
			return nil, ctx.Err()
		}
	}
}
