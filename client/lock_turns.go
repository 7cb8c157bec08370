package client

import (
	"context"
	"sync"

	"nekoq/services/errs"
	"nekoq/warehouse/api"
)

// lockTurns makes the goroutines of one session ask for a lock one at a time. The server knows only the session, so
// it would tell each of them that it holds the lock. The zero value is ready to use.
type lockTurns struct {
	mu     sync.Mutex
	queues map[lockKey]*turnQueue
}

// lockKey names a lock or an election.
type lockKey struct {
	kind api.TokenKind
	name string
}

// turnQueue has the goroutines that hold or want one lock.
type turnQueue struct {
	turn  chan struct{} // full while a goroutine has the turn; senders wait in the order of their arrival
	users int           // guarded by lockTurns.mu
}

// lockTurn is the turn of one goroutine.
type lockTurn struct {
	end func() // lets the session's next goroutine ask for the lock; it may be called more than once
}

// await waits for the caller's turn, until ctx or the session ends.
func (t *lockTurns) await(ctx context.Context, s *Session, key lockKey) (turn *lockTurn, err error) {
	q := t.join(key)
	select {
	case q.turn <- struct{}{}:
		return t.begin(key, q), nil
	case <-ctx.Done():
		err = errs.From(ctx.Err())
	case <-s.Done():
		err = errSessionEnded(s)
	}
	t.leave(key, q)
	return nil, err
}

// errSessionEnded has the code that a server returns for a session that has ended.
func errSessionEnded(s *Session) error {
	return errs.New(errs.LeaseNotFound, "the session of lease %d has ended", s.ID()).Wrap(s.Err())
}

// try is like await, but reports false if another goroutine has the turn.
func (t *lockTurns) try(key lockKey) (turn *lockTurn, ok bool) {
	q := t.join(key)
	select {
	case q.turn <- struct{}{}:
		return t.begin(key, q), true
	default:
		t.leave(key, q)
		return nil, false
	}
}

func (t *lockTurns) begin(key lockKey, q *turnQueue) *lockTurn {
	return &lockTurn{end: sync.OnceFunc(func() {
		<-q.turn
		t.leave(key, q)
	})}
}

func (t *lockTurns) join(key lockKey) *turnQueue {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.queues == nil {
		t.queues = map[lockKey]*turnQueue{}
	}
	q := t.queues[key]
	if q == nil {
		q = &turnQueue{turn: make(chan struct{}, 1)}
		t.queues[key] = q
	}
	q.users++
	return q
}

func (t *lockTurns) leave(key lockKey, q *turnQueue) {
	t.mu.Lock()
	defer t.mu.Unlock()

	q.users--
	if q.users == 0 {
		delete(t.queues, key)
	}
}
