package eventlog

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/zeebo/xxh3"

	"nekoq/internal/backoff"
	"nekoq/internal/backup/logtail"
	"nekoq/internal/natsserver"
)

const (
	requestTimeout = 3 * time.Second

	// A failed check is repeated after a growing delay, or at once after an advisory.
	minRetry = 500 * time.Millisecond
	maxRetry = 15 * time.Second
	// absentInterval is how often a topic without a stream is checked, since it has no consumer to send heartbeats.
	absentInterval = time.Minute

	// gapTolerance is how far a log may be behind when its retention removes unread messages, before the reader
	// skips ahead and a full backup follows. Only a restore to a moment within that time lacks them.
	gapTolerance = 3 * time.Second
	// maxRereadBytes is the size up to which a log without a known position is read from its start. A larger one
	// is left to a full backup.
	maxRereadBytes = 16 << 20
	// maxDeleted limits the list of deleted sequences in a change. Further deletions need a full backup.
	maxDeleted = 10_000
)

var (
	errNoLeader  = errors.New("its stream has no leader")
	errRetention = errors.New("a client has changed the retention of its stream, so reading would remove messages; set the topic again")

	// The server does not say that it closes a connection because a message exceeds its buffer.
	errDisconnected = errors.New("the connection broke while reading; if that lasts, a log has messages that were published with a higher mq.max_message_bytes, so raise that setting")
)

// follower reads one event log. The tail's mutex guards its fields.
type follower struct {
	tail  *tail
	name  string
	topic uint64

	// What has been read.
	created   int64 // of the stream
	consumer  *consumer
	buffer    []logtail.Message
	bytes     int
	after     uint64 // the sequence before the buffer
	read      uint64 // of the last message that has arrived
	isUnknown bool   // the log is older than the reader, but the backup has no position
	excused   uint64 // such a log may have removed messages up to this sequence before the reader began

	// What has happened since the last Read.
	hasGap     bool // something was missed that calls for a full backup
	hasSkipped bool // the log still has some of that
	hasLost    bool // the log has removed messages that were not read

	// The checks.
	stale      bool // the stream may have changed since the last one began
	checking   bool
	err        error
	failures   int
	retryAt    time.Time
	info       *streamInfo // nil without a stream
	checkedAt  time.Time   // the last one that has caught up was for this time,
	checkedEnd uint64      // and all messages up to this sequence have arrived

	// What Read has returned.
	taken     logtail.Position
	currentAt time.Time
	wasBehind bool
	discarded bool // the topic is gone
}

// streamInfo is what a check has learned about a stream.
type streamInfo struct {
	server.StreamState
	created int64
	config  []byte
	unused  uint64 // the stream has never issued the sequences up to this one
}

func (f *follower) resume(p logtail.Position) {
	f.taken = p
	f.created = p.Created
	f.restartAfter(p.Last)
}

// restartAfter drops the buffer, and continues after a sequence.
func (f *follower) restartAfter(sequence uint64) {
	f.closeConsumer()
	f.tail.buffered -= f.bytes
	f.buffer = nil
	f.bytes = 0
	f.after = sequence
	f.read = sequence
	f.checkedEnd = sequence
}

func (f *follower) discard() {
	f.restartAfter(0)
	f.discarded = true
}

// isSettled reports whether the log is known to be as the last check has found it, apart from the buffer.
func (f *follower) isSettled() bool { return !f.stale && !f.checking && f.err == nil }

// hasNews reports whether Read would return a change, or another verdict on being behind.
func (f *follower) hasNews() bool {
	switch {
	case len(f.buffer) > 0, f.hasLost:
		return true
	case f.err != nil:
		return !f.wasBehind
	case f.checking:
		return false
	default:
		return f.stale || f.wasBehind || (f.info != nil && f.position() != f.taken)
	}
}

func (f *follower) isRetryDue() bool {
	needsRetry := f.err != nil || (f.info == nil && !f.stale)
	return needsRetry && !f.checking && time.Now().After(f.retryAt)
}

// startCheck brings the buffer up to the time now in the background, and then closes the channel.
func (f *follower) startCheck(now time.Time) <-chan struct{} {
	f.checking = true
	f.stale = false
	done := make(chan struct{})
	f.tail.checks.Go(func() {
		defer close(done)
		err := f.check(f.tail.ctx, now)

		f.tail.mu.Lock()
		defer f.tail.mu.Unlock()
		f.checking = false
		f.err = err
		f.retryAt = time.Now().Add(absentInterval)
		if err == nil {
			f.failures = 0
			return
		}
		f.retryAt = time.Now().Add(backoff.Delay(minRetry, maxRetry, f.failures))
		f.failures++
	})
	return done
}

// check runs without the mutex. A log that cannot catch up for lack of room stays stale, which is no error.
func (f *follower) check(ctx context.Context, now time.Time) error {
	conn, err := f.tail.conn.get(f.name)
	if err != nil {
		return err
	}

	f.tail.mu.Lock()
	reached := max(f.read, f.checkedEnd)
	numDeleted := f.taken.NumDeleted
	f.tail.mu.Unlock()
	info, err := fetchInfo(ctx, conn, f.name, numDeleted)

	f.tail.mu.Lock()
	if errors.Is(err, errRetention) {
		f.closeConsumer()
	} else if err == nil {
		f.observe(info, reached, now)
	}
	f.tail.mu.Unlock()
	if err != nil || info == nil {
		return err
	}

	err = f.catchUp(ctx, conn, info, now)
	if conn.IsClosed() {
		return errDisconnected
	}
	return err
}

