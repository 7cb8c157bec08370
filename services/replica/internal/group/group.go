// Package group implements group commit: proposals wait in a bounded queue, and those that are waiting
// share the next log entry.
//
// A proposal passes atomically from its caller to the goroutine that builds entries. A caller whose
// deadline expires therefore knows for certain whether its command was withdrawn or is in flight. A Queue
// is safe for concurrent use.
package group

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// MaxCommandBytes limits the payload of one command. Including its framing, a command must fit into one
// frame to the leader (16 MiB), so that the limit is the same on every node. The log stores would accept
// 64 MiB.
const MaxCommandBytes = 15 << 20

// The states of a proposal.
const (
	waiting   int32 = iota // queued; the caller may still withdraw it
	taken                  // added to an entry
	abandoned              // withdrawn by the caller
)

// Proposal is a command that is queued or in flight.
type Proposal struct {
	Cmd     command.Command
	size    int
	state   atomic.Int32
	batcher *Batcher
	done    chan struct{}
	res     replica.Result
	err     error
}

// Finish delivers the outcome to the proposer. It must be called exactly once for each proposal that Take returned.
func (p *Proposal) Finish(res replica.Result, err error) {
	p.res, p.err = res, err
	p.done <- struct{}{}
}

// Queue holds the waiting proposals.
type Queue struct {
	maxCount int
	maxBytes int64
	maxDelay time.Duration
	pool     sync.Pool // of *Proposal; not global, because a channel cannot leave its synctest bubble

	mu           sync.Mutex
	cond         sync.Cond
	items        []*Proposal // ring buffer
	head         int
	count        int
	bytes        int64
	closeErr     error
	inflight     int         // entries whose batchers have not called Take again
	lastBatchLen int         // number of commands in the last entry
	delayExpired bool        // the queued commands have waited for maxDelay
	timer        *time.Timer // sets delayExpired
	armed        bool
}

const (
	// While an entry is in flight, the next one is released early once this many commands or bytes are queued.
	flushCommands = 64
	flushBytes    = 64 << 10
	// Commands are not delayed if the last entry had fewer than minBatchForDelay: two alternating clients
	// would only wait for each other.
	minBatchForDelay = 2
)

// New returns a queue that holds at most maxCount commands and maxBytes bytes. While an entry is in
// flight, a small batch waits up to maxDelay for it to complete. An entry costs much more than a command,
// and more commands arrive during the wait.
func New(maxCount int, maxBytes int64, maxDelay time.Duration) *Queue {
	q := &Queue{maxCount: maxCount, maxBytes: maxBytes, maxDelay: maxDelay, items: make([]*Proposal, 64)}
	q.cond.L = &q.mu
	q.pool.New = func() any { return &Proposal{done: make(chan struct{}, 1)} }
	return q
}

// wakeLocked wakes a batcher if a batch is ready. If commands are being delayed, it arms the timer that releases them.
func (q *Queue) wakeLocked() {
	switch {
	case q.readyLocked():
		q.cond.Signal()
	case q.count > 0 && !q.armed:
		q.armed = true
		if q.timer == nil {
			q.timer = time.AfterFunc(q.maxDelay, q.onDelayExpired)
		} else {
			q.timer.Reset(q.maxDelay)
		}
	}
}

// readyLocked reports whether the queued commands should be taken now.
func (q *Queue) readyLocked() bool {
	return q.count > 0 && (q.inflight == 0 || q.lastBatchLen < minBatchForDelay || q.delayExpired || q.maxDelay <= 0 || q.closeErr != nil ||
		q.count >= flushCommands || q.bytes >= flushBytes)
}

func (q *Queue) onDelayExpired() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.armed = false
	q.delayExpired = q.count > 0
	q.wakeLocked()
}

// Len returns the number of waiting commands.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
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
			With(errs.Detail{Field: "payload", Limit: "15728640 bytes"})
	}
	return nil
}

