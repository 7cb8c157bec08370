package eventlog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/internal/backup/logtail"
	"nekoq/mq/internal/table/topology"
)

const (
	// maxWait is how long Read waits for JetStream, and so how long it can delay the upload of the state.
	maxWait = 500 * time.Millisecond

	// A log that has read more than its reserve may fill the buffers only up to sharedBytes, so that a flood leaves
	// room for the others.
	maxBufferBytes = 32 << 20
	sharedBytes    = 24 << 20
	reserveBytes   = 256 << 10

	// maxBacklogs limits the logs that catch up at once. JetStream sends each some megabytes without being asked.
	maxBacklogs = 4
)

// tail reads all event logs for the continuous backup.
//
// Each log has a consumer that pushes its messages into a buffer (tail_consumer.go), and advisories announce the
// other changes (tail_conn.go), so an idle log costs no requests. Read checks the logs of which it has heard: it asks
// for the end of the stream, and waits until the buffer reaches that (tail_follower.go).
type tail struct {
	logs     *Logs
	conn     tailConn
	backlogs chan struct{} // a semaphore

	ctx    context.Context // ends the checks
	cancel context.CancelFunc
	checks sync.WaitGroup

	mu        sync.Mutex // guards the fields below, and the followers
	topology  *topology.Topology
	followers map[string]*follower
	missed    []logtail.Gap // of the logs that were deleted since the last Read
	buffered  int           // bytes, of all followers
	listedAt  time.Time     // when followers last agreed with the topics
}

// Follow returns a reader of all event logs, which must be closed.
func (l *Logs) Follow(start logtail.Start) logtail.Reader {
	t := &tail{logs: l, backlogs: make(chan struct{}, maxBacklogs), followers: map[string]*follower{}, listedAt: start.Moment}
	t.conn = tailConn{logs: l, onChange: t.markStale, onClose: t.markAllStale}
	t.ctx, t.cancel = context.WithCancel(context.Background())

	stored := map[uint64]logtail.Position{}
	for _, p := range start.Positions {
		stored[p.Topic] = p
	}
	t.list(start.Moment)
	for _, f := range t.followers {
		f.isUnknown = start.Unknown
		if p := stored[f.topic]; p.Created != 0 {
			f.resume(p)
		}
	}
	return t
}

// list makes the followers agree with the topics. The caller holds mu.
func (t *tail) list(now time.Time) {
	since := t.listedAt
	t.listedAt = now
	current := t.logs.deps.Service.Streams().Topology()
	if current == t.topology {
		return
	}
	t.topology = current

	for name, f := range t.followers {
		if topic, _ := current.GetTopic(name); !topic.Log || topic.Number != f.topic {
			if f.hasLost || f.mayHaveUntaken(now) {
				t.missed = append(t.missed, logtail.Gap{Topic: name, From: f.currentAt})
			}
			f.discard()
			delete(t.followers, name)
		}
	}
	for name, topic := range current.Topics() {
		if topic.Log && t.followers[name] == nil {
			t.followers[name] = &follower{tail: t, name: name, topic: topic.Number, stale: true, currentAt: since}
		}
	}
}

// markStale notes that a stream may have changed. With a new leader, it has lost its consumer.
func (t *tail) markStale(stream string, hasNewLeader bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.followers[stream]
	if f == nil {
		return
	}

	f.stale = true
	f.retryAt = time.Time{}
	if hasNewLeader {
		f.closeConsumer()
	}
}

func (t *tail) markAllStale() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.followers {
		f.closeConsumer()
	}
}

// Pending implements logtail.Reader.
func (t *tail) Pending(now time.Time) (pending bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.list(now)

	for _, f := range t.followers {
		f.checkHeartbeat()
		if f.isRetryDue() {
			f.startCheck(now)
		}

		if f.hasNews() {
			pending = true
		} else if f.isSettled() {
			f.currentAt = now
		}
	}
	return pending || len(t.missed) > 0
}

// Read implements logtail.Reader.
func (t *tail) Read(ctx context.Context, now time.Time, maxBytes int) logtail.Batch {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	for _, done := range t.startChecks(now) {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return t.take(now, maxBytes)
}

// startChecks checks the logs that may have changed. It returns the checks that are worth waiting for.
func (t *tail) startChecks(now time.Time) (checks []<-chan struct{}) {
	t.conn.flush() // what the server has sent before now marks its log

	t.mu.Lock()
	defer t.mu.Unlock()
	t.list(now)
	for _, f := range t.followers {
		f.checkHeartbeat()
		switch {
		case f.checking || f.err != nil: // Pending repeats a failed check
		case f.stale || len(f.buffer) > 0:
			checks = append(checks, f.startCheck(now))
		default:
			f.checkedAt = now
		}
	}
	return checks
}

// take empties the buffers as far as maxBytes allows. Each log gets an equal share of what the smaller ones leave.
func (t *tail) take(now time.Time, maxBytes int) logtail.Batch {
	t.mu.Lock()
	defer t.mu.Unlock()

	followers := slices.SortedFunc(maps.Values(t.followers), func(a, b *follower) int { return cmp.Compare(a.bytes, b.bytes) })

	batch := logtail.Batch{Moment: now, Missed: t.missed}
	t.missed = nil
	for i, f := range followers {
		share := 0
		if maxBytes > 0 {
			share = max(maxBytes/(len(followers)-i), 1)
		}
		if change := f.takeChange(share); change != nil {
			batch.Changes = append(batch.Changes, *change)
			maxBytes -= change.Size()
		}
		f.report(&batch, now)
	}
	slices.Sort(batch.Behind)
	return batch
}

// report adds to a batch how far the log is after its change.
func (f *follower) report(batch *logtail.Batch, now time.Time) {
	if f.hasGap {
		batch.Gaps = append(batch.Gaps, f.name)
		f.hasGap = false
	}
	if f.hasLost || f.hasSkipped {
		batch.Missed = append(batch.Missed, logtail.Gap{Topic: f.name, From: f.currentAt, Open: f.hasSkipped})
		f.hasLost = false
		f.hasSkipped = false
	}

	isTaken := f.info == nil || f.taken.Last >= f.checkedEnd
	if isTaken && f.checkedAt.After(f.currentAt) {
		f.currentAt = f.checkedAt
	}
	if len(f.buffer) > 0 && f.info != nil && f.taken.Last < f.info.LastSeq {
		batch.More = true
	}

	f.wasBehind = f.currentAt.Before(now)
	if !f.wasBehind {
		return
	}
	batch.Behind = append(batch.Behind, f.name)
	if f.currentAt.Before(batch.Moment) {
		batch.Moment = f.currentAt
	}
	if f.err != nil {
		batch.Err = fmt.Errorf("event log %s: %w", f.name, f.err)
	}
}

// Positions implements logtail.Reader.
func (t *tail) Positions() (positions []logtail.Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.followers {
		p := f.taken
		p.Topic = f.topic
		p.Name = f.name
		positions = append(positions, p)
	}
	return positions
}

// Close implements logtail.Reader. JetStream removes the consumers once they have no subscriber.
func (t *tail) Close() {
	t.cancel()
	t.checks.Wait()
	t.conn.close()
}
