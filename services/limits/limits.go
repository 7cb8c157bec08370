// Package limits keeps one caller from taking the time of all others: it bounds how many requests a
// second each may make.
//
// A refusal costs a server as much as a cheap read. So a door does not only refuse: it reads nothing
// from a connection whose caller is over its rate, for as long as Take says. The caller then waits
// for its own answers, and others are served meanwhile.
//
// Doors import it, and ask where a request comes in: what is handed on to another node is counted
// once. Health, and what nodes ask each other, is not counted. Everything here is safe for concurrent
// use, and a nil Limiter or Caller has no limits.
package limits

import (
	"context"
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

// MaxPause bounds how long a connection is not read at a time, so that both ends know that the
// other one lives.
const MaxPause = 500 * time.Millisecond

// Limiter knows the rules and who has used up what.
type Limiter struct {
	now func() time.Duration // since some moment

	state atomic.Pointer[state] // nil while there are no rules

	mu       sync.Mutex
	cfg      Config
	refusals []Refusal
}

// Refusal says whose requests are refused for a time. Of an empty name or network any fits.
type Refusal struct {
	Name, Network string
	Until         time.Time
}

// state is the rules with the buckets of their callers. New rules begin with full buckets.
type state struct {
	rules []rule

	mu      sync.Mutex
	buckets map[account]*bucket
	swept   time.Duration
}

// account is who shares one rate: a user, or else an address, and the rule that counts for it.
type account struct {
	rule int
	who  string
}

// bucket is a rate of its own, by the generic cell rate algorithm: one number says when the next
// request would be due if all came evenly.
type bucket struct {
	each, ahead int64 // nanoseconds a request takes, and by how much requests may come too early
	due         atomic.Int64
}

// New makes a limiter with the rules of the settings.
func New(cfg Config) *Limiter {
	l := &Limiter{now: func() time.Duration { return time.Since(began) }}
	l.SetConfig(cfg)
	return l
}

// SetConfig takes other rules over, for connections that are open too.
func (l *Limiter) SetConfig(cfg Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cfg = cfg
	l.applyLocked()
}

// Refuse has all requests of somebody refused from now on. A refusal of the same one before it ends,
// and one whose time is over does nothing else.
func (l *Limiter) Refuse(r Refusal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refusals = slices.DeleteFunc(l.refusals, func(old Refusal) bool { return old.Name == r.Name && old.Network == r.Network })
	if left := time.Until(r.Until); left > 0 {
		l.refusals = append(l.refusals, r)
		time.AfterFunc(left, l.forget)
	}
	l.applyLocked()
}

// forget ends the refusals whose time is over.
func (l *Limiter) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refusals = slices.DeleteFunc(l.refusals, func(r Refusal) bool { return !time.Now().Before(r.Until) })
	l.applyLocked()
}

// Refusals gives those that are in force.
func (l *Limiter) Refusals() []Refusal {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.refusals)
}

// applyLocked makes the rules: who is refused comes before those of the settings.
func (l *Limiter) applyLocked() {
	s := &state{buckets: map[account]*bucket{}}
	for _, refused := range l.refusals {
		var r rule
		if refused.Name != "" {
			r.names = []string{refused.Name}
		}
		if network, err := ParseNetwork(refused.Network); err == nil {
			r.from = []netip.Prefix{network}
		}
		s.rules = append(s.rules, r)
	}
	for _, text := range l.cfg.Rules {
		if r, wanted := parseRule(text); wanted == "" { // Validate has refused the others
			s.rules = append(s.rules, r)
		}
	}

	if len(s.rules) == 0 {
		s = nil
	}
	l.state.Store(s)
}

// Refuses tells whether a caller may ask nothing at all, for doors that have no rates.
func (l *Limiter) Refuses(p *auth.Principal) bool {
	if l == nil {
		return false
	}
	s := l.state.Load()
	return s != nil && s.resolve(p, l.now()).refuse
}

// Caller is somebody at a door. A door that knows who is at the other end of a connection keeps it
// as long as that.
type Caller struct {
	limiter *Limiter
	who     auth.Principal
	known   atomic.Pointer[resolved]
}

// resolved is the bucket of a caller by the rules of one time; nil has no end.
type resolved struct {
	under  *state
	bucket *bucket
	refuse bool
}

// Of gives the caller at a door.
func (l *Limiter) Of(p auth.Principal) *Caller {
	if l == nil {
		return nil
	}
	return &Caller{limiter: l, who: p}
}

// Early is for doors that refuse what comes too early, such as HTTP: it counts a request, or tells
// after which time the next one may come. Then Refused is the answer, and HoldBack follows it.
func (l *Limiter) Early(p *auth.Principal) time.Duration {
	if l == nil || l.state.Load() == nil {
		return 0
	}
	c := Caller{limiter: l, who: *p}
	pause, _ := c.take(0)
	return pause
}

