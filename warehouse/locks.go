package warehouse

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/longpoll"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// A lock or election is a queue of claims. A claim is a system key, one per lease, and is deleted with
// its lease. The claim with the lowest create revision is the holder, and that revision is the fencing
// token. Each waiter watches only its predecessor.

// defaultClaimTTL applies if a request has neither a TTL nor a lease.
const defaultClaimTTL = 10 * time.Second

// maxHolderBytes is the maximum length of a holder's name.
const maxHolderBytes = 1024

// MaxClaimWait is the longest that one request may wait for a lock or election.
const MaxClaimWait = time.Hour

// claimQueue is the queue of one lock or election.
type claimQueue struct {
	s    *Service
	kind api.TokenKind
	name string
	span api.Span
}

func (s *Service) claimQueue(kind api.TokenKind, name string) (claimQueue, error) {
	if err := s.requireLeases(); err != nil {
		return claimQueue{}, err
	}
	if kind != api.TokenLock && kind != api.TokenElection {
		return claimQueue{}, errs.Invalid("kind", kind, "lock or election")
	}
	if err := checkLockName(name); err != nil {
		return claimQueue{}, err
	}
	return claimQueue{s: s, kind: kind, name: name, span: api.Prefix(table.TokenPrefix(kind, name))}, nil
}

func (q *claimQueue) key(lease uint64) []byte { return fmt.Appendf(nil, "%s%016x", q.span.Key, lease) }

func leaseOf(key []byte) uint64 {
	if len(key) < 16 {
		return 0
	}
	n, _ := strconv.ParseUint(string(key[len(key)-16:]), 16, 64) // 0 if key is not a claim
	return n
}

// rangeRequest returns a request for all claims in queue order, starting with the holder's.
func (q *claimQueue) rangeRequest(stale bool) *api.RangeRequest {
	return &api.RangeRequest{Span: q.span, SortBy: api.SortByCreate, Order: api.Ascending, Stale: stale}
}

// claimState summarizes a queue from its ordered claims at revision rev. lease identifies the caller's
// own claim, or is 0.
func claimState(rev uint64, claims []api.KV, lease uint64) api.Claim {
	c := api.Claim{Revision: rev, Waiting: []string{}}
	for i := range claims {
		kv := &claims[i]
		id := leaseOf(kv.Key)
		if i == 0 {
			c.Holder, c.Token, c.Since = string(kv.Value), kv.CreateRevision, time.Unix(0, kv.Created).UTC()
			c.Lease = id
		} else {
			c.Waiting = append(c.Waiting, string(kv.Value))
		}
		if lease != 0 && id == lease {
			c.Own, c.Held = kv.CreateRevision, i == 0
		}
	}
	c.Lease = cmp.Or(lease, c.Lease)
	return c
}

// Claim acquires a lock or campaigns in an election; see api.ClaimRequest. If the wait times out, it
// returns the current holder and no error.
func (s *Service) Claim(ctx context.Context, req *api.ClaimRequest) (api.Claim, error) {
	q, err := s.claimQueue(req.Kind, req.Name)
	if err != nil {
		return api.Claim{}, err
	}
	if err := checkClaim(req); err != nil {
		return api.Claim{}, err
	}

	// The request submits several commands, which must not be deduplicated as retries of the first.
	// Repeating a claim with the same lease is idempotent anyway.
	ctx = replica.Continued(ctx)
	lease, granted := req.Lease, false

	if lease == 0 {
		g, err := s.GrantLease(ctx, 0, claimTTL(req))
		if err != nil {
			return api.Claim{}, err
		}
		lease, granted = g.ID, true
	}

	c, err := q.acquire(ctx, req, lease, granted)
	if denied := auth.FromContext(ctx).Permit.Check(); denied != nil && (granted || (c.Own != 0 && !c.Held)) {
		q.withdraw(replica.AsNode(ctx, "kv"), lease, granted) // the caller no longer can
		return api.Claim{}, denied
	}

	// A caller that sets Stay and supplies its own lease keeps its place even if the connection breaks,
	// because it will retry, possibly on another node.
	if (!c.Held && !req.Stay) || (err != nil && granted) {
		q.withdraw(ctx, lease, granted)
		removeCaller(&c, req.Holder, granted)
	}
	return c, err
}

