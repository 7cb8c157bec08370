// Package limits limits each caller's request rate, so that one caller cannot starve the others.
//
// Rejecting a request costs as much as serving a cheap read, so listeners also apply backpressure: they
// stop reading from a connection for the pause that [Caller.Take] returns. Only that caller waits.
//
// A request is counted on the node where it arrives, and not again if it is forwarded. Health checks and
// requests between nodes are not counted. All types are safe for concurrent use, and a nil Limiter or
// Caller has no limits.
package limits

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// MaxPause limits how long a listener stops reading a connection, so that neither end considers the other dead.
const MaxPause = 500 * time.Millisecond

// Limiter holds the rate rules and each caller's usage.
type Limiter struct {
	now func() time.Duration // monotonic clock

	state atomic.Pointer[state] // nil while there are no rules

	mu   sync.Mutex
	cfg  Config
	bans []Refusal
}

// Refusal is a temporary ban of the callers that match Name and Network. An empty field matches all.
type Refusal struct {
	Name, Network string
	Until         time.Time
}

// state is one version of the rules, with its callers' buckets. Changing the rules resets all buckets to full.
type state struct {
	rules []rule
	bans  int // the first rules stand for bans

	mu        sync.Mutex
	buckets   map[bucketKey]*bucket
	lastSweep time.Duration
}

// bucketKey identifies a bucket by the index of its rule and the result of callerKey.
type bucketKey struct {
	rule   int
	caller string
}

// bucket implements the generic cell rate algorithm (GCRA). Its only state is due, the time at which the
// next request would arrive if all were evenly spaced.
type bucket struct {
	interval, tolerance int64 // nanoseconds per request, and how early a request may be (the burst)
	due                 atomic.Int64
}

// New returns a limiter with the rules of cfg.
func New(cfg Config) *Limiter {
	l := &Limiter{now: func() time.Duration { return time.Since(processStart) }}
	l.SetConfig(cfg)
	return l
}

// SetConfig replaces the rules, also for open connections.
func (l *Limiter) SetConfig(cfg Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cfg = cfg
	l.rebuildLocked()
}

// Refuse bans the matching callers until r.Until. It replaces any ban with the same name and network, so
// a time in the past lifts that ban.
func (l *Limiter) Refuse(r Refusal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bans = slices.DeleteFunc(l.bans, func(old Refusal) bool { return old.Name == r.Name && old.Network == r.Network })
	if remaining := time.Until(r.Until); remaining > 0 {
		l.bans = append(l.bans, r)
		time.AfterFunc(remaining, l.expireBans)
	}
	l.rebuildLocked()
}

func (l *Limiter) expireBans() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bans = slices.DeleteFunc(l.bans, func(r Refusal) bool { return !time.Now().Before(r.Until) })
	l.rebuildLocked()
}

// Refusals returns the active bans.
func (l *Limiter) Refusals() []Refusal {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.bans)
}

// rebuildLocked publishes a new state. Bans become rules with the rate 0, ahead of the configured rules.
// l.mu must be held.
func (l *Limiter) rebuildLocked() {
	s := &state{bans: len(l.bans), buckets: map[bucketKey]*bucket{}}
	for _, ban := range l.bans {
		var r rule
		if ban.Name != "" {
			r.names = []string{ban.Name}
		}
		if network, err := ParseNetwork(ban.Network); err == nil {
			r.from = []netip.Prefix{network}
		}
		s.rules = append(s.rules, r)
	}
	for _, text := range l.cfg.Rules {
		if r, expected := parseRule(text); expected == "" { // Validate has rejected invalid rules
			s.rules = append(s.rules, r)
		}
	}

	if len(s.rules) == 0 {
		s = nil
	}
	l.state.Store(s)
}

// Refuses reports whether a caller is banned or has the rate 0. It is for listeners that do not count requests.
func (l *Limiter) Refuses(p *auth.Principal) bool {
	if l == nil {
		return false
	}
	s := l.state.Load()
	return s != nil && s.resolve(p, l.now()).blocked
}

