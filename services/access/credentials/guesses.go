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
	seed  maphash.Seed
	mu    sync.Mutex
	wrong map[counter]attempts
}

// counter names what is counted:
//   - an address alone: its failures for all users
//   - a user and an address: the failures for that user from there
//   - a user and a network: the same, while the user is guessed at from many addresses
//   - a user alone: the addresses that have failed for it
type counter struct {
	user    uint64 // a hash, since the caller chooses the length of the name
	addr    netip.Addr
	network bool
}

type attempts struct {
	count int
	until time.Time // rejected until then
	last  time.Time
}

const (
	freeAttempts     = 10 // of an address, before it is paused
	freeAddresses    = 10 // that may fail for one user, before they have no free attempts
	firstPause       = 5 * time.Second
	distributedPause = time.Minute // the first pause where there are no free attempts
	longestPause     = 15 * time.Minute
	forgetAfter      = time.Hour
	maxCounters      = 100_000
)

// NewGuesses has seen none.
func NewGuesses() *Guesses { return &Guesses{seed: maphash.MakeSeed(), wrong: map[counter]attempts{}} }

// counters are those of one attempt.
type counters struct{ address, pair, network, user counter }

// countersOf treats "Alice", "alice " and "ALICE" as one user, and callers without an IP address as one address.
func (t *Guesses) countersOf(user, addr string) counters {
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

	name := maphash.String(t.seed, strings.ToLower(strings.TrimSpace(user)))
	return counters{
		address: counter{addr: ip}, pair: counter{user: name, addr: ip},
		network: counter{user: name, addr: network, network: true}, user: counter{user: name},
	}
}

// Check rejects an attempt during a pause.
func (t *Guesses) Check(user, addr string, now time.Time) error {
	c := t.countersOf(user, addr)
	t.mu.Lock()
	pause := max(t.wrong[c.address].until.Sub(now), t.wrong[c.network].until.Sub(now))
	t.mu.Unlock()
	if pause <= 0 {
		return nil
	}

	pause = (pause + time.Second - 1).Truncate(time.Second)
	return errs.New(errs.TooManyRequests, "too many wrong passwords or secrets; try again in %s", pause).
		With(errs.Detail{Field: errs.RetryAfterField, Value: strconv.Itoa(int(pause.Seconds()))})
}

// Failed counts a wrong password or secret.
func (t *Guesses) Failed(user, addr string, now time.Time) {
	c := t.countersOf(user, addr)
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.wrong) >= maxCounters {
		t.evict(now)
	}

	if n := t.count(c.address, now); n >= freeAttempts {
		t.pause(c.address, firstPause, n-freeAttempts, now)
	}

	if t.count(c.pair, now) == 1 {
		t.count(c.user, now)
	}
	if addresses := t.wrong[c.user]; addresses.count > freeAddresses && now.Sub(addresses.last) <= forgetAfter {
		t.pause(c.network, distributedPause, t.count(c.network, now)-1, now)
	}
}

// count adds one to a counter and returns it.
func (t *Guesses) count(c counter, now time.Time) int {
	a := t.wrong[c]
	if now.Sub(a.last) > forgetAfter {
		a = attempts{}
	}

	a.count++
	a.last = now
	t.wrong[c] = a
	return a.count
}

func (t *Guesses) pause(c counter, first time.Duration, doublings int, now time.Time) {
	a := t.wrong[c]
	a.until = now.Add(backoff.Delay(first, longestPause, doublings))
	t.wrong[c] = a
}

// evict frees a quarter of the counters: first those without a pause, then any.
func (t *Guesses) evict(now time.Time) {
	for _, paused := range []bool{false, true} {
		for c, a := range t.wrong {
			if len(t.wrong) <= maxCounters*3/4 {
				return
			}
			if paused || !a.until.After(now) {
				delete(t.wrong, c)
			}
		}
	}
}

// Succeeded forgets the failures for a user in a network. Those of the address remain: it may be
// guessing at other users.
func (t *Guesses) Succeeded(user, addr string) {
	c := t.countersOf(user, addr)
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.wrong, c.network)
}
