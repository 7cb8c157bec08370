// Package group implements group commit: proposals wait in a bounded queue, and those that are waiting
// share the next batch, which becomes a log entry or a request to the leader. schedule.go decides when a
// batch leaves and what it holds.
//
// A proposal passes atomically from its caller to the goroutine that builds batches. A caller whose
// deadline expires therefore knows for certain whether its command was withdrawn or is in flight. A Queue
// is safe for concurrent use.
package group

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/piggyback"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// MaxCommandBytes limits the payload of one command. Including its framing, a command must fit into one
// frame to the leader (20 MiB), so that the limit is the same on every node. The log stores would accept
// 64 MiB.
const MaxCommandBytes = 18 << 20

// The states of a proposal.
const (
	waiting   int32 = iota // queued; the caller may still withdraw it
	taken                  // added to an entry
	abandoned              // withdrawn by the caller
)

// proposal is a command that is queued or in flight.
type proposal struct {
	cmd            command.Command
	size           int64
	service        command.Kind
	isHousekeeping bool
	feeds          []string          // see Options.Feeds
	ticket         *piggyback.Ticket // set by Piggyback
	lane           *lane             // nil if it was held until a batch took it
	next           *proposal         // in its lane
	cost           int64             // estimated when it is taken
	state          atomic.Int32
	batch          *Batch
	done           chan struct{}
	outcome        Outcome
}

func (p *proposal) finish(o Outcome) {
	p.outcome = o
	p.done <- struct{}{}
}

// Options holds the arguments of New.
type Options struct {
	// MaxCount and MaxBytes limit the waiting commands. See also reserveShare.
	MaxCount int
	MaxBytes int64
	// MaxDelay limits how long a command waits for a fuller batch.
	MaxDelay time.Duration
	// Slots is the number of goroutines that call Take, each of which has one batch in flight at a time.
	Slots int
	// Service returns the same value for all commands of one service.
	Service func(*command.Command) command.Kind
	// IsHousekeeping selects the commands for which other services need not make room. It may be nil.
	IsHousekeeping func(*command.Command) bool
	// Feeds returns the keys of piggyback tickets that a command feeds. Only Piggyback needs it.
	Feeds func(*command.Command) []string
	// Forwards means that batches go to the leader's queue. The leader responds to a batch as a whole, so
	// each service gets its own.
	Forwards bool
}

// reserveShare is the part of the queue's limits that a service may use even if others have filled the queue.
const reserveShare = 16

// Queue holds the waiting proposals.
type Queue struct {
	opts Options
	pool sync.Pool // of *proposal; not global, because a channel cannot leave its synctest bubble

	keysWantedUntil atomic.Pointer[time.Time]

	mu       sync.Mutex
	cond     sync.Cond
	lanes    []*lane // the lane that was served least recently comes first
	count    int
	bytes    int64
	held     holding
	closeErr error
	inflight int // unfinished batches
	latency  latency
	timer    *time.Timer // ends the wait for a fuller batch
	timerDue time.Time   // zero if the timer is not running
}

// New returns an empty queue.
func New(opts Options) *Queue {
	q := &Queue{opts: opts, held: holding{byKey: map[string][]*proposal{}}}
	q.cond.L = &q.mu
	q.pool.New = func() any { return &proposal{done: make(chan struct{}, 1)} }
	q.timer = time.AfterFunc(time.Hour, q.onTimer)
	q.timer.Stop()
	return q
}

// Len returns the number of waiting commands.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
}

// Bytes returns the size of the waiting commands.
func (q *Queue) Bytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// Check rejects a command that cannot be encoded or stored.
func Check(cmd *command.Command) error {
	switch {
	case cmd.Kind == 0:
		return errs.New(errs.Internal, "a command of kind 0 was proposed")
	case len(cmd.Actor) > command.MaxActorBytes:
		return errs.Invalid("actor", len(cmd.Actor), "at most 255 bytes")
	case len(cmd.From) > command.MaxFromBytes || len(cmd.Request) > command.MaxRequestBytes:
		return errs.New(errs.Internal, "a command was proposed with an address of %d bytes and a request name of %d bytes",
			len(cmd.From), len(cmd.Request))
	case len(cmd.Payload) > MaxCommandBytes:
		return errs.New(errs.TooLarge, "the command has %d bytes; the limit is %d", len(cmd.Payload), MaxCommandBytes).
			With(errs.Detail{Field: "payload", Limit: "18874368 bytes"})
	}
	return nil
}