// removeCaller removes the caller's withdrawn claim from the response. Waiters are listed only by name,
// so it removes the first entry with that name.
func removeCaller(c *api.Claim, holder string, granted bool) {
	if c.Own != 0 {
		if i := slices.Index(c.Waiting, holder); i >= 0 {
			c.Waiting = slices.Delete(c.Waiting, i, i+1)
		}
	}
	c.Own = 0
	if granted {
		c.Lease = 0 // the lease was revoked
	}
}

// claimTTL returns the TTL of the lease that the server grants for a claim.
func claimTTL(req *api.ClaimRequest) time.Duration {
	if req.TTL == nil {
		return defaultClaimTTL
	}
	return time.Duration(*req.TTL)
}

func checkClaim(req *api.ClaimRequest) error {
	switch {
	case req.Holder == "" || len(req.Holder) > maxHolderBytes:
		return errs.Invalid("holder", req.Holder[:min(len(req.Holder), 64)], "1 to "+strconv.Itoa(maxHolderBytes)+" bytes")
	case req.Wait < 0 || time.Duration(req.Wait) > MaxClaimWait:
		return errs.Invalid("wait", req.Wait, "0 to "+MaxClaimWait.String())
	case req.TTL == nil:
		return nil
	case req.Lease != 0:
		return errs.Invalid("ttl", req.TTL, "either ttl or lease, not both")
	case time.Duration(*req.TTL) < time.Second || time.Duration(*req.TTL) > 24*time.Hour:
		return errs.Invalid("ttl", req.TTL, "1s to 24h")
	}
	return nil
}

// withdraw deletes the caller's claim, even if ctx is canceled. If the server granted the lease for this
// claim, it revokes the lease.
func (q *claimQueue) withdraw(ctx context.Context, lease uint64, granted bool) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer stop()
	var err error
	if granted {
		_, err = q.s.RevokeLease(ctx, lease)
	} else {
		_, err = q.s.runTxn(ctx, &api.Txn{Then: []api.Op{{Delete: &api.DeleteOp{Span: api.One(q.key(lease))}}}})
	}
	if err != nil && !errs.Has(err, errs.LeaseNotFound) {
		q.s.log.Warn("kv: failed to withdraw a claim; it will expire with its lease", "name", q.name, "lease", lease, "error", err)
	}
}

const withdrawTimeout = 5 * time.Second

// acquire adds the lease's claim to the queue, unless it exists, and waits up to req.Wait for it to
// become the holder.
func (q *claimQueue) acquire(ctx context.Context, req *api.ClaimRequest, lease uint64, granted bool) (api.Claim, error) {
	key := q.key(lease)
	absent := api.Compare{Span: api.One(key), Target: api.CompareCreate, Result: api.Equal}
	put := api.Op{Put: &api.PutOp{Key: key, Value: []byte(req.Holder), Lease: lease}}
	read := api.Op{Range: q.rangeRequest(false /* stale */)}
	res, err := q.s.runTxn(ctx, &api.Txn{If: []api.Compare{absent}, Then: []api.Op{put, read}, Else: []api.Op{read}})
	if err != nil {
		return api.Claim{}, err
	}

	claims := res.Ops[len(res.Ops)-1].Range.Items
	c := claimState(res.Revision, claims, lease)
	if c.Held || req.Wait == 0 {
		return c, nil
	}

	// Wait until all earlier claims have ended or the time is up.
	waitCtx, stop := longpoll.WithWait(ctx, time.Duration(req.Wait))
	defer stop()
	if granted {
		defer q.keepAlive(waitCtx, lease, claimTTL(req))()
	}
	for rev := res.Revision; ; {
		var current api.RangeResult
		err := q.awaitPredecessor(waitCtx, claims, rev, lease)
		if err == nil || errs.Has(err, errs.Compacted) { // after a compaction, only the queue shows what happened
			current, err = q.s.readRange(waitCtx, q.rangeRequest(false /* stale */))
		}
		switch {
		case err != nil && waitCtx.Err() != nil && ctx.Err() == nil:
			return q.state(ctx, lease, false /* stale */)
		case err != nil:
			return c, err
		}

		claims, rev, c = current.Items, current.Revision, claimState(current.Revision, current.Items, lease)
		switch {
		case c.Held:
			return c, nil
		case c.Own == 0:
			return c, errs.New(errs.LeaseNotFound, "lease %d ended while its claim was waiting", lease)
		}
	}
}

