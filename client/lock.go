package client

import (
	"context"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

type (
	// Claim is the state of a lock or election: the holder, its fencing token, who waits.
	Claim = api.Claim
	// NamedClaim is one in a list.
	NamedClaim = api.NamedClaim
)

// claimStep is how long one request waits in line; the claim keeps its place between.
const claimStep = 5 * time.Second

// Lock is a lock that is held. Its token grows with every holder: a store that keeps
// the greatest token it has seen can refuse a holder that has lost the lock.
type Lock struct {
	Token   uint64
	name    string
	of      *api.Claims
	session *Session
	c       *Client
}

// Locks gives locks.
func (c *Client) Locks() *Locks { return (*Locks)(c) }

// Locks is safe for concurrent use.
type Locks Client

// Acquire waits in line for a lock until ctx ends. The lock lives as long as the
// session.
func (l *Locks) Acquire(ctx context.Context, s *Session, name, holder string) (*Lock, error) {
	return (*Client)(l).hold(ctx, &api.Locks, s, name, holder)
}

// Try takes a lock if it is free; else held is nil and the claim tells who has it.
func (l *Locks) Try(ctx context.Context, s *Session, name, holder string) (held *Lock, now Claim, err error) {
	return (*Client)(l).try(ctx, &api.Locks, s, name, holder)
}

// Observe tells who holds a lock, now and on every change, until ctx ends.
func (l *Locks) Observe(ctx context.Context, name string) (*Observation, error) {
	return (*Client)(l).observe(ctx, &api.Locks, name)
}

func (c *Client) try(ctx context.Context, of *api.Claims, s *Session, name, holder string) (held *Lock, now Claim, err error) {
	now, err = value(Call(ctx, c, &of.Acquire, &api.ClaimRequest{Name: name, Holder: holder, Lease: s.ID()}))
	if err == nil && now.Held {
		held = &Lock{Token: now.Token, name: name, of: of, session: s, c: c}
	}
	return held, now, err
}

// Holder tells who holds a lock, and who waits.
func (l *Locks) Holder(ctx context.Context, name string) (Claim, error) {
	return value(Call(ctx, (*Client)(l), &api.Locks.Get, &api.GetClaimRequest{Name: name}))
}

// List gives the locks that somebody holds, in the order of their names.
func (l *Locks) List(ctx context.Context) ([]NamedClaim, error) {
	return (*Client)(l).listClaims(ctx, &api.Locks)
}

func (c *Client) listClaims(ctx context.Context, of *api.Claims) (all []NamedClaim, err error) {
	pages := pagesOf(ctx, c, &of.List, &api.ListClaimsRequest{}, func(r *api.ListClaimsRequest, a *api.ClaimList) bool {
		r.Page = operation.Page{PageToken: a.NextPageToken}
		return a.NextPageToken != ""
	})
	for page, err := range pages {
		if err != nil {
			return nil, err
		}
		all = append(all, page.Claims...)
	}
	return all, nil
}

// hold waits until the session's claim is first in line.
func (c *Client) hold(ctx context.Context, of *api.Claims, s *Session, name, holder string) (*Lock, error) {
	for {
		one, stop := context.WithTimeout(ctx, 2*claimStep)
		now, err := Call(one, c, &of.Acquire, &api.ClaimRequest{Name: name, Holder: holder, Lease: s.ID(), Stay: true, Wait: operation.Duration(claimStep)})
		stop()
		switch {
		case err == nil && now.Held:
			return &Lock{Token: now.Token, name: name, of: of, session: s, c: c}, nil
		case ctx.Err() != nil:
			c.giveUp(ctx, of, &api.ReleaseRequest{Name: name, Lease: s.ID()})
			return nil, errs.From(ctx.Err())
		case err != nil && !retryClaim(err):
			return nil, err
		}

		pause := time.Duration(0)
		if err != nil { // a client that gives up at once must not ask without a pause
			pause = backoff.Jitter(c.cfg.BackoffMin)
		}
		select {
		case <-s.Done():
			return nil, s.Err()
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

func retryClaim(err error) bool {
	return errs.Has(err, errs.DeadlineExceeded) || errs.Has(err, errs.OutcomeUnknown) || canFailOver(errs.CodeOf(err))
}

// giveUp leaves the line after the caller's context has ended.
func (c *Client) giveUp(ctx context.Context, of *api.Claims, r *api.ReleaseRequest) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), claimStep)
	defer stop()
	_, _ = Call(ctx, c, &of.Release, r) // else it goes with its lease
}

// Proof is what a write shows to be refused when the lock was lost: KV.Txn().Holding.
func (l *Lock) Proof() Token { return Token{Kind: l.of.Kind, Name: l.name, Token: l.Token} }

// Done is closed when the session is lost, and the lock with it.
func (l *Lock) Done() <-chan struct{} { return l.session.Done() }

// Release gives the lock back. An error of the code not_leader says that it was lost.
func (l *Lock) Release(ctx context.Context) error {
	_, err := Call(ctx, l.c, &l.of.Release, &api.ReleaseRequest{Name: l.name, Lease: l.session.ID(), Token: l.Token})
	return err
}
