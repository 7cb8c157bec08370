// Package authtest provides authorizers for tests, which record or deny permission checks. They are safe
// for concurrent use.
package authtest

import (
	"context"
	"slices"
	"sync"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

// Ask holds the arguments of one call of Allow.
type Ask struct {
	Principal auth.Principal
	Action    auth.Action
	Resource  auth.Resource
}

// Recorder is an authorizer that records every permission check.
type Recorder struct {
	// Answer returns the result of a check. If it is nil, everything is allowed. Set it before use.
	Answer func(Ask) error

	mu   sync.Mutex
	asks []Ask
}

// Allow implements auth.Authorizer.
func (r *Recorder) Allow(_ context.Context, p auth.Principal, a auth.Action, res auth.Resource) error {
	ask := Ask{p, a, res}
	r.mu.Lock()
	r.asks = append(r.asks, ask)
	r.mu.Unlock()
	if r.Answer != nil {
		return r.Answer(ask)
	}
	return nil
}

// Take returns the checks recorded since the last Take.
func (r *Recorder) Take() []Ask {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := slices.Clone(r.asks)
	r.asks = r.asks[:0]
	return out
}

// DenyAll returns a Recorder that denies everything.
func DenyAll() *Recorder {
	return &Recorder{Answer: func(a Ask) error {
		return errs.New(errs.Forbidden, "%s may not %s %s", a.Principal.Name, a.Action, a.Resource)
	}}
}