// fetchInfo returns nil for a missing stream. It lists the deleted sequences unless there are numDeleted, or too many.
func fetchInfo(ctx context.Context, conn *nats.Conn, stream string, numDeleted uint64) (*streamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	var info server.StreamInfo
	err := natsserver.Over(conn).Call(ctx, "STREAM.INFO."+stream, nil, &info)
	if n := uint64(info.State.NumDeleted); err == nil && n > 0 && n <= maxDeleted && n != numDeleted {
		err = natsserver.Over(conn).Call(ctx, "STREAM.INFO."+stream, server.JSApiStreamInfoRequest{DeletedDetails: true}, &info)
	}

	switch {
	case server.IsNatsErr(err, server.JSStreamNotFoundErr):
		return nil, nil
	case errors.Is(err, context.DeadlineExceeded):
		return nil, errors.New("its stream does not respond")
	case err != nil:
		return nil, err
	case info.Cluster != nil && info.Cluster.Leader == "":
		return nil, errNoLeader
	case info.Config.Retention != server.LimitsPolicy:
		return nil, errRetention
	}

	config, err := json.Marshal(info.Config)
	return &streamInfo{
		StreamState: info.State,
		created:     createdOf(info.Created, info.Config.Metadata),
		config:      config,
		unused:      max(info.Config.FirstSeq, 1) - 1,
	}, err
}

// observe takes a stream's info, or nil. The log had been read up to reached before that was requested.
func (f *follower) observe(info *streamInfo, reached uint64, now time.Time) {
	isStreamGone := f.created != 0 && (info == nil || info.created != f.created)
	if isStreamGone && f.mayHaveUntaken(now) {
		f.hasLost = true
	}

	if info == nil {
		f.restartAfter(f.after)
		f.info = nil
		f.isUnknown = false
		f.checkedAt = now
		return
	}

	isOtherStream := info.created != f.created
	isTooLarge := f.isUnknown && info.Bytes > maxRereadBytes
	hasLostEnd := !isOtherStream && info.LastSeq < reached
	unread := max(f.read, f.checkedEnd, info.unused) + 1
	hasOutrunReader := info.FirstSeq > unread && f.consumer == nil && f.isFarBehind(now)
	hasManyDeletions := info.NumDeleted > maxDeleted && uint64(info.NumDeleted) > f.taken.NumDeleted

	switch {
	case isTooLarge || hasLostEnd:
		f.restartAfter(info.LastSeq)
		f.hasGap = true
		f.hasSkipped = true
	case isOtherStream:
		f.restartAfter(0)
	case hasOutrunReader: // the buffer has only messages that are gone too
		f.restartAfter(info.FirstSeq - 1)
		f.hasGap = true
	case hasManyDeletions:
		f.hasGap = true
		f.hasSkipped = true
	}

	if f.isUnknown {
		f.excused = info.LastSeq
	} else if isOtherStream {
		f.excused = 0
	}
	f.info = info
	f.created = info.created
	f.isUnknown = false
}

func (f *follower) isFarBehind(now time.Time) bool { return now.Sub(f.currentAt) > gapTolerance }

// mayHaveUntaken reports whether the backup would lack messages if the log ended now.
func (f *follower) mayHaveUntaken(now time.Time) bool {
	isUnread := f.info == nil && f.stale
	return len(f.buffer) > 0 || isUnread || f.isFarBehind(now)
}

// position returns the position after the messages that have left the buffer.
func (f *follower) position() logtail.Position {
	p := logtail.Position{
		Identity:   logtail.Identity{Topic: f.topic, Created: f.created},
		Name:       f.name,
		First:      f.info.FirstSeq,
		Last:       f.after,
		NumDeleted: uint64(f.info.NumDeleted),
		ConfigHash: xxh3.Hash(f.info.config),
	}
	if len(f.buffer) == 0 {
		p.Last = max(f.after, f.checkedEnd) // the last sequences may have no messages
	}
	return p
}

// takeChange takes messages from the buffer until it has maxBytes. It returns nil if nothing has changed.
func (f *follower) takeChange(maxBytes int) *logtail.Change {
	if f.info == nil {
		return nil
	}

	change := &logtail.Change{After: f.after, End: f.info.LastSeq}
	n, size := 0, 0
	for ; n < len(f.buffer) && size < maxBytes; n++ {
		size += f.buffer[n].Size()
		f.after = max(f.after, f.buffer[n].Sequence)
	}
	change.Messages = f.buffer[:n]
	f.buffer = slices.Clone(f.buffer[n:]) // or the array would keep the messages in memory
	f.bytes -= size
	f.tail.buffered -= size

	change.Position = f.position()
	if n == 0 && change.Position == f.taken {
		return nil
	}
	isOtherStream := change.Created != f.taken.Created
	if isOtherStream || change.ConfigHash != f.taken.ConfigHash {
		change.Config = f.info.config
	}
	change.Deleted = f.info.Deleted

	accounted := max(f.excused, f.info.unused)
	if !isOtherStream {
		accounted = max(accounted, f.taken.Last)
	}
	f.hasLost = f.hasLost || lacksMessages(change, accounted)

	f.after = change.Last
	f.taken = change.Position
	return change
}

// lacksMessages reports whether a change has no message for some of its sequences after one.
func lacksMessages(c *logtail.Change, after uint64) bool {
	next := after + 1
	for i := range c.Messages {
		if c.Messages[i].Sequence == next {
			next++
		}
	}
	return next <= c.Last
}
