package simulation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/testkit/history"
	"nekoq/services/testkit/wait"
)

const lockTTL = time.Second

// startLocks checks that a lock has one holder at a time, that fencing tokens grow, and that the writes of
// a former holder are rejected. One client pauses beyond its lease whenever it holds the lock.
func startLocks(w *workload) (check func()) {
	locks := &lockHistory{Fences: history.NewFences()}
	for member := range clusterSize {
		a := w.newActor("holder", member)
		a.repeat(time.Second, func(ctx context.Context, _ string) {
			locks.hold(ctx, a, member, func(*client.Session) { time.Sleep(100 * time.Millisecond) })
		})
	}

	a := w.newActor("sleeper", anyNode)
	oversleep := func(session *client.Session) {
		a.note(nil, "pause")
		session.Abandon()
		time.Sleep(3 * lockTTL)
	}
	a.repeat(3*time.Second, func(ctx context.Context, _ string) { locks.hold(ctx, a, anyNode, oversleep) })

	return func() {
		if locks.rejected.Load() == 0 { // outages can extend the lease beyond every pause
			locks.hold(wait.Context(w), a, anyNode, oversleep)
		}
		locks.Check(w)
		assert.Positive(w, locks.rejected.Load(), "no write of a former holder was rejected")
	}
}

type lockHistory struct {
	*history.Fences
	rejected atomic.Int64
}

// hold acquires the lock, calls work, writes under the lock's token, and revokes the lease.
func (h *lockHistory) hold(ctx context.Context, a *actor, id int, work func(*client.Session)) {
	const name = "lock"
	acquire := h.Acquire(id, name)
	session, err := a.Leases().Session(ctx, lockTTL)
	if !a.note(err, "open a session") {
		return
	}
	defer func() { a.note(session.Close(ctx), "close the session") }()

	lock, err := a.Locks().Acquire(ctx, session, name, a.name)
	if !a.note(err, "acquire") {
		return
	}
	tenure := acquire.Held(lock.Token, lockTTL)
	defer tenure.Leave()
	work(session)

	write := h.Write(id, name, lock.Token)
	_, err = a.KV().Put(ctx, "fenced", []byte(a.name), client.WhileHeld(lock.FencingToken()))
	if a.record(err, "write with token %d", lock.Token) {
		write.OK()
	} else if errs.Has(err, errs.StaleToken) {
		write.Stale()
		h.rejected.Add(1)
	}
}