// Do queues cmd and waits for its outcome. sent reports whether the command may have been put into an
// entry. If ctx ends while the command is still queued, the error is deadline_exceeded or canceled and
// sent is false; if it ends later, the error is outcome_unknown. Do does not use cmd's memory after it
// returns.
func (q *Queue) Do(ctx context.Context, cmd *command.Command) (res replica.Result, sent bool, err error) {
	if err := Check(cmd); err != nil {
		return res, false, err
	}
	if err := ctx.Err(); err != nil {
		return res, false, errs.From(err)
	}

	p := q.pool.Get().(*Proposal)
	p.Cmd, p.size = *cmd, command.Size(cmd)
	p.state.Store(waiting)
	if err := q.push(p); err != nil {
		q.recycle(p)
		return res, false, err
	}

	select {
	case <-p.done:
		return q.collectOutcome(p)
	case <-ctx.Done():
	}

	if p.state.CompareAndSwap(waiting, abandoned) {
		return res, false, errs.From(ctx.Err())
	}
	// The batcher may still be copying the payload from the caller's memory.
	p.batcher.waitEncoded()

	select {
	case <-p.done:
		return q.collectOutcome(p)
	default:
		return res, true, Unknown(ctx.Err())
	}
}

// Unknown returns the outcome_unknown error, for a write that may or may not take effect.
func Unknown(cause error) error {
	return errs.New(errs.OutcomeUnknown, "the write was sent, but its outcome is unknown").Wrap(cause)
}

// collectOutcome returns the outcome of a finished proposal and recycles the proposal.
func (q *Queue) collectOutcome(p *Proposal) (replica.Result, bool, error) {
	res, err := p.res, p.err
	q.recycle(p)
	return res, true, err
}

func (q *Queue) recycle(p *Proposal) {
	p.Cmd, p.res, p.err, p.batcher = command.Command{}, replica.Result{}, nil, nil
	q.pool.Put(p)
}

func (q *Queue) push(p *Proposal) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	err := q.addLocked(p)
	if err == nil {
		q.wakeLocked()
	}
	return err
}

func (q *Queue) addLocked(p *Proposal) error {
	if q.closeErr != nil {
		return q.closeErr
	}
	if q.count >= q.maxCount || (q.bytes+int64(p.size) > q.maxBytes && q.count > 0) {
		return errs.New(errs.TooManyRequests, "%d commands (%d bytes) are already waiting to be written", q.count, q.bytes)
	}
	if q.count == len(q.items) {
		grown := make([]*Proposal, 2*len(q.items))
		n := copy(grown, q.items[q.head:])
		copy(grown[n:], q.items[:q.head])
		q.items, q.head = grown, 0
	}
	q.items[(q.head+q.count)%len(q.items)] = p
	q.count++
	q.bytes += int64(p.size)
	return nil
}

// Close makes the queue reject new commands with err. Take still returns the commands that are already queued.
func (q *Queue) Close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closeErr == nil {
		q.closeErr = err
	}
	q.cond.Broadcast()
}

// FailWaiting fails all queued proposals with err.
func (q *Queue) FailWaiting(err error) {
	var b Batcher
	for {
		q.mu.Lock()
		if q.count == 0 {
			q.mu.Unlock()
			return
		}
		batch := q.takeLocked(&b, nil)
		q.mu.Unlock()
		for _, p := range batch {
			p.Finish(replica.Result{}, err)
		}
	}
}

// Batcher builds log entries from a queue. Each consuming goroutine needs its own.
type Batcher struct {
	encodeMu sync.Mutex // held while commands are copied into an entry
	cmds     []command.Command
	inflight bool // its last entry is in flight; guarded by Queue.mu
}

// waitEncoded blocks until the batcher has finished encoding its current entry.
func (b *Batcher) waitEncoded() {
	b.encodeMu.Lock()
	defer b.encodeMu.Unlock()
}

