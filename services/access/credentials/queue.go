package credentials

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"

	"nekoq/services/errs"
)

// rootUser must be able to log in during a flood, in order to end it.
const rootUser = "root"

// hashQueue lets one caller hash at a time, in the order of arrival, except that root may take every other turn.
//
// The callers are not authenticated, so a flood can claim any number of small users. A full queue therefore does
// not grow for them, as in package share, but drops a waiter of the largest holder.
type hashQueue struct {
	limit int

	mu        sync.Mutex
	isBusy    bool
	rootIsDue bool // the last turn was not root's
	waiters   []*waiter
	byNetwork map[netip.Addr]int
	byUser    map[string]int
}

type waiter struct {
	user    string
	network netip.Addr
	outcome chan error // receives nil when it is the waiter's turn
}

func newHashQueue(limit int) *hashQueue {
	return &hashQueue{limit: limit, byNetwork: map[netip.Addr]int{}, byUser: map[string]int{}}
}

// acquire waits for the caller's turn, which release ends.
func (q *hashQueue) acquire(ctx context.Context, user, addr string) (release func(), err error) {
	w := &waiter{user: user, network: networkOf(hostOf(addr)), outcome: make(chan error, 1)}
	q.enter(w)

	select {
	case err = <-w.outcome:
	case <-ctx.Done():
		q.leave(w)
		return nil, errs.From(ctx.Err())
	}
	if err != nil {
		return nil, err
	}
	return q.release, nil
}

func (q *hashQueue) enter(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.waiters = append(q.waiters, w)
	q.byNetwork[w.network]++
	q.byUser[w.user]++

	if !q.isBusy {
		q.startNextTurn()
	}
	if len(q.waiters) > q.limit {
		q.dropLargest()
	}
}

// leave withdraws a waiter. If its turn has just come, the turn passes on.
func (q *hashQueue) leave(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if i := slices.Index(q.waiters, w); i >= 0 {
		q.remove(i)
	} else if err := <-w.outcome; err == nil {
		q.startNextTurn()
	}
}

func (q *hashQueue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.startNextTurn()
}

func (q *hashQueue) startNextTurn() {
	q.isBusy = len(q.waiters) > 0
	if !q.isBusy {
		return
	}

	next := 0
	if q.rootIsDue && q.byUser[rootUser] > 0 {
		next = slices.IndexFunc(q.waiters, func(w *waiter) bool { return w.user == rootUser })
	}
	w := q.remove(next)
	q.rootIsDue = w.user != rootUser
	w.outcome <- nil
}

// dropLargest rejects the newest waiter of the largest holder. Its error names only its own address and counts,
// because it has not authenticated.
func (q *hashQueue) dropLargest() {
	largest := 0
	for i, w := range q.waiters {
		if q.compareHoldings(w, q.waiters[largest]) >= 0 {
			largest = i
		}
	}

	w := q.remove(largest)
	w.outcome <- errs.New(errs.TooManyRequests,
		"%d logins are already waiting (auth.logins_waiting), %d of them from %s and %d for this user; try again in a few seconds",
		q.limit, q.byNetwork[w.network], w.network, q.byUser[w.user])
}

// compareHoldings orders waiters by what their address holds, and then their user. Among equals, root is the smallest.
func (q *hashQueue) compareHoldings(a, b *waiter) int {
	order := cmp.Or(
		cmp.Compare(q.byNetwork[a.network], q.byNetwork[b.network]),
		cmp.Compare(q.byUser[a.user], q.byUser[b.user]),
	)
	switch {
	case order != 0 || a.user == b.user:
		return order
	case a.user == rootUser:
		return -1
	case b.user == rootUser:
		return 1
	}
	return 0
}

func (q *hashQueue) remove(i int) *waiter {
	w := q.waiters[i]
	q.waiters = slices.Delete(q.waiters, i, i+1)
	decrement(q.byNetwork, w.network)
	decrement(q.byUser, w.user)
	return w
}

func decrement[K comparable](counts map[K]int, key K) {
	counts[key]--
	if counts[key] == 0 {
		delete(counts, key)
	}
}
