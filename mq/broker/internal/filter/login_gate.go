package filter

import (
	"context"
	"math"
	"time"

	"golang.org/x/sync/semaphore"
)

// loginGate keeps logins and reloads apart: a reload reads each client's credentials without a lock, even
// while the server parses them.
type loginGate struct{ logins *semaphore.Weighted }

func newLoginGate() loginGate { return loginGate{semaphore.NewWeighted(math.MaxInt32)} }

// enter waits for a running reload, and holds off the next one until the client is admitted or closed.
func (g loginGate) enter(admitted, closed <-chan struct{}) {
	_ = g.logins.Acquire(context.Background(), 1) // fails only with its context
	go func() {
		defer g.logins.Release(1)
		select {
		case <-admitted:
		case <-closed:
		case <-time.After(2 * AuthTimeout): // its first line was no CONNECT
		}
	}()
}

// shut waits for the running logins, and holds off new ones.
func (g loginGate) shut() (open func()) {
	_ = g.logins.Acquire(context.Background(), math.MaxInt32)
	return func() { g.logins.Release(math.MaxInt32) }
}

// AuthTimeout limits the authentication of a client, including the time for which a password check is queued.
const AuthTimeout = 2 * time.Second
