package client

import (
	"context"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

type (
	// Claim is the state of a lock or election: the holder, its fencing token and the waiters.
	Claim = api.Claim
	// NamedClaim is a Claim with the name of its lock or election.
	NamedClaim = api.NamedClaim
)

// claimPollWait is how long one acquire request waits. The claim keeps its place in the queue between requests.
const claimPollWait = 5 * time.Second

// Lock is a held lock, or the leadership of an election. Token is a fencing token that increases with
// every holder: a store that remembers the greatest token it has seen can reject a holder that has lost
// the lock.
type Lock struct {
	Token   uint64
	name    string
	ops     *api.Claims
	session *Session
	c       *Client
	turn    *lockTurn

	ownsSession bool // Release closes the session
}

// Locks returns the API of locks.
func (c *Client) Locks() *Locks { return (*Locks)(c) }

// Locks provides distributed locks with fencing tokens. Waiters acquire a lock in the order of their arrival.
type Locks Client

// Hold waits until it gets the lock or ctx ends. Each call has its own lease, which is renewed until Release, and
// expires ttl after this process has failed.
func (l *Locks) Hold(ctx context.Context, name, holder string, ttl time.Duration) (*Lock, error) {
	return (*Client)(l).holdClaim(ctx, &api.Locks, name, holder, ttl)
}

// Acquire waits until it gets the lock or ctx ends. The lock is held until it is released or the session ends.
//
// Goroutines that share a session exclude each other too. Like a sync.Mutex, the lock is not reentrant: a second
// Acquire with the same session waits for the Release of the first.
func (l *Locks) Acquire(ctx context.Context, s *Session, name, holder string) (*Lock, error) {
	return (*Client)(l).awaitClaim(ctx, &api.Locks, s, name, holder)
}

// Try acquires a lock if it is free. Otherwise held is nil, and claim identifies the holder. The lock is not free
// while another call with the same session holds it or waits for it.
func (l *Locks) Try(ctx context.Context, s *Session, name, holder string) (held *Lock, claim Claim, err error) {
	return (*Client)(l).tryClaim(ctx, &api.Locks, s, name, holder)
}

// Observe reports the holder of a lock, now and after every change, until ctx ends.
func (l *Locks) Observe(ctx context.Context, name string) (*Observation, error) {
	return (*Client)(l).observe(ctx, &api.Locks, name)
}

func (c *Client) tryClaim(ctx context.Context, ops *api.Claims, s *Session, name, holder string) (held *Lock, claim Claim, err error) {
	turn, ok := s.turns.try(lockKey{ops.Kind, name})
	if !ok && s.Err() != nil {
		return nil, claim, errSessionEnded(s)
	}
	if !ok {
		claim, err = value(Call(ctx, c, &ops.Get, &api.GetClaimRequest{Name: name}))
		return nil, claim, err
	}

	claim, err = value(Call(ctx, c, &ops.Acquire, &api.ClaimRequest{Name: name, Holder: holder, Lease: s.ID()}))
	if err != nil || !claim.Held {
		turn.end()
		return nil, claim, err
	}
	return &Lock{Token: claim.Token, name: name, ops: ops, session: s, c: c, turn: turn}, claim, nil
}

// Holder returns the holder and the waiters of a lock.
func (l *Locks) Holder(ctx context.Context, name string) (Claim, error) {
	return value(Call(ctx, (*Client)(l), &api.Locks.Get, &api.GetClaimRequest{Name: name}))
}

// List returns the locks that are held, sorted by name.
func (l *Locks) List(ctx context.Context) ([]NamedClaim, error) {
	return (*Client)(l).listClaims(ctx, &api.Locks)
}

func (c *Client) listClaims(ctx context.Context, ops *api.Claims) ([]NamedClaim, error) {
	r := api.ListClaimsRequest{}
	return appendPages(ctx, c, nil, &ops.List, &r, &r.Page, func(l *api.ClaimList) ([]NamedClaim, string) {
		return l.Claims, l.NextPageToken
	})
}

// holdClaim is awaitClaim with a session that belongs to the returned lock.
func (c *Client) holdClaim(ctx context.Context, ops *api.Claims, name, holder string, ttl time.Duration) (*Lock, error) {
	s, err := c.Leases().Session(ctx, ttl)
	if err != nil {
		return nil, err
	}

	lock, err := c.awaitClaim(ctx, ops, s, name, holder)
	if err != nil {
		_ = s.Close(context.WithoutCancel(ctx)) // on failure, the lease expires
		return nil, err
	}
	lock.ownsSession = true
	return lock, nil
}

// awaitClaim waits for the session's other goroutines, and then for the lock or election.
func (c *Client) awaitClaim(ctx context.Context, ops *api.Claims, s *Session, name, holder string) (*Lock, error) {
	turn, err := s.turns.await(ctx, s, lockKey{ops.Kind, name})
	if err != nil {
		return nil, err
	}

	token, err := c.awaitToken(ctx, ops, s, name, holder)
	if err != nil {
		turn.end()
		return nil, err
	}
	return &Lock{Token: token, name: name, ops: ops, session: s, c: c, turn: turn}, nil
}

// awaitToken queues the session for a lock or election, and waits until it is the holder.
func (c *Client) awaitToken(ctx context.Context, ops *api.Claims, s *Session, name, holder string) (uint64, error) {
	for {
		attemptCtx, stop := context.WithTimeout(ctx, 2*claimPollWait)
		claim, err := Call(attemptCtx, c, &ops.Acquire, &api.ClaimRequest{
			Name:   name,
			Holder: holder,
			Lease:  s.ID(),
			Stay:   true,
			Wait:   operation.Duration(claimPollWait),
		})
		stop()
		switch {
		case err == nil && claim.Held:
			return claim.Token, nil
		case ctx.Err() != nil:
			c.withdrawClaim(ctx, ops, &api.ReleaseRequest{Name: name, Lease: s.ID()})
			return 0, errs.From(ctx.Err())
		case err != nil && !isTransient(err):
			return 0, err
		}

		pause := time.Duration(0)
		if err != nil { // avoid a busy loop when calls fail immediately, as with FailFast
			pause = backoff.Jitter(c.cfg.BackoffMin)
		}
		select {
		case <-s.Done():
			return 0, s.Err()
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// isTransient reports whether err is a timeout or a loss of contact, after which a long-running loop should retry.
func isTransient(err error) bool {
	return errs.Has(err, errs.DeadlineExceeded) || errs.Has(err, errs.OutcomeUnknown) || canFailOver(errs.CodeOf(err))
}

// withdrawClaim leaves the queue after the caller's context has ended.
func (c *Client) withdrawClaim(ctx context.Context, ops *api.Claims, r *api.ReleaseRequest) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), claimPollWait)
	defer stop()
	_, _ = Call(ctx, c, &ops.Release, r) // on failure, the claim ends with its lease
}

// FencingToken returns the lock's token for [WhileHeld] and [Txn.Holding], which reject a write if the
// lock was lost.
func (l *Lock) FencingToken() Token { return Token{Kind: l.ops.Kind, Name: l.name, Token: l.Token} }

// Done returns a channel that is closed when the session ends, and the lock with it.
func (l *Lock) Done() <-chan struct{} { return l.session.Done() }

// Release releases the lock. The error code not_leader means that it was already lost. If ctx ends or no server
// responds, the lock must not be used any more either: the client releases it in the background.
func (l *Lock) Release(ctx context.Context) error {
	err := l.release(ctx)
	if l.ownsSession {
		_ = l.session.Close(ctx) // on failure, the lease expires
		return err
	}

	isUndecided := isTransient(err) || errs.Has(err, errs.Canceled)
	if !isUndecided || !l.c.spawn(l.finishRelease) {
		l.turn.end()
	}
	return err
}

func (l *Lock) release(ctx context.Context) error {
	_, err := Call(ctx, l.c, &l.ops.Release, &api.ReleaseRequest{Name: l.name, Lease: l.session.ID(), Token: l.Token})
	return err
}

// finishRelease repeats a release until its outcome is known. Until then, the session's next goroutine would get
// the same token, and a request that arrives late would release the lock while that one works.
func (l *Lock) finishRelease() {
	defer l.turn.end()
	for isTransient(l.release(l.session.alive)) {
		if !sleep.For(l.session.alive, backoff.Jitter(l.c.cfg.BackoffMin)) {
			return
		}
	}
}
