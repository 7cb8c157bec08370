package client

import (
	"context"
	"iter"
	"strconv"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/api"
)

type (
	// LeaseInfo describes a lease.
	LeaseInfo = api.Lease
	// LeaseDetail describes a lease and what is attached to it.
	LeaseDetail = api.LeaseDetail
)

// Leases returns the API of leases.
func (c *Client) Leases() *Leases { return (*Leases)(c) }

// Leases manages leases. Keys, locks and election candidates that are attached to a lease are removed when it ends.
type Leases Client

// Grant creates a lease that expires if it is not renewed for ttl.
func (l *Leases) Grant(ctx context.Context, ttl time.Duration) (LeaseInfo, error) {
	return value(Call(ctx, (*Client)(l), &api.GrantLease, &api.GrantRequest{TTL: operation.Duration(ttl)}))
}

// KeepAlive renews a lease once, for its full TTL. A [Session] does this in the background.
func (l *Leases) KeepAlive(ctx context.Context, id uint64) (LeaseInfo, error) {
	return value(Call(ctx, (*Client)(l), &api.KeepLease, &api.LeaseRequest{ID: id}))
}

// Revoke ends a lease and deletes its keys.
func (l *Leases) Revoke(ctx context.Context, id uint64) error {
	_, err := Call(ctx, (*Client)(l), &api.RevokeLease, &api.LeaseRequest{ID: id})
	return err
}

// Get returns a lease with its remaining time and its keys.
func (l *Leases) Get(ctx context.Context, id uint64) (LeaseInfo, error) {
	return value(Call(ctx, (*Client)(l), &api.GetLease, &api.GetLeaseRequest{ID: id, Keys: true}))
}

// List returns the IDs of all leases, except the implicit leases of keys with a TTL.
func (l *Leases) List(ctx context.Context) (ids []uint64, err error) {
	for id, err := range l.All(ctx) {
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// All iterates over the IDs that List returns, in order. It reads page by page, so a lease that is
// granted or ends meanwhile may or may not appear. It ends after the first error.
func (l *Leases) All(ctx context.Context) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		for page, err := range l.pages(ctx, false /* detail */) {
			if err != nil {
				yield(0, err)
				return
			}
			for _, text := range page.Leases {
				id, err := strconv.ParseUint(text, 10, 64)
				if !yield(id, err) || err != nil {
					return
				}
			}
		}
	}
}

// Details is like All, but yields each lease's remaining time and what is attached to it.
func (l *Leases) Details(ctx context.Context) iter.Seq2[LeaseDetail, error] {
	return itemsOf(l.pages(ctx, true /* detail */), func(page *api.LeaseList) []LeaseDetail { return page.Details })
}

func (l *Leases) pages(ctx context.Context, detail bool) iter.Seq2[*api.LeaseList, error] {
	return paginate(ctx, (*Client)(l), &api.ListLeases, &api.ListLeasesRequest{Detail: detail},
		func(r *api.ListLeasesRequest, resp *api.LeaseList) bool {
			r.Page = operation.Page{PageToken: resp.NextPageToken}
			return resp.NextPageToken != ""
		})
}

// Session is a lease that is renewed in the background until it is closed or lost. Locks and elections require one.
type Session struct {
	leases   *Leases
	id       uint64
	ttl      time.Duration
	stop     context.CancelFunc
	loopDone chan struct{} // closed when keepAlive returns
	alive    context.Context
	end      context.CancelCauseFunc // ends alive; the first reason counts
	deadline atomic.Pointer[time.Time]
	turns    lockTurns
}

// Session grants a lease and keeps it alive.
func (l *Leases) Session(ctx context.Context, ttl time.Duration) (*Session, error) {
	start := time.Now()
	lease, err := l.Grant(ctx, ttl)
	if err != nil {
		return nil, err
	}
	loopCtx, stop := context.WithCancel(context.Background())
	s := &Session{leases: l, id: lease.ID, ttl: time.Duration(lease.TTL), stop: stop, loopDone: make(chan struct{})}
	s.alive, s.end = context.WithCancelCause(context.Background())
	s.deadline.Store(new(start.Add(s.ttl)))
	go s.keepAlive(loopCtx, start)
	return s, nil
}

// ID returns the lease ID.
func (s *Session) ID() uint64 { return s.id }

// Done returns a channel that is closed when the lease is lost or the session is closed. Work that relies
// on the lease must then stop.
func (s *Session) Done() <-chan struct{} { return s.alive.Done() }

// Err returns the reason why the session ended, or nil while it is alive.
func (s *Session) Err() error { return context.Cause(s.alive) }

// Deadline returns the time at which the session ends unless its lease is renewed, by this process's monotonic
// clock. Work that needs time to stop must begin to do so earlier.
func (s *Session) Deadline() time.Time { return *s.deadline.Load() }

// keepAlive renews the lease three times per TTL. sent is when the lease was requested. One TTL after the last
// successful request the lease may have expired, so the session ends even if no server has said so.
func (s *Session) keepAlive(ctx context.Context, sent time.Time) {
	defer close(s.loopDone)

	var cause error
	for sleep.For(ctx, min(time.Until(sent.Add(s.ttl/3)), time.Until(s.Deadline()))) {
		sent = time.Now()
		attemptCtx, stop := context.WithDeadline(ctx, s.Deadline())
		_, err := s.leases.KeepAlive(attemptCtx, s.id)
		stop()
		(*Client)(s.leases).reportDenial(err)
		if !IsDenied(cause) || !isTransient(err) { // the last attempt times out at once, which must not hide a denial
			cause = err
		}

		switch {
		case err == nil:
			s.deadline.Store(new(sent.Add(s.ttl)))
		case ctx.Err() != nil:
			return
		case errs.Has(err, errs.LeaseNotFound), !time.Now().Before(s.Deadline()):
			s.end(errs.New(errs.LeaseNotFound, "lease %d could not be kept alive: %s", s.id, errs.From(cause).Message).Wrap(cause))
			return
		}
	}
}

// Close revokes the lease, which removes everything that is attached to it.
func (s *Session) Close(ctx context.Context) error {
	s.stop()
	<-s.loopDone
	s.end(errs.New(errs.Canceled, "the session is closed"))
	if err := s.leases.Revoke(ctx, s.id); err != nil && !errs.Has(err, errs.LeaseNotFound) {
		return err
	}
	return nil
}

// Abandon stops keeping the lease alive without ending it, as a crash would.
func (s *Session) Abandon() {
	s.stop()
	<-s.loopDone
	s.end(errs.New(errs.Canceled, "the session was abandoned"))
}
