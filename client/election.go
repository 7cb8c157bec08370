package client

import (
	"context"
	"time"

	"nekoq/warehouse/api"
)

// Elections returns the API of elections.
func (c *Client) Elections() *Elections { return (*Elections)(c) }

// Elections provides leader election for applications.
type Elections Client

// Campaign waits until the candidate is the leader. The returned Lock represents the leadership; release
// it to resign. As with [Locks.Acquire], a second call with the same session waits for that.
func (e *Elections) Campaign(ctx context.Context, s *Session, name, candidate string) (*Lock, error) {
	return (*Client)(e).awaitClaim(ctx, &api.Elections, s, name, candidate)
}

// Hold is like Campaign, but each call has its own lease and token; see [Locks.Hold].
func (e *Elections) Hold(ctx context.Context, name, candidate string, ttl time.Duration) (*Lock, error) {
	return (*Client)(e).holdClaim(ctx, &api.Elections, name, candidate, ttl)
}

// Acquire enters an election without waiting, and returns the current leader, which may be the caller.
// The candidate stays queued as long as its session lives. Use Observe to learn when it becomes the
// leader.
func (e *Elections) Acquire(ctx context.Context, s *Session, name, candidate string) (Claim, error) {
	return value(Call(ctx, (*Client)(e), &api.Elections.Acquire, &api.ClaimRequest{Name: name, Holder: candidate, Lease: s.ID(), Stay: true}))
}

// Try makes the candidate the leader if there is none. Otherwise lead is nil, claim identifies the
// leader, and the candidate is not queued.
func (e *Elections) Try(ctx context.Context, s *Session, name, candidate string) (lead *Lock, claim Claim, err error) {
	return (*Client)(e).tryClaim(ctx, &api.Elections, s, name, candidate)
}

// Leader returns the leader and the waiting candidates.
func (e *Elections) Leader(ctx context.Context, name string) (Claim, error) {
	return value(Call(ctx, (*Client)(e), &api.Elections.Get, &api.GetClaimRequest{Name: name}))
}

// List returns the elections that have candidates, sorted by name.
func (e *Elections) List(ctx context.Context) ([]NamedClaim, error) {
	return (*Client)(e).listClaims(ctx, &api.Elections)
}

// Observe reports the leader, now and after every change, until ctx ends.
func (e *Elections) Observe(ctx context.Context, name string) (*Observation, error) {
	return (*Client)(e).observe(ctx, &api.Elections, name)
}

func (c *Client) observe(ctx context.Context, ops *api.Claims, name string) (*Observation, error) {
	m, err := Watch(ctx, c, &ops.Watch, func() *api.WatchClaimRequest { return &api.WatchClaimRequest{Name: name} })
	if err != nil {
		return nil, err
	}
	return &Observation{m}, nil
}

// Observation is a watch of a lock or election. Only one goroutine may read it.
type Observation struct{ *Messages[Claim] }

// Next waits for the next state. After a lost connection it reconnects and returns the current state again.
func (o *Observation) Next(ctx context.Context) (Claim, error) { return value(o.Messages.Next(ctx)) }