// Unknown returns the outcome_unknown error, for a write that may or may not take effect.
func Unknown(cause error) error {
	return errs.New(errs.OutcomeUnknown, "the write was sent, but its outcome is unknown").Wrap(cause)
}

// Do queues cmd and waits for its outcome. If ctx ends while the command is still queued, the error is
// deadline_exceeded or canceled; if it ends later, the error is outcome_unknown. Do does not use cmd's
// memory after it returns.
func (q *Queue) Do(ctx context.Context, cmd *command.Command) (replica.Result, error) {
	if err := ctx.Err(); err != nil {
		return replica.Result{}, errs.From(err)
	}

	p := q.newProposal(cmd)
	q.push(p)
	return q.await(ctx, p)
}

// DoAll is like Do, but queues cmds together, so that they can share a batch. It calls report with each
// outcome in order.
func (q *Queue) DoAll(ctx context.Context, cmds []command.Command, report func(replica.Result, error)) {
	all := make([]*proposal, len(cmds))
	for i := range cmds {
		all[i] = q.newProposal(&cmds[i])
	}

	q.push(all...)
	for _, p := range all {
		report(q.await(ctx, p))
	}
}

func (q *Queue) newProposal(cmd *command.Command) *proposal {
	p := q.pool.Get().(*proposal)
	p.cmd, p.size = *cmd, int64(command.Size(cmd))
	p.service = q.opts.Service(&p.cmd)
	p.isHousekeeping = q.opts.IsHousekeeping != nil && q.opts.IsHousekeeping(&p.cmd)
	p.feeds = q.keysOf(&p.cmd)
	return p
}

// push queues proposals, and finishes those that it rejects.
func (q *Queue) push(proposals ...*proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pushLocked(proposals...)
}

func (q *Queue) pushLocked(proposals ...*proposal) {
	now := time.Now()
	for _, p := range proposals {
		if err := q.addLocked(p, now); err != nil {
			p.finish(Outcome{Err: err})
		}
	}
	q.wakeLocked(now)
}

func (q *Queue) addLocked(p *proposal, now time.Time) error {
	if err := Check(&p.cmd); err != nil {
		return err
	}
	if q.closeErr != nil {
		return q.closeErr
	}

	l := q.laneLocked(p.service)
	full := q.count >= q.opts.MaxCount || (q.bytes+p.size > q.opts.MaxBytes && q.count > 0)
	if full && (l.count >= q.opts.MaxCount/reserveShare || l.bytes+p.size > q.opts.MaxBytes/reserveShare) {
		return errs.New(errs.TooManyRequests, "%d commands (%d bytes) are already waiting to be written", q.count, q.bytes)
	}

	l.push(p, now)
	q.count++
	q.bytes += p.size
	return nil
}

// popLocked removes the oldest proposal of l.
func (q *Queue) popLocked(l *lane) *proposal {
	p := l.pop()
	q.count--
	q.bytes -= p.size
	return p
}

// await returns the outcome of a pushed proposal, and recycles the proposal if it is finished.
func (q *Queue) await(ctx context.Context, p *proposal) (replica.Result, error) {
	select {
	case <-p.done:
	case <-ctx.Done():
		if p.state.CompareAndSwap(waiting, abandoned) {
			return replica.Result{}, errs.From(ctx.Err())
		}
		p.batch.encoding.Wait() // Take may still be copying the payload from the caller's memory

		select {
		case <-p.done:
		default:
			return replica.Result{}, Unknown(ctx.Err())
		}
	}
	return q.recycle(p)
}

// recycle returns the outcome of a finished proposal, which must not be used afterwards.
func (q *Queue) recycle(p *proposal) (replica.Result, error) {
	o := p.outcome
	*p = proposal{done: p.done}
	q.pool.Put(p)
	return o.Result, o.Err
}

// Close makes the queue reject new commands with err. Take still returns the commands that are already queued.
func (q *Queue) Close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.endHoldsLocked()
	q.closeErr = cmp.Or(q.closeErr, err)
	for _, l := range q.lanes {
		l.pausedUntil = time.Time{}
	}
	q.cond.Broadcast()
}

// FailWaiting fails all queued proposals with err.
func (q *Queue) FailWaiting(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, l := range q.lanes {
		for l.count > 0 {
			q.popLocked(l).finish(Outcome{Err: err})
		}
	}
}