// IsBanned reports whether a ban, rather than a rule, applies to the caller.
func (l *Limiter) IsBanned(p *auth.Principal) bool {
	if l == nil {
		return false
	}
	s := l.state.Load()
	if s == nil {
		return false
	}

	from := addressOf(p.Addr)
	return slices.ContainsFunc(s.rules[:s.bans], func(ban rule) bool { return ban.matches(p.Name, from, p.Door) })
}

// Rejection returns the error for a request that was not admitted: Banned or Refused.
func (l *Limiter) Rejection(p *auth.Principal) *errs.Error {
	if l.IsBanned(p) {
		return Banned
	}
	return Refused
}

// CloseIfRefused ends the connection of a caller that Refuses reports, after the response. It must precede the response.
func (l *Limiter) CloseIfRefused(w http.ResponseWriter, p *auth.Principal) {
	if l.Refuses(p) {
		w.Header().Set("Connection", "close")
	}
}

// Caller caches the rate limit of one principal. A listener that authenticates whole connections keeps
// one Caller per connection.
type Caller struct {
	limiter   *Limiter
	principal auth.Principal
	cached    atomic.Pointer[callerLimit]
}

// callerLimit is a caller's limit under one version of the rules. Unless blocked is set, a nil bucket means no limit.
type callerLimit struct {
	state   *state
	bucket  *bucket
	blocked bool
}

// Of returns a Caller for p.
func (l *Limiter) Of(p auth.Principal) *Caller {
	if l == nil {
		return nil
	}
	return &Caller{limiter: l, principal: p}
}

// Principal returns the principal that was given to Of.
func (c *Caller) Principal() auth.Principal { return c.principal }

// IsBanned is Limiter.IsBanned for this caller.
func (c *Caller) IsBanned() bool { return c != nil && c.limiter.IsBanned(&c.principal) }

// Rejection is Limiter.Rejection for this caller, which must not be nil.
func (c *Caller) Rejection() *errs.Error { return c.limiter.Rejection(&c.principal) }

// Early is for listeners, such as HTTP, that reject excess requests instead of delaying them. It counts a
// request within the rate and returns 0. Otherwise it returns a pause, and the listener must respond with
// its Rejection and then call HoldBack.
func (l *Limiter) Early(p *auth.Principal) time.Duration {
	if l == nil || l.state.Load() == nil {
		return 0
	}
	c := Caller{limiter: l, principal: *p}
	pause, _ := c.take(0)
	return pause
}

// HoldBack flushes the response and waits for the pause, so that net/http does not read the connection's
// next request earlier.
func HoldBack(w http.ResponseWriter, r *http.Request, pause time.Duration) {
	_ = http.NewResponseController(w).Flush()
	Pause(r.Context(), pause)
}

// Pause waits for pause, but at most for MaxPause or until ctx ends.
func Pause(ctx context.Context, pause time.Duration) {
	sleep.For(ctx, min(pause, MaxPause))
}

// Take counts a request. The listener must stop reading the connection for pause, and then serve the
// request. If ok is false, the request was not counted and must be rejected after the pause.
func (c *Caller) Take() (pause time.Duration, ok bool) { return c.take(int64(MaxPause)) }

// take counts a request, unless it would have to wait for more than maxWait nanoseconds.
func (c *Caller) take(maxWait int64) (pause time.Duration, ok bool) {
	if c == nil {
		return 0, true
	}
	s := c.limiter.state.Load()
	if s == nil {
		return 0, true
	}

	r := c.cached.Load()
	if r == nil || r.state != s {
		r = s.resolve(&c.principal, c.limiter.now())
		c.cached.Store(r)
	}
	switch {
	case r.blocked:
		return MaxPause, false
	case r.bucket == nil:
		return 0, true
	}
	wait, ok := advance(&r.bucket.due, int64(c.limiter.now()), r.bucket.interval, r.bucket.tolerance, maxWait)
	return min(wait, MaxPause), ok
}