// keepAlive renews a server-granted lease in the background while its claim waits.
func (q *claimQueue) keepAlive(ctx context.Context, lease uint64, ttl time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		leader.Every(ctx, q.s.clock, ttl/3, func() {
			_, _ = q.s.KeepLease(ctx, lease) // acquire detects a lost claim
		})
	}()

	return func() {
		cancel()
		<-done
	}
}

// awaitPredecessor waits until the claim just ahead of the lease's claim is deleted. rev is the revision
// at which claims were read.
func (q *claimQueue) awaitPredecessor(ctx context.Context, claims []api.KV, rev, lease uint64) error {
	var predecessor []byte
	for i := range claims {
		if leaseOf(claims[i].Key) == lease {
			break
		}
		predecessor = claims[i].Key
	}
	if predecessor == nil {
		return nil
	}

	w, err := q.s.watchSystem(ctx, &api.WatchRequest{Start: predecessor, Exact: true, From: rev + 1, NoPut: true})
	if err != nil {
		return err
	}
	defer w.Close()

	_, err = w.NextEvents(ctx)
	return err
}

// watchSystem is Watch for system keys. It bypasses validation, limits and quotas.
func (s *Service) watchSystem(ctx context.Context, req *api.WatchRequest) (*Watcher, error) {
	w := &Watcher{s: s, req: *req, end: nilIfEmpty(req.End), system: true, user: auth.FromContext(ctx).Name}
	if req.Exact {
		w.end = append(bytes.Clone(req.Start), 0)
	}
	s.shares.watchers.Add(w.user, 1)
	w.subscribe()
	if err := w.start(ctx); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// state reads the queue. lease identifies the caller's own claim, or is 0.
func (q *claimQueue) state(ctx context.Context, lease uint64, stale bool) (api.Claim, error) {
	res, err := q.s.readRange(ctx, q.rangeRequest(stale))
	if err != nil {
		return api.Claim{}, err
	}
	return claimState(res.Revision, res.Items, lease), nil
}

// GetClaim returns the holder and the waiters of a lock or election.
func (s *Service) GetClaim(ctx context.Context, req *api.GetClaimRequest) (api.Claim, error) {
	q, err := s.claimQueue(req.Kind, req.Name)
	if err != nil {
		return api.Claim{}, err
	}
	return q.state(ctx, 0, req.Stale)
}

// Release releases a lock or resigns from an election. It fails with not_leader if the lease has no
// claim, or if req.Token is set and does not match.
func (s *Service) Release(ctx context.Context, req *api.ReleaseRequest) (api.Header, error) {
	q, err := s.claimQueue(req.Kind, req.Name)
	if err != nil {
		return api.Header{}, err
	}
	if req.Lease == 0 {
		return api.Header{}, errs.Invalid("lease", 0, "the lease of the claim")
	}

	c := api.Compare{Span: api.One(q.key(req.Lease)), Target: api.CompareCreate, Result: api.Greater}
	if req.Token != 0 {
		c.Result, c.Number = api.Equal, int64(req.Token)
	}
	res, err := s.runTxn(ctx, &api.Txn{If: []api.Compare{c}, Then: []api.Op{{Delete: &api.DeleteOp{Span: c.Span}}}})
	if err != nil {
		return api.Header{}, err
	}

	if !res.Succeeded {
		e := errs.New(errs.NotLeader, "%q is not claimed by lease %d", req.Name, req.Lease).
			With(errs.Detail{Field: "lease", Value: strconv.FormatUint(req.Lease, 10)})
		if req.Token != 0 {
			e = errs.New(errs.NotLeader, "%q is not claimed by lease %d with token %d", req.Name, req.Lease, req.Token).
				With(errs.Detail{Field: "token", Value: strconv.FormatUint(req.Token, 10)})
		}
		return res.Header, e
	}

	if req.Revoke {
		if _, err := s.RevokeLease(replica.Continued(ctx), req.Lease); err != nil && !errs.Has(err, errs.LeaseNotFound) {
			return res.Header, replica.Partial(err, "%q was released (lease %d is not revoked)", req.Name, req.Lease)
		}
	}
	return res.Header, nil
}

// Proclaim changes the published name of a lock's holder or an election's leader. token must be the
// current fencing token.
func (s *Service) Proclaim(ctx context.Context, kind api.TokenKind, name string, lease, token uint64, holder string) (api.Header, error) {
	q, err := s.claimQueue(kind, name)
	if err != nil {
		return api.Header{}, err
	}
	if err := checkClaim(&api.ClaimRequest{Holder: holder}); err != nil {
		return api.Header{}, err
	}

	put := api.Op{Put: &api.PutOp{Key: q.key(lease), Value: []byte(holder), IgnoreLease: true}}
	res, err := s.runTxn(ctx, &api.Txn{
		Holding: []api.Token{{Kind: kind, Name: name, Token: token}},
		If:      []api.Compare{{Span: api.One(q.key(lease)), Target: api.CompareCreate, Result: api.Equal, Number: int64(token)}},
		Then:    []api.Op{put},
	})
	if err != nil {
		return api.Header{}, err
	}
	if !res.Succeeded {
		return res.Header, errs.New(errs.NotLeader, "%q is not held by lease %d", name, lease)
	}
	return res.Header, nil
}

// Observer streams the state of a lock or election.
type Observer struct {
	queue      claimQueue
	w          *Watcher
	last       api.Claim
	first      bool
	stale      bool    // an event has been received since last was read
	knownToken *uint64 // states with this token are skipped until the holder changes
}

// WatchClaim starts watching a lock or election. The first Next returns the current state or, if
// req.Token is set, waits for a holder with a different token.
func (s *Service) WatchClaim(ctx context.Context, req *api.WatchClaimRequest) (*Observer, error) {
	q, err := s.claimQueue(req.Kind, req.Name)
	if err != nil {
		return nil, err
	}
	start, end := q.span.Bounds()
	w, err := s.watchSystem(ctx, &api.WatchRequest{Start: start, End: end, Now: true})
	if err != nil {
		return nil, err
	}
	// A linearizable read can block, so it runs here, under the timeout of the request.
	c, err := q.state(ctx, 0, false /* stale */)
	if err != nil {
		w.Close()
		return nil, err
	}
	return &Observer{queue: q, w: w, last: c, first: true, knownToken: req.Token}, nil
}

// Next blocks until the holder, its name or the list of waiters changes.
func (o *Observer) Next(ctx context.Context) (api.Claim, error) {
	return longpoll.Until(ctx, o.read)
}

// read returns the state of the lock if the reader does not have it yet.
func (o *Observer) read(ctx context.Context) (_ api.Claim, _ longpoll.Wait, err error) {
	c := o.last
	if o.stale {
		if c, err = o.queue.state(ctx, 0, true /* stale */); err != nil {
			return api.Claim{}, nil, err
		}
	}

	same := !o.first && c.Token == o.last.Token && c.Holder == o.last.Holder && slices.Equal(c.Waiting, o.last.Waiting)
	o.first, o.stale, o.last = false, false, c
	if same || (o.knownToken != nil && *o.knownToken == c.Token) {
		return api.Claim{}, o.awaitEvent, nil
	}
	o.knownToken = nil
	return c, nil, nil
}

func (o *Observer) awaitEvent(ctx context.Context) error {
	_, err := o.w.NextEvents(ctx)
	o.stale = err == nil
	return err
}

// Close ends the watch.
func (o *Observer) Close() { o.w.Close() }
