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

// Guesses throttles password guessing on this node.
//
// Behind a load balancer or NAT many clients have one address, so a failure alone proves nothing: a retired
// device fails too, but always with its one name and password. A guess is a failure that shares its user or its
// password with a different failure from the same address. Guesses pause the address, and the pause applies
// only to the users and passwords that keep failing there.
//
// Two more rules bound what is left. An address with very many failures, as in credential stuffing, is paused
// for everybody but root. Once a user's password has been guessed from many addresses, each of them is paused
// for that user from its first failure on.
//
// No rule depends on whether a user exists, and a pause also rejects the right password, so it reveals neither.
type Guesses struct {
	seed     maphash.Seed
	mu       sync.Mutex
	failures map[counterKey]attempts
	verified map[uint64]struct{} // logins that were once right; see counterKeys.login
}

// counterKey identifies a failure counter.
type counterKey struct {
	kind    counterKind
	subject uint64 // a hash, since the caller chooses the length of names and passwords
	addr    netip.Addr
}

type counterKind uint8

const (
	guessesOfAddress   counterKind = iota // holds the pause of the address
	failuresOfAddress                     // in the current hour, guesses or not
	failuresOfUser                        // from one address
	failuresOfPassword                    // from one address
	repeatsOfAttempt                      // from one address

	// These detect a distributed attack on a user.
	failuresOfLogin  // of one user with one password, from all addresses
	newLoginsOfUser  // from one address: failures with a password that no other address has sent
	addressesOfUser  // the addresses that have such failures
	guessesOfNetwork // for one user during the attack; holds the pause of the network
)

type attempts struct {
	count int
	until time.Time // end of the pause
	last  time.Time // start of counterTTL
}

const (
	freeAttempts     = 10   // guesses at which an address is paused
	suspectFailures  = 3    // failures of a user or a password from which that pause applies to it
	freeFailures     = 1000 // different failures of an address in an hour, beyond which each is a guess
	freeAddresses    = 10   // more failing addresses for one user mean a distributed attack
	firstPause       = 5 * time.Second
	distributedPause = time.Minute // the first pause during a distributed attack
	maxPause         = 15 * time.Minute
	counterTTL       = time.Hour
	maxCounters      = 100_000
	maxVerified      = 100_000
)

// NewGuesses returns a throttle with no recorded failures.
func NewGuesses() *Guesses {
	return &Guesses{seed: maphash.MakeSeed(), failures: map[counterKey]attempts{}, verified: map[uint64]struct{}{}}
}

// counterKeys holds what the counters of one attempt are keyed by.
type counterKeys struct {
	addr, network netip.Addr
	user          uint64
	password      uint64
	login         uint64 // the user and the password
	attempt       uint64 // the login, and what it was checked against
}

// hostOf returns the IP address in addr. All callers without one have the same.
func hostOf(addr string) netip.Addr {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	ip, err := netip.ParseAddr(addr)
	if err != nil {
		return netip.IPv6Unspecified()
	}
	return ip.Unmap()
}

// networkOf returns the network of an address, because one host can use all addresses of its IPv6 /64.
func networkOf(ip netip.Addr) netip.Addr {
	if ip.Is6() {
		return netip.PrefixFrom(ip, 64).Masked().Addr()
	}
	return ip
}

// keysOf returns the keys that need no password. It treats "Alice", "alice " and "ALICE" as one user.
func (g *Guesses) keysOf(user, addr string) counterKeys {
	ip := hostOf(addr)
	return counterKeys{addr: ip, network: networkOf(ip), user: maphash.String(g.seed, strings.ToLower(strings.TrimSpace(user)))}
}

func (g *Guesses) keysOfAttempt(a Attempt) counterKeys {
	k := g.keysOf(a.User, a.Addr)
	k.password = maphash.String(g.seed, a.Password)
	k.login = maphash.Comparable(g.seed, [...]string{a.User, a.Password})
	k.attempt = maphash.Comparable(g.seed, [...]string{a.User, a.Password, string(a.Hash), strconv.FormatBool(a.Disabled)})
	return k
}

// Admit rejects an attempt to which a pause applies.
func (g *Guesses) Admit(a Attempt, now time.Time) error {
	k := g.keysOf(a.User, a.Addr)
	g.mu.Lock()
	defer g.mu.Unlock()

	ofAddress, ofNetwork := g.pauses(k, now)
	if ofAddress > 0 && !g.isSuspect(a, now) {
		ofAddress = 0
	}
	return errPaused(max(ofAddress, ofNetwork))
}

// Check is Admit for a caller that does not have the password, so every pause of the address applies.
func (g *Guesses) Check(user, addr string, now time.Time) error {
	k := g.keysOf(user, addr)
	g.mu.Lock()
	defer g.mu.Unlock()
	return errPaused(max(g.pauses(k, now)))
}

// pauses returns what is left of the pause of the address, and of the pause of its network for the user.
func (g *Guesses) pauses(k counterKeys, now time.Time) (ofAddress, ofNetwork time.Duration) {
	ofAddress = g.failures[counterKey{kind: guessesOfAddress, addr: k.addr}].until.Sub(now)
	ofNetwork = g.failures[counterKey{guessesOfNetwork, k.user, k.network}].until.Sub(now)
	return ofAddress, ofNetwork
}

// isSuspect reports whether the pause of its address applies to an attempt.
func (g *Guesses) isSuspect(a Attempt, now time.Time) bool {
	k := g.keysOfAttempt(a)
	ofUser := g.current(counterKey{failuresOfUser, k.user, k.addr}, now).count
	ofPassword := g.current(counterKey{failuresOfPassword, k.password, k.addr}, now).count
	if max(ofUser, ofPassword) >= suspectFailures {
		return true
	}

	ofAddress := g.current(counterKey{kind: failuresOfAddress, addr: k.addr}, now).count
	return ofAddress > freeFailures && a.User != rootUser
}

