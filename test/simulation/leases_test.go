package simulation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"

	"nekoq/client"
	"nekoq/services/errs"
)

// leaseTolerance is the "about" in the bound on lateness. A change of the leader, even a transfer without an
// outage, loses the running tick of the lease clock and a step that was not committed yet.
const leaseTolerance = 400 * time.Millisecond

// startLeases checks that a lease's key is never deleted early, and is late by about a second (two after
// a renewal) plus any time without a leader.
func startLeases(w *workload) (check func()) {
	var expired atomic.Int64
	for member := range anyNode + 1 {
		a := w.newActor("holder", member)
		a.repeat(300*time.Millisecond, func(ctx context.Context, name string) {
			l := &lease{actor: a, key: "leases/" + name, ttl: between(a.rand, time.Second, 4*time.Second)}
			renewAfter := between(a.rand, 0, 2*l.ttl) // half of the leases are not renewed
			if l.grant(ctx) && (renewAfter > l.ttl || l.renew(ctx, renewAfter)) && l.awaitExpiry(ctx) {
				expired.Add(1)
			}
		})
	}
	return func() { assert.Positive(w, expired.Load(), "no lease was seen to expire") }
}

// lease is what a client knows about a lease. Its TTL began between a request and the response.
type lease struct {
	*actor
	id     uint64
	key    string
	ttl    time.Duration
	sent   time.Duration // the time of the last acknowledged grant or renewal
	latest time.Duration // when it must be gone, if there is always a leader
}

func (l *lease) grant(ctx context.Context) bool {
	l.sent = now()
	granted, err := l.Leases().Grant(ctx, l.ttl)
	if !l.record(err, "grant %s for %s", l.key, l.ttl) {
		return false
	}
	l.id, l.latest = granted.ID, now()+l.ttl+time.Second

	_, err = l.KV().Put(ctx, l.key, nil, client.WithLease(l.id))
	return l.observe(err, "attach")
}

func (l *lease) renew(ctx context.Context, after time.Duration) bool {
	time.Sleep(after)
	sent := now()
	if _, err := l.Leases().KeepAlive(ctx, l.id); !l.observe(err, "renew") {
		return false
	}
	l.sent, l.latest = sent, now()+l.ttl+2*time.Second
	return true
}

// awaitExpiry reads the key from just before the end of its TTL, and reports whether it was deleted in time.
func (l *lease) awaitExpiry(ctx context.Context) bool {
	time.Sleep(l.sent + l.ttl - 10*time.Millisecond - now())
	for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
		overdue := now() - l.latest - l.w.leaderlessSince(l.sent)
		_, err := l.KV().Get(ctx, l.key)
		if l.observe(err, "get") && overdue > leaseTolerance {
			l.w.Errorf("%s still exists %s after its latest expiry", l.key, overdue)
			return false
		}
		if isExpired(err) {
			return true
		}
	}
	return false
}

// observe records an operation, which must not find the lease expired before its time.
func (l *lease) observe(err error, op string) bool {
	if early := l.sent + l.ttl - now(); isExpired(err) && early > 0 {
		l.w.Errorf("%s expired %s early", l.key, early)
	}
	return l.record(err, "%s %s", op, l.key)
}

func isExpired(err error) bool {
	return errs.Has(err, errs.NotFound) || errs.Has(err, errs.LeaseNotFound)
}

// leaderlessSince estimates the time without a leader from above. It adds up the unusual gaps between the
// successes of the keys workload, which has clients on every node, and takes each for a change of the leader.
func (s *simulation) leaderlessSince(start time.Duration) (total time.Duration) {
	last := start
	for _, at := range append(s.history.successes("keys", start), now()) {
		if gap := at - last; gap > 200*time.Millisecond {
			total += gap + leaseTolerance
		}
		last = at
	}
	return total
}
