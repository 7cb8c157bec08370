package raftnode

import (
	"context"
	"sync"

	"nekoq/services/errs"
)

// readBatcher lets concurrent reads share one round, a call of fetch that obtains a read index. Reads
// that arrive during a round join the next batch. A batch is closed before its round begins, so no read
// gets an index that was obtained before it arrived. One long-lived goroutine runs all rounds.
type readBatcher struct {
	fetch       func() (uint64, error) // runs one round
	observeSize func(int)              // called with the number of reads that shared a round
	wake        chan struct{}          // capacity 1; signaled when next is created

	mu      sync.Mutex
	next    *readBatch
	stopped bool
}

type readBatch struct {
	done  chan struct{}
	n     int
	index uint64
	err   error
}

// waitForRound joins the next round and returns its read index.
func (r *readBatcher) waitForRound(ctx context.Context) (uint64, error) {
	b := r.joinNextRound()
	if b == nil {
		return 0, errStopping()
	}

	select {
	case <-b.done:
		return b.index, b.err
	case <-ctx.Done():
		return 0, errs.From(ctx.Err())
	}
}

// joinNextRound adds a read to the next batch without waiting. It returns nil if the batcher has stopped.
func (r *readBatcher) joinNextRound() *readBatch {
	r.mu.Lock()
	if r.stopped {
		r.mu.Unlock()
		return nil
	}

	first := r.next == nil

	if first {
		r.next = &readBatch{done: make(chan struct{})}
	}

	b := r.next
	b.n++
	r.mu.Unlock()

	if first {
		r.wake <- struct{}{} // never blocks: the previous signal was consumed with its batch
	}
	return b
}

// runRounds runs until stop is closed.
func (r *readBatcher) runRounds(stop <-chan struct{}) {
	for {
		select {
		case <-r.wake:
		case <-stop:
			r.mu.Lock()
			b := r.next
			r.next, r.stopped = nil, true
			r.mu.Unlock()
			if b != nil {
				b.err = errStopping()
				close(b.done)
			}
			return
		}

		r.mu.Lock()
		b := r.next
		r.next = nil
		r.mu.Unlock()

		r.observeSize(b.n)
		b.index, b.err = r.fetch()
		close(b.done)
	}
}
