// Package requests numbers the commands that a node submits for its consumers, as the Go SDK does for its
// requests. A numbered command is applied once, however often it is retried.
//
// Package mq and the AMQP listener import it.
package requests

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"

	"nekoq/internal/piggyback"
	"nekoq/services/command"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// WindowSize limits the distance from the oldest unfinished command to the newest.
const WindowSize = state.MaxSessionResults / 2

// Window numbers the commands of a client session, and tells the state which results it may discard.
type Window struct {
	session uint64
	slots   chan struct{} // one element for each number from oldest to next

	mu           sync.Mutex
	oldest, next uint64
	finished     [WindowSize]bool
	tickets      [WindowSize]*piggyback.Ticket // of the unfinished commands that have one
}

// Open opens a client session. It expires when it has been idle for native.session_ttl.
func Open(ctx context.Context, p replica.Proposer) (*Window, error) {
	var secret [8]byte
	_, _ = rand.Read(secret[:]) // never fails
	opened, err := p.Propose(ctx, state.OpenSession(binary.BigEndian.Uint64(secret[:])))
	if err != nil {
		return nil, err
	}

	session, err := state.SessionID(opened.Data)
	if err != nil {
		return nil, err
	}
	return &Window{session: session, slots: make(chan struct{}, WindowSize), oldest: 1, next: 1}, nil
}

// Session returns the ID of the client session.
func (w *Window) Session() uint64 { return w.session }

// Begin waits for room in the window. It returns false if ctx ends first.
func (w *Window) Begin(ctx context.Context) (command.RequestID, bool) {
	select {
	case w.slots <- struct{}{}:
	case <-ctx.Done():
		return command.RequestID{}, false
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	// A command that waits on the leader would soon keep the window from moving, and stall all others.
	w.tickets[w.next%WindowSize] = piggyback.FromContext(ctx)
	if old := w.tickets[(w.next+WindowSize/2)%WindowSize]; old != nil {
		old.End()
	}

	w.next++
	return command.RequestID{Session: w.session, Seq: w.next - 1, Acked: w.oldest}, true
}

// Finish declares that a command will not be retried.
func (w *Window) Finish(id command.RequestID) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.finished[id.Seq%WindowSize] = true
	w.tickets[id.Seq%WindowSize] = nil
	for w.finished[w.oldest%WindowSize] {
		w.finished[w.oldest%WindowSize] = false
		w.oldest++
		<-w.slots
	}
}