// Take blocks until a batch is ready, dequeues as many commands as fit into one entry, and encodes them
// with the timestamp from now. ok is false when the queue is closed and empty. entry is newly allocated,
// and batch reuses buf. The entry counts as in flight until the next call of Take.
func (b *Batcher) Take(q *Queue, buf []*Proposal, now func() int64) (batch []*Proposal, entry []byte, ok bool) {
	for {
		q.mu.Lock()
		if b.inflight {
			b.inflight = false
			q.inflight--
		}
		for !q.readyLocked() && q.closeErr == nil {
			q.cond.Wait()
		}

		if q.count == 0 {
			q.mu.Unlock()
			return nil, nil, false
		}

		b.encodeMu.Lock()
		batch, q.delayExpired = q.takeLocked(b, buf[:0]), false
		if b.inflight = len(batch) > 0; b.inflight {
			q.inflight++
			q.lastBatchLen = len(batch)
		}
		q.wakeLocked() // another batcher gets the commands that did not fit
		q.mu.Unlock()
		if b.inflight {
			break
		}
		b.encodeMu.Unlock()
	}

	// All commands of an entry get the same timestamp.
	defer b.encodeMu.Unlock()
	stamp, size := now(), 32
	b.cmds = b.cmds[:0]
	for _, p := range batch {
		p.Cmd.Time = stamp
		b.cmds = append(b.cmds, p.Cmd)
		size += p.size
	}

	entry = command.AppendBatch(make([]byte, 0, size), b.cmds)
	clear(b.cmds)

	for _, p := range batch {
		p.Cmd.Payload = nil
	}
	return batch, entry, true
}

// takeLocked moves proposals to batch up to the limits of one entry, and drops abandoned ones.
func (q *Queue) takeLocked(b *Batcher, batch []*Proposal) []*Proposal {
	bytes := 0
	for q.count > 0 && len(batch) < command.MaxBatchCommands {
		p := q.items[q.head]
		if len(batch) > 0 && bytes+p.size > command.MaxBatchBytes {
			break
		}
		q.items[q.head] = nil
		q.head = (q.head + 1) % len(q.items)
		q.count--
		q.bytes -= int64(p.size)
		p.batcher = b
		if p.state.CompareAndSwap(waiting, taken) {
			batch = append(batch, p)
			bytes += p.size
		}
	}
	return batch
}

// DoAll queues cmds together, so that they can share an entry, and calls report with each outcome in
// order. The caller must never modify the memory of cmds afterwards. Cancellation works as in Do.
func (q *Queue) DoAll(ctx context.Context, cmds []command.Command, report func(replica.Result, error)) {
	type queued struct {
		p   *Proposal
		err error
	}

	all := make([]queued, len(cmds))
	for i := range cmds {
		if err := Check(&cmds[i]); err != nil {
			all[i].err = err
			continue
		}
		p := q.pool.Get().(*Proposal)
		p.Cmd, p.size = cmds[i], command.Size(&cmds[i])
		p.state.Store(waiting)
		all[i].p = p
	}

	// Queue all commands in one critical section, so that no batcher splits them needlessly.
	q.mu.Lock()
	for i := range all {
		w := &all[i]
		if w.err == nil {
			if w.err = q.addLocked(w.p); w.err != nil {
				q.recycle(w.p)
			}
		}
	}
	q.wakeLocked()
	q.mu.Unlock()

	for _, w := range all {
		if w.err != nil {
			report(replica.Result{}, w.err)
			continue
		}
		select {
		case <-w.p.done:
		case <-ctx.Done():
			if w.p.state.CompareAndSwap(waiting, abandoned) {
				report(replica.Result{}, errs.From(ctx.Err()))
				continue
			}
			select {
			case <-w.p.done:
			default:
				report(replica.Result{}, Unknown(ctx.Err()))
				continue
			}
		}

		res, _, err := q.collectOutcome(w.p)
		report(res, err)
	}
}
