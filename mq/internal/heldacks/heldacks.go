// Package heldacks stores acknowledgements for which no client waits. The leader holds each for a moment, so that
// it can share the log entry of the next publish.
package heldacks

import (
	"sync"
	"time"

	"nekoq/internal/piggyback"
)

// maxWait keeps the hold within 20 ms, even if its timer is late.
const maxWait = 18 * time.Millisecond

// maxPending bounds the goroutines of a Set, which would pile up while there is no leader.
const maxPending = 256

// NewTicket returns the ticket for acknowledgements that have just arrived.
func NewTicket() *piggyback.Ticket { return piggyback.BeforeAny(maxWait) }

// Set has the held acknowledgements of a listener. The zero value is ready to use, and safe for concurrent use.
type Set struct {
	mu      sync.Mutex
	pending map[*piggyback.Ticket]pending
}

type pending struct {
	group uint64
	done  chan struct{}
}

// Go calls submit in the background, which proposes acknowledgements of a consumer group with the ticket. If the set
// is full, it returns false instead, and the caller must store them itself.
func (s *Set) Go(group uint64, ticket *piggyback.Ticket, submit func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pending) == maxPending {
		return false
	}

	if s.pending == nil {
		s.pending = map[*piggyback.Ticket]pending{}
	}
	done := make(chan struct{})
	s.pending[ticket] = pending{group, done}

	go func() {
		defer close(done)
		submit()

		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.pending, ticket)
	}()
	return true
}

// Flush stores the held acknowledgements of a group now, and waits for that.
func (s *Set) Flush(group uint64) { s.flush(func(p pending) bool { return p.group == group }) }

// FlushAll is Flush for all groups.
func (s *Set) FlushAll() { s.flush(func(pending) bool { return true }) }

func (s *Set) flush(selects func(pending) bool) {
	var awaited []chan struct{}
	s.mu.Lock()
	for ticket, p := range s.pending {
		if selects(p) {
			ticket.End()
			awaited = append(awaited, p.done)
		}
	}
	s.mu.Unlock()

	for _, done := range awaited {
		<-done
	}
}