// advance is one lock-free GCRA step. It adds cost to the bucket's due time and returns how long the
// request must wait. If that exceeds maxWait, it leaves the bucket unchanged and returns false.
func advance(bucket *atomic.Int64, now, cost, tolerance, maxWait int64) (wait time.Duration, ok bool) {
	for {
		due := bucket.Load()
		next := max(due, now) + cost
		wait := next - now - tolerance
		if wait > maxWait {
			return time.Duration(wait), false
		}
		if bucket.CompareAndSwap(due, next) {
			return time.Duration(max(wait, 0)), true
		}
	}
}

// Rate is a limit that all callers share, such as bytes per second. The zero value is ready to use.
type Rate struct{ bucket atomic.Int64 }

var processStart = time.Now()

// Take reserves n units at the rate perSecond, and returns how long the caller must wait before using
// them. If ok is false, nothing was reserved, and the caller may retry after wait. An idle Rate allows a
// burst of one second's worth, or of n if that is more.
func (r *Rate) Take(n, perSecond int64) (wait time.Duration, ok bool) {
	cost := int64(float64(n) / float64(perSecond) * float64(time.Second))
	return advance(&r.bucket, int64(time.Since(processStart)), cost, max(cost, int64(time.Second)), int64(MaxPause))
}

// resolve returns the caller's limit under the first matching rule.
func (s *state) resolve(p *auth.Principal, now time.Duration) *callerLimit {
	from := addressOf(p.Addr)
	for i := range s.rules {
		r := &s.rules[i]
		if !r.matches(p.Name, from, p.Door) {
			continue
		}
		if r.rate <= 0 {
			return &callerLimit{state: s, blocked: r.rate == 0}
		}
		return &callerLimit{state: s, bucket: s.bucketOf(bucketKey{i, callerKey(p, from)}, r, now)}
	}
	return &callerLimit{state: s}
}

// callerKey returns the identity whose requests share a bucket: the user, or the address of an
// unauthenticated client.
func callerKey(p *auth.Principal, from netip.Addr) string {
	if isAnonymous(p) {
		return sourceOf(from)
	}
	return "user " + p.Name
}

func addressOf(text string) netip.Addr {
	if ap, err := netip.ParseAddrPort(text); err == nil {
		return ap.Addr().Unmap().WithZone("")
	}
	a, _ := netip.ParseAddr(text)
	return a.Unmap().WithZone("")
}

// Buckets that have refilled are evicted periodically, because a returning caller gets a full bucket anyway.
const (
	sweepInterval  = 10 * time.Second
	sweepThreshold = 1000
)

// maxBuckets bounds memory use while callers arrive faster than their buckets refill. Beyond it, an arbitrary bucket
// is evicted, whose caller may then send one more burst.
const maxBuckets = 100_000

func (s *state) bucketOf(key bucketKey, r *rule, now time.Duration) *bucket {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.buckets[key]; b != nil {
		return b
	}
	if len(s.buckets) >= sweepThreshold && now-s.lastSweep > sweepInterval {
		s.lastSweep = now
		maps.DeleteFunc(s.buckets, func(_ bucketKey, b *bucket) bool { return b.due.Load() < int64(now-sweepInterval) })
	}
	for victim := range s.buckets {
		if len(s.buckets) < maxBuckets {
			break
		}
		delete(s.buckets, victim)
	}

	interval := int64(time.Second) / r.rate
	b := &bucket{interval: interval, tolerance: interval * r.burst}
	s.buckets[key] = b
	return b
}

// Refused is the error for a request that exceeds its rate limit.
var Refused = errs.New(errs.TooManyRequests, "rate limit exceeded (limits.rules); send fewer requests, or try again in a second").
	With(errs.Detail{Field: "limits.rules", Help: "send fewer requests"})

// Banned is the error for a request of a client that an operator has blocked.
var Banned = errs.New(errs.TooManyRequests, "an operator has blocked this client for a time (nekoq clients refuse); ask for the block to be lifted, or try again later")
