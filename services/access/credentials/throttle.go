package credentials

import (
	"hash/maphash"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
)

// Guesses throttles wrong passwords on this node. An address is paused for its own failures only, so
// nobody can lock a user out. Once a user's password has been guessed from many addresses, each of
// them is paused for that user from its first failure on.
type Guesses struct {
	seed     maphash.Seed
	mu       sync.Mutex
	failures map[counterKey]attempts
}

// counterKey identifies a failure counter. There are five kinds:
//   - an address alone: its failures for all users
//   - a user and an address: the failures for that user from that address
//   - a user and a network: the same, but only during a distributed attack on the user
//   - a user alone: the number of addresses that have failed for the user
//   - a password and an address: how often that address has sent this wrong password
type counterKey struct {
	password uint64 // a hash of the whole attempt
	user     uint64 // a hash, since the caller chooses the length of the name
	addr     netip.Addr
	network  bool
}

type attempts struct {
	count int
	until time.Time // end of the pause
	last  time.Time
}

const (
	freeAttempts     = 10 // failures at which an address is paused
	freeAddresses    = 10 // more failing addresses for one user mean a distributed attack
	firstPause       = 5 * time.Second
	distributedPause = time.Minute // the first pause during a distributed attack
	maxPause         = 15 * time.Minute
	counterTTL       = time.Hour
	maxCounters      = 100_000
)

// NewGuesses returns a throttle with no recorded failures.
func NewGuesses() *Guesses {
	return &Guesses{seed: maphash.MakeSeed(), failures: map[counterKey]attempts{}}
}

// counterKeys identifies the counters that one login attempt affects.
type counterKeys struct{ address, pair, network, user counterKey }

// keysOf returns the counter keys of an attempt. It treats "Alice", "alice " and "ALICE" as one user, and
// all callers without an IP address as one address.
func (g *Guesses) keysOf(user, addr string) counterKeys {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	ip, err := netip.ParseAddr(addr)
	if err != nil {
		ip = netip.IPv6Unspecified()
	}

	ip = ip.Unmap()
	network := ip
	if ip.Is6() { // one host can use all addresses of its /64
		network = netip.PrefixFrom(ip, 64).Masked().Addr()
	}

	name := maphash.String(g.seed, strings.ToLower(strings.TrimSpace(user)))
	return counterKeys{
		address: counterKey{addr: ip}, pair: counterKey{user: name, addr: ip},
		network: counterKey{user: name, addr: network, network: true}, user: counterKey{user: name},
	}
}

// Check rejects an attempt during a pause.
func (g *Guesses) Check(user, addr string, now time.Time) error {
	c := g.keysOf(user, addr)
	g.mu.Lock()
	pause := max(g.failures[c.address].until.Sub(now), g.failures[c.network].until.Sub(now))
	g.mu.Unlock()
	if pause <= 0 {
		return nil
	}

	pause = (pause + time.Second - 1).Truncate(time.Second)
	return errs.New(errs.TooManyRequests, "too many wrong passwords; try again in %s", pause).
		With(errs.Detail{Field: errs.RetryAfterField, Value: strconv.Itoa(int(pause.Seconds()))})
}

func (g *Guesses) keyOfAttempt(a Attempt) counterKey {
	return counterKey{password: maphash.Comparable(g.seed, [...]string{a.User, string(a.Hash), a.Password}), addr: g.keysOf(a.User, a.Addr).address.addr}
}

// isRepeat reports whether the same attempt has failed recently. It then tells the caller nothing new.
func (g *Guesses) isRepeat(a Attempt, now time.Time) bool {
	key := g.keyOfAttempt(a)
	g.mu.Lock()
	defer g.mu.Unlock()
	return now.Sub(g.failures[key].last) <= counterTTL && g.count(key, now) > 0
}

// reject counts an attempt as failed, and remembers it for isRepeat.
func (g *Guesses) reject(a Attempt, now time.Time) {
	g.Failed(a.User, a.Addr, now)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.count(g.keyOfAttempt(a), now)
}

// Failed counts a wrong password.
func (g *Guesses) Failed(user, addr string, now time.Time) {
	c := g.keysOf(user, addr)
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.failures) >= maxCounters {
		g.evict(now)
	}

	if n := g.count(c.address, now); n >= freeAttempts {
		g.pause(c.address, firstPause, n-freeAttempts, now)
	}

	if g.count(c.pair, now) == 1 {
		g.count(c.user, now)
	}
	if addresses := g.failures[c.user]; addresses.count > freeAddresses && now.Sub(addresses.last) <= counterTTL {
		g.pause(c.network, distributedPause, g.count(c.network, now)-1, now)
	}
}

// count increments a counter and returns its new value.
func (g *Guesses) count(c counterKey, now time.Time) int {
	a := g.failures[c]
	if now.Sub(a.last) > counterTTL {
		a = attempts{}
	}

	a.count++
	a.last = now
	g.failures[c] = a
	return a.count
}

func (g *Guesses) pause(c counterKey, first time.Duration, doublings int, now time.Time) {
	a := g.failures[c]
	a.until = now.Add(backoff.Delay(first, maxPause, doublings))
	g.failures[c] = a
}

// evict frees a quarter of the counters: first those without a pause, then any.
func (g *Guesses) evict(now time.Time) {
	for _, includePaused := range []bool{false, true} {
		for c, a := range g.failures {
			if len(g.failures) <= maxCounters*3/4 {
				return
			}
			if includePaused || !a.until.After(now) {
				delete(g.failures, c)
			}
		}
	}
}

// Succeeded resets the failures for a user from the caller's network. The address's own counter remains,
// because the address may be guessing other users' passwords.
func (g *Guesses) Succeeded(user, addr string) {
	c := g.keysOf(user, addr)
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.failures, c.network)
}