// errPaused returns nil unless a pause is left.
func errPaused(pause time.Duration) error {
	if pause <= 0 {
		return nil
	}

	pause = (pause + time.Second - 1).Truncate(time.Second)
	return errs.New(errs.TooManyRequests, "too many wrong passwords; try again in %s", pause).
		With(errs.Detail{Field: errs.RetryAfterField, Value: strconv.Itoa(int(pause.Seconds()))})
}

// isRepeat reports whether the same attempt has failed recently. It then tells the caller nothing new.
func (g *Guesses) isRepeat(a Attempt, now time.Time) bool {
	k := g.keysOfAttempt(a)
	key := counterKey{repeatsOfAttempt, k.attempt, k.addr}
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.current(key, now).count == 0 {
		return false
	}
	g.count(key, now) // remember it for as long as the client keeps trying
	return true
}

// looksLikeSpraying reports whether the password has just failed for another user at the same address.
func (g *Guesses) looksLikeSpraying(a Attempt, now time.Time) bool {
	k := g.keysOfAttempt(a)
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.current(counterKey{failuresOfPassword, k.password, k.addr}, now).count > 0
}

// Reject records a failed attempt. A repeated one does not count, and neither does a password that was once right.
func (g *Guesses) Reject(a Attempt, now time.Time) {
	k := g.keysOfAttempt(a)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.makeRoom(now)

	isRepeat := g.count(counterKey{repeatsOfAttempt, k.attempt, k.addr}, now) > 1
	_, wasRight := g.verified[k.login]
	if isRepeat || wasRight {
		return
	}

	ofUser := g.count(counterKey{failuresOfUser, k.user, k.addr}, now)
	ofPassword := g.count(counterKey{failuresOfPassword, k.password, k.addr}, now)
	ofAddress := g.countInWindow(counterKey{kind: failuresOfAddress, addr: k.addr}, now)
	related := max(ofUser, ofPassword)
	if related == 2 {
		g.countGuess(k, now) // the first failure turns out to have been a guess
	}
	if related > 1 || ofAddress > freeFailures {
		g.countGuess(k, now)
	}

	// Devices at many addresses may share one outdated password.
	if g.count(counterKey{kind: failuresOfLogin, subject: k.login}, now) == 1 {
		g.countAcrossAddresses(k, now)
	}
}

// Failed is Reject for a caller that does not have the password, so every failure is a guess.
func (g *Guesses) Failed(user, addr string, now time.Time) {
	k := g.keysOf(user, addr)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.makeRoom(now)

	g.count(counterKey{failuresOfUser, k.user, k.addr}, now)
	g.countGuess(k, now)
	g.countAcrossAddresses(k, now)
}

// countGuess pauses an address that has used its free attempts.
func (g *Guesses) countGuess(k counterKeys, now time.Time) {
	key := counterKey{kind: guessesOfAddress, addr: k.addr}
	if n := g.count(key, now); n >= freeAttempts {
		g.pause(key, firstPause, n-freeAttempts, now)
	}
}

// countAcrossAddresses pauses the caller's network for a user who is under a distributed attack.
func (g *Guesses) countAcrossAddresses(k counterKeys, now time.Time) {
	addresses := counterKey{kind: addressesOfUser, subject: k.user}
	if g.count(counterKey{newLoginsOfUser, k.user, k.addr}, now) == 1 {
		g.count(addresses, now)
	}

	if g.current(addresses, now).count > freeAddresses {
		network := counterKey{guessesOfNetwork, k.user, k.network}
		g.pause(network, distributedPause, g.count(network, now)-1, now)
	}
}

// current returns a counter, or zero if it has expired.
func (g *Guesses) current(c counterKey, now time.Time) attempts {
	a := g.failures[c]
	if now.Sub(a.last) > counterTTL {
		return attempts{}
	}
	return a
}

// count increments a counter and returns its new value.
func (g *Guesses) count(c counterKey, now time.Time) int {
	a := g.current(c, now)
	a.count++
	a.last = now
	g.failures[c] = a
	return a.count
}

// countInWindow is count for a counter that expires after its first increment, and not after its last.
func (g *Guesses) countInWindow(c counterKey, now time.Time) int {
	a := g.current(c, now)
	if a.count == 0 {
		a.last = now
	}
	a.count++
	g.failures[c] = a
	return a.count
}

func (g *Guesses) pause(c counterKey, first time.Duration, doublings int, now time.Time) {
	a := g.failures[c]
	a.until = now.Add(backoff.Delay(first, maxPause, doublings))
	g.failures[c] = a
}

// makeRoom frees a quarter of the counters if there are too many: first those without a pause, then any.
func (g *Guesses) makeRoom(now time.Time) {
	if len(g.failures) < maxCounters {
		return
	}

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

// rememberRight records that a password is right, so that a client that still sends it after a change of the
// password, or after the user was deleted, is not taken for a guesser.
func (g *Guesses) rememberRight(a Attempt) {
	login := g.keysOfAttempt(a).login
	g.mu.Lock()
	defer g.mu.Unlock()

	dropAnyAt(maxVerified, g.verified)
	g.verified[login] = struct{}{}
}

// Succeeded resets the failures for a user from the caller's network. The counters of the address remain,
// because another client there may be guessing.
func (g *Guesses) Succeeded(user, addr string) {
	k := g.keysOf(user, addr)
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.failures, counterKey{guessesOfNetwork, k.user, k.network})
}
