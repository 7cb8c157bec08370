package credentials

import (
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/services/errs"
)

// Guesses slows guessing down: by user and by address, on this node.
type Guesses struct {
	mu    sync.Mutex
	wrong map[string]*attempts // "user/alice", "from/10.0.0.1"
}

type attempts struct {
	count int
	until time.Time // refused until then
	last  time.Time
}

const (
	freeAttempts = 10 // before there is a pause
	firstPause   = 5 * time.Second
	longestPause = 15 * time.Minute
	forgetAfter  = time.Hour
	maxAttempts  = 100_000 // counters; more are forgotten at once
)

// NewGuesses has seen none.
func NewGuesses() *Guesses { return &Guesses{wrong: map[string]*attempts{}} }

// keysOf are the counters of an attempt. "Alice", "alice " and "ALICE" have one.
func keysOf(user, addr string) [2]string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	return [2]string{"user/" + strings.ToLower(strings.TrimSpace(user)), "from/" + addr}
}

// Check refuses who has to pause.
func (t *Guesses) Check(user, addr string, now time.Time) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var pause time.Duration
	for _, key := range keysOf(user, addr) {
		if a := t.wrong[key]; a != nil {
			pause = max(pause, a.until.Sub(now))
		}
	}
	if pause == 0 {
		return nil
	}

	pause = (pause + time.Second - 1).Truncate(time.Second)
	return errs.New(errs.TooManyRequests, "too many wrong passwords or secrets: try again in %s", pause).
		With(errs.Detail{Field: errs.RetryAfterField, Value: strconv.Itoa(int(pause.Seconds()))})
}

// Failed counts a wrong password or secret.
func (t *Guesses) Failed(user, addr string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.wrong) >= maxAttempts {
		t.forget(now)
	}
	for _, key := range keysOf(user, addr) {
		a := t.wrong[key]
		if a == nil || now.Sub(a.last) > forgetAfter {
			a = &attempts{}
			t.wrong[key] = a
		}
		a.count++
		a.last = now
		if more := a.count - freeAttempts; more >= 0 {
			a.until = now.Add(min(firstPause<<min(more, 10), longestPause))
		}
	}
}

// forget makes room: first what is old, else everything.
func (t *Guesses) forget(now time.Time) {
	for key, a := range t.wrong {
		if now.Sub(a.last) > forgetAfter/10 {
			delete(t.wrong, key)
		}
	}
	if len(t.wrong) >= maxAttempts {
		clear(t.wrong)
	}
}

// Succeeded forgets what was wrong for a user.
func (t *Guesses) Succeeded(user, addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.wrong, keysOf(user, addr)[0]) // the address may be guessing other users
}
