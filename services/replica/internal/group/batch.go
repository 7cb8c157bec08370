package group

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/command"
	"nekoq/services/replica"
)

// Outcome is the result or the error of one command.
type Outcome struct {
	Result replica.Result
	Err    error
	Work   int64 // from state.Machine.LastWork, or 0 if it is unknown
}

// Batch is a set of commands that is in flight until Finish or Fail is called. Only the first such call
// has an effect.
type Batch struct {
	Data []byte // the commands, encoded as a log entry

	queue     *Queue
	proposals []*proposal
	bytes     int64
	feed      *feed // nil if its commands feed no key
	began     time.Time
	encoding  sync.WaitGroup
	finished  atomic.Bool
}

// Take blocks until a batch is due, and encodes its commands with one timestamp from stamp. It returns
// nil when the queue is closed and empty.
func (q *Queue) Take(stamp func() int64) *Batch {
	b := &Batch{queue: q}
	b.encoding.Add(1)
	defer b.encoding.Done()
	if !q.waitAndFill(b) {
		return nil
	}

	cmds, now := make([]command.Command, b.Len()), stamp()
	for i, p := range b.proposals {
		cmds[i], p.cmd.Payload = p.cmd, nil
		cmds[i].Time = now
	}
	b.Data = command.AppendBatch(make([]byte, 0, 32+b.bytes), cmds)
	return b
}

func (q *Queue) waitAndFill(b *Batch) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	for b.Len() == 0 { // the commands that were due may have been withdrawn
		b.began = time.Now()
		switch due := q.dueLocked(b.began); {
		case due != nil:
			q.fillLocked(b, due)
		case q.closeErr != nil:
			return false
		default:
			q.cond.Wait()
		}
	}

	q.inflight++
	q.wakeLocked(b.began) // another goroutine takes the commands that did not fit
	return true
}

// fits reports whether b has room for p. A single command always fits.
func (b *Batch) fits(p *proposal) bool {
	return b.Len() == 0 || (b.Len() < command.MaxBatchCommands && b.bytes+p.size <= command.MaxBatchBytes)
}

// add appends p, and returns false if its caller has withdrawn it.
func (b *Batch) add(p *proposal) bool {
	p.batch = b
	if !p.state.CompareAndSwap(waiting, taken) {
		return false
	}
	b.proposals = append(b.proposals, p)
	b.bytes += p.size
	return true
}

// Len returns the number of commands.
func (b *Batch) Len() int { return len(b.proposals) }

// Finish delivers one outcome for each command, in order.
func (b *Batch) Finish(outcomes []Outcome) {
	if b.finished.Swap(true) {
		return
	}

	// Update the queue first, or a caller's next command would seem concurrent with its last.
	b.queue.noteFinished(b, outcomes)
	for i, p := range b.proposals {
		p.finish(outcomes[i])
	}
}

// Fail delivers err for every command.
func (b *Batch) Fail(err error) { b.Finish(slices.Repeat([]Outcome{{Err: err}}, b.Len())) }

// Finished reports whether Finish or Fail has been called.
func (b *Batch) Finished() bool { return b.finished.Load() }