// HoldBack sends what was answered and returns after the pause, so that net/http reads nothing from
// the connection before.
func HoldBack(w http.ResponseWriter, r *http.Request, pause time.Duration) {
	_ = http.NewResponseController(w).Flush()
	Pause(r.Context(), pause)
}

// Pause waits, MaxPause at most.
func Pause(ctx context.Context, pause time.Duration) {
	sleep.For(ctx, min(pause, MaxPause))
}

// Take counts a request. The connection that it came by is not read for the pause, and the request
// begins after it; without ok it is refused then, and was not counted.
func (c *Caller) Take() (pause time.Duration, ok bool) { return c.take(int64(MaxPause)) }

// take counts a request that need not wait for longer than most, in nanoseconds.
func (c *Caller) take(most int64) (pause time.Duration, ok bool) {
	if c == nil {
		return 0, true
	}
	s := c.limiter.state.Load()
	if s == nil {
		return 0, true
	}

	r := c.known.Load()
	if r == nil || r.under != s {
		r = s.resolve(&c.who, c.limiter.now())
		c.known.Store(r)
	}
	switch {
	case r.refuse:
		return MaxPause, false
	case r.bucket == nil:
		return 0, true
	}
	return r.bucket.take(int64(c.limiter.now()), most)
}

func (b *bucket) take(now, most int64) (pause time.Duration, ok bool) {
	early, ok := advance(&b.due, now, b.each, b.ahead, most)
	return min(early, MaxPause), ok
}

// advance takes cost of a bucket, unless it comes earlier than most before its time.
func advance(bucket *atomic.Int64, now, cost, ahead, most int64) (early time.Duration, ok bool) {
	for {
		due := bucket.Load()
		next := max(due, now) + cost
		early := next - now - ahead
		if early > most {
			return time.Duration(early), false
		}
		if bucket.CompareAndSwap(due, next) {
			return time.Duration(max(early, 0)), true
		}
	}
}

// Rate bounds something that all callers do together, such as bytes a second. The zero Rate is ready.
type Rate struct{ bucket atomic.Int64 }

var began = time.Now()

// Take asks for n of what there is perSecond of. The caller waits before it goes on; without ok it
// may ask again after that time, and nothing was taken. After a rest there is a second's worth at once,
// and n may be more than that.
func (r *Rate) Take(n, perSecond int64) (wait time.Duration, ok bool) {
	cost := int64(float64(n) / float64(perSecond) * float64(time.Second))
	return advance(&r.bucket, int64(time.Since(began)), cost, max(cost, int64(time.Second)), int64(MaxPause))
}

// resolve finds the rule for a caller and the bucket that it has there.
func (s *state) resolve(p *auth.Principal, now time.Duration) *resolved {
	from := addressOf(p.Addr)
	for i := range s.rules {
		r := &s.rules[i]
		if !r.fits(p.Name, from, p.Door) {
			continue
		}
		if r.rate <= 0 {
			return &resolved{under: s, refuse: r.rate == 0}
		}
		return &resolved{under: s, bucket: s.bucketOf(account{i, accountName(p, from)}, r, now)}
	}
	return &resolved{under: s}
}

// accountName is who shares a rate. Who shows nothing is known by the address; of IPv6 by the
// network, since one machine has any number of addresses there.
func accountName(p *auth.Principal, from netip.Addr) string {
	switch {
	case p.Name != auth.Anonymous && p.Name != "":
		return "user " + p.Name
	case from.Is6():
		network, _ := from.Prefix(64)
		return network.String()
	}
	return from.String()
}

func addressOf(text string) netip.Addr {
	if ap, err := netip.ParseAddrPort(text); err == nil {
		return ap.Addr().Unmap().WithZone("")
	}
	a, _ := netip.ParseAddr(text)
	return a.Unmap().WithZone("")
}

// Buckets that are full again are forgotten now and then: who comes back gets a full one anyway.
const (
	sweepEach  = 10 * time.Second
	sweepAbove = 1000
)

func (s *state) bucketOf(who account, r *rule, now time.Duration) *bucket {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.buckets[who]; b != nil {
		return b
	}
	if len(s.buckets) >= sweepAbove && now-s.swept > sweepEach {
		s.swept = now
		for old, b := range s.buckets {
			if b.due.Load() < int64(now-sweepEach) {
				delete(s.buckets, old)
			}
		}
	}
	each := int64(time.Second) / r.rate
	b := &bucket{each: each, ahead: each * r.burst}
	s.buckets[who] = b
	return b
}

// Refused is the answer to a request that came too early.
var Refused = errs.New(errs.TooManyRequests, "rate limit exceeded (limits.rules); send fewer requests, or try again in a second").
	With(errs.Detail{Field: "limits.rules", Help: "send fewer requests"})
