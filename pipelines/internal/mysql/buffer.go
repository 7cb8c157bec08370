package mysql

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/operation"
)

// idleInterval spaces out positions that come without records. Committing each of them would never end
// if the sink stores its position on the same server.
var idleInterval = 10 * time.Second

// stallInterval is how often a follower that waits for a blocked sink looks whether the server is still up.
var stallInterval = 2 * time.Second

// logBatch is a run of changes with the position after them.
type logBatch struct {
	records  []connector.Record
	oldest   time.Time // commit time of the first record
	position logPosition
	// redefined has the tables that DDL has touched, and whether each needs a copy.
	redefined map[tableName]bool
}

// buffer holds the next batch between the follower and Read. The follower waits while it is full.
type buffer struct {
	mu      sync.Mutex
	changed sync.Cond

	limit     int // of records
	lastCount int // of records in the previous batch
	logBatch
	size int
	err  error

	done  protocol.GTIDSet // the GTIDs of the position, once it is set
	moved bool
	taken time.Time

	barrier     *barrier
	uncommitted []takenBatch
}

type takenBatch struct {
	position []byte
	oldest   time.Time
}

func newBuffer(p logPosition, limit int) *buffer {
	b := &buffer{limit: limit, logBatch: logBatch{position: p}, taken: time.Now()}
	b.changed.L = &b.mu
	return b
}

// add appends the next records of a transaction to one batch. It gives up after stallInterval.
func (b *buffer) add(out *output, records ...connector.Record) (added bool, err error) {
	size := 0
	for i := range records {
		size += records[i].Size()
	}
	blocked := func() bool {
		if b.barrier != nil && b.err == nil && b.position.Open == "" && !b.barrier.admit(out.transaction) {
			b.changed.Broadcast()
			return true
		}
		return b.err == nil && len(b.records) > 0 && (len(b.records)+len(records) > b.limit || b.size+size > api.MaxBatchBytes)
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if blocked() {
		for deadline := time.Now().Add(stallInterval); blocked() && time.Now().Before(deadline); {
			b.waitUntil(deadline)
		}
	}
	if blocked() || b.err != nil {
		return false, b.err
	}

	if len(b.records) == 0 {
		b.records, b.oldest = make([]connector.Record, 0, b.lastCount), out.committed
		b.changed.Broadcast()
	}
	if b.position.Open == "" {
		b.enter(out)
		b.position.Open, b.position.Tables = out.gtid, out.countedTables
	}
	b.records, b.size, b.position.Records = append(b.records, records...), b.size+size, out.records
	return true, nil
}

func (b *buffer) enter(out *output) {
	b.position.Anchor.advance(out.anchor)
	if out.xa != 0 {
		b.position.noteXA(out.transaction)
	}
}

// finish moves the position past a transaction.
func (b *buffer) finish(out *output) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.done.Update(out.gtid); err != nil {
		return err
	}

	b.enter(out)
	b.position.Shadowed = b.position.Shadowed || out.shadowed
	if b.position.Open == out.gtid {
		b.position.Open, b.position.Records, b.position.Tables = "", 0, nil
	}
	for name, needsCopy := range out.redefined {
		if b.redefined == nil {
			b.redefined = map[tableName]bool{}
		}
		b.redefined[name] = b.redefined[name] || needsCopy
	}
	if !b.moved || b.redefined != nil || b.barrier != nil {
		b.moved = true
		b.changed.Broadcast()
	}
	return nil
}

// stopAt sets the barrier, or lifts it if that is nil. It returns how far the follower has come.
func (b *buffer) stopAt(at *barrier) logPosition {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.barrier = at
	b.changed.Broadcast()
	return b.current()
}

// liftIfReached lifts the barrier if all changes before it have been taken.
func (b *buffer) liftIfReached() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.atBarrier() {
		return false
	}
	b.barrier = nil
	b.changed.Broadcast()
	return true
}

func (b *buffer) atBarrier() bool {
	if b.barrier == nil || len(b.records) > 0 {
		return false
	}
	return b.barrier.hit || (b.done != nil && b.done.Contain(b.barrier.logged))
}

// extend takes over the anchor of a chunk.
func (b *buffer) extend(a anchor) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.position.Anchor.advance(a)
}

// restart returns the position at which a new dump starts, and its GTIDs.
func (b *buffer) restart() (logPosition, protocol.GTIDSet, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.current()
	done, err := protocol.ParseGTIDSet(p.Flavor, p.GTIDs)
	if err == nil {
		b.done = done.Clone()
		b.changed.Broadcast()
	}
	return p, done, err
}

func (b *buffer) current() logPosition {
	p := b.position
	if b.done != nil {
		p.GTIDs = b.done.String()
	}
	return p
}

// fail makes add return an error, and take too once the buffer is empty.
func (b *buffer) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = cmp.Or(b.err, err)
	b.changed.Broadcast()
}

func (b *buffer) wake() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changed.Broadcast()
}

// waitUntil waits for a change, or for a deadline unless that is zero.
func (b *buffer) waitUntil(deadline time.Time) {
	if !deadline.IsZero() {
		defer time.AfterFunc(time.Until(deadline), b.wake).Stop()
	}
	b.changed.Wait()
}

// take returns the next batch. It gives up at the barrier, and at the deadline unless that is zero.
func (b *buffer) take(ctx context.Context, deadline time.Time) (_ logBatch, found bool, err error) {
	defer context.AfterFunc(ctx, b.wake)()
	b.mu.Lock()
	defer b.mu.Unlock()
	due := b.taken.Add(idleInterval)
	defer time.AfterFunc(time.Until(due), b.wake).Stop()

	for len(b.records) == 0 && b.redefined == nil && (!b.moved || time.Now().Before(due)) {
		if b.err != nil {
			return logBatch{}, false, b.err
		}
		if err := ctx.Err(); err != nil {
			return logBatch{}, false, err
		}
		expired := !deadline.IsZero() && !time.Now().Before(deadline)
		if expired || b.atBarrier() {
			return logBatch{}, false, nil
		}
		b.waitUntil(deadline)
	}

	batch := b.logBatch
	batch.position = b.current()
	b.lastCount = len(b.records)
	b.logBatch = logBatch{position: b.position}
	b.size = 0
	b.moved = false
	b.taken = time.Now()
	b.changed.Broadcast()
	return batch, true, nil
}

// track counts a batch towards the lag until it is committed. oldest is zero for a batch without changes.
func (b *buffer) track(position []byte, oldest time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !oldest.IsZero() || len(b.uncommitted) > 0 {
		b.uncommitted = append(b.uncommitted, takenBatch{position, cmp.Or(oldest, time.Now())})
	}
}

func (b *buffer) committed(position []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.IndexFunc(b.uncommitted, func(t takenBatch) bool { return bytes.Equal(t.position, position) })
	b.uncommitted = slices.Delete(b.uncommitted, 0, i+1)
}

func (b *buffer) lag() operation.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	oldest := b.oldest
	if len(b.uncommitted) > 0 {
		oldest = b.uncommitted[0].oldest
	} else if len(b.records) == 0 {
		return 0
	}
	return operation.Duration(max(0, time.Since(oldest)))
}
