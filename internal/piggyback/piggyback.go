// Package piggyback lets a command wait in the leader's memory for a log entry that is written anyway, and so
// saves it an entry of its own. A Ticket in the context of Propose asks for that.
//
// Waiting changes only when a command is logged. It is the same command, with the same guard and request ID, and
// only its first attempt waits. See "Piggybacking" in services/replica/DESIGN.md.
package piggyback

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// ErrWithdrawn is the result of a command whose key was not fed in time. It was not logged, and will not be.
var ErrWithdrawn = errors.New("the command was withdrawn before it was logged")

// Ticket says what one command waits for, and for how long. It is safe for concurrent use.
type Ticket struct {
	// Key is empty if any entry will do.
	Key      string
	Deadline time.Time

	claimed atomic.Bool
	waiting context.Context
	end     context.CancelFunc
}

// After returns the ticket of a command that is logged behind the next one that feeds key (see
// state.Registry.Feeds), and withdrawn if its wait ends first.
func After(key string, maxWait time.Duration) *Ticket {
	t := &Ticket{Key: key, Deadline: time.Now().Add(maxWait)}
	t.waiting, t.end = context.WithCancel(context.Background())
	return t
}

// BeforeAny returns the ticket of a command that is logged in front of the next command of any kind, and alone if
// its wait ends first. Later commands therefore find the same state as if it had not waited.
func BeforeAny(maxWait time.Duration) *Ticket { return After("", maxWait) }

// IsOptional reports whether the command is withdrawn, and not logged, when its wait ends.
func (t *Ticket) IsOptional() bool { return t.Key != "" }

// End ends the wait before its deadline. The command may have been logged already.
func (t *Ticket) End() { t.end() }

// Ended returns a channel that End closes.
func (t *Ticket) Ended() <-chan struct{} { return t.waiting.Done() }

// OnEnd calls f in a goroutine of its own when End is called, unless stop is called first.
func (t *Ticket) OnEnd(f func()) (stop func() bool) { return context.AfterFunc(t.waiting, f) }

type ticketKey struct{}

// NewContext returns a context that carries t, or ctx itself if t is nil.
func NewContext(ctx context.Context, t *Ticket) context.Context {
	if t == nil {
		return ctx
	}
	return context.WithValue(ctx, ticketKey{}, t)
}

// FromContext returns the ticket in ctx, or nil.
func FromContext(ctx context.Context) *Ticket {
	t, _ := ctx.Value(ticketKey{}).(*Ticket)
	return t
}

// Claim returns the ticket in ctx to the first attempt of its command, and nil to all others. A retry that was
// withdrawn would hide that an earlier attempt had been logged.
func Claim(ctx context.Context) *Ticket {
	if t := FromContext(ctx); t != nil && !t.claimed.Swap(true) {
		return t
	}
	return nil
}
