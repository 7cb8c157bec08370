package eventlog

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/backup/logtail"
	"nekoq/internal/natsserver"
)

const (
	heartbeatInterval = 5 * time.Second
	maxSilence        = heartbeatInterval + 2*time.Second
	// stallTimeout is how long a consumer may owe messages without sending one, before another replaces it.
	stallTimeout = time.Second
)

var (
	errStalled = errors.New("its stream sends no messages")
	errRemoved = errors.New("the message has been removed")
)

// consumer pushes the messages of one log into its buffer. The tail's mutex guards its fields.
//
// It is a direct consumer, as JetStream's mirrors use: it exists only in the memory of the stream's leader, and no
// list, limit or snapshot of consumers includes it.
type consumer struct {
	subscription *nats.Subscription
	delivered    uint64 // the number of messages; a jump shows that one was dropped on the way
	heardAt      time.Time
	drained      bool          // it has had no messages left at some time
	wake         chan struct{} // signaled when a check may be finished
	awaited      uint64        // the sequence for which a check waits
	err          error         // why it was closed, if the check must report that
}

func (c *consumer) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// closeConsumer leaves the reading to the next check.
func (f *follower) closeConsumer() {
	if c := f.consumer; c != nil {
		go func() { _ = c.subscription.Unsubscribe() }() // it may wait for the connection, and fails if that is closed
		c.signal()
		f.consumer = nil
		f.stale = true
	}
}

func (f *follower) checkHeartbeat() {
	if f.consumer != nil && time.Since(f.consumer.heardAt) > maxSilence {
		f.closeConsumer()
	}
}

// hasRoom reports whether the buffer may take another message.
func (f *follower) hasRoom() bool {
	total := f.tail.buffered
	return total < sharedBytes || (total < maxBufferBytes && f.bytes < reserveBytes)
}

// catchUp waits until the messages up to a stream's end have arrived, or the buffers are full. It runs without the mutex.
func (f *follower) catchUp(ctx context.Context, conn *nats.Conn, info *streamInfo, now time.Time) error {
	f.tail.mu.Lock()
	c := f.consumer
	hasBacklog := info.LastSeq > max(f.read, f.checkedEnd)
	f.tail.mu.Unlock()

	// An open consumer stalls if the last messages were removed, or if it has ended without notice.
	if c != nil {
		if err := f.await(ctx, c, info.LastSeq, false /* isNew */, now); !errors.Is(err, errStalled) {
			return err
		}
	}

	if hasBacklog {
		select {
		case f.tail.backlogs <- struct{}{}:
			defer func() { <-f.tail.backlogs }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c, err := f.openConsumer(ctx, conn)
	if c == nil {
		return err
	}
	return f.await(ctx, c, info.LastSeq, true /* isNew */, now)
}

// await waits until a consumer has reached the sequence end, or is closed. One that was opened after end was
// known has also reached it when it runs out of messages.
func (f *follower) await(ctx context.Context, c *consumer, end uint64, isNew bool, now time.Time) error {
	f.tail.mu.Lock()
	defer f.tail.mu.Unlock()
	c.awaited = end

	for f.consumer == c {
		if max(f.read, f.checkedEnd) >= end || (isNew && c.drained) {
			f.checkedAt = now
			f.checkedEnd = max(f.checkedEnd, end)
			return nil
		}

		delivered := c.delivered
		timedOut := false
		f.tail.mu.Unlock()
		select {
		case <-c.wake:
		case <-time.After(stallTimeout):
			timedOut = true
		case <-ctx.Done():
		}
		f.tail.mu.Lock()

		if ctx.Err() != nil {
			return ctx.Err()
		}
		isStalled := timedOut && c.delivered == delivered
		if isStalled && f.consumer == c && time.Since(c.heardAt) > c.patience(isNew) {
			f.closeConsumer()
			return errStalled
		}
	}
	return c.err
}

// patience returns how long a consumer may be silent. A new one has confirmed that it has messages, which may be large.
func (c *consumer) patience(isNew bool) time.Duration {
	if isNew {
		return requestTimeout
	}
	return 0
}

// openConsumer continues after the last message that has arrived. It returns nil if the buffers are full.
func (f *follower) openConsumer(ctx context.Context, conn *nats.Conn) (*consumer, error) {
	c := &consumer{wake: make(chan struct{}, 1), heardAt: time.Now()}
	subscription, err := conn.Subscribe(conn.NewInbox(), func(m *nats.Msg) { f.receive(conn, c, m) })
	if err != nil {
		return nil, err
	}
	c.subscription = subscription

	f.tail.mu.Lock()
	f.consumer = c
	start := f.read + 1
	mayRead := f.hasRoom() && !f.discarded
	if !mayRead {
		f.closeConsumer()
	}
	f.tail.mu.Unlock()
	if !mayRead {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req := server.CreateConsumerRequest{Stream: f.name, Config: server.ConsumerConfig{
		Direct:         true,
		DeliverSubject: subscription.Subject,
		DeliverPolicy:  server.DeliverByStartSequence,
		OptStartSeq:    start,
		AckPolicy:      server.AckNone,
		FlowControl:    true,
		Heartbeat:      heartbeatInterval,
	}}
	var created server.ConsumerInfo
	err = natsserver.Over(conn).Call(ctx, "CONSUMER.CREATE."+f.name, req, &created)

	f.tail.mu.Lock()
	defer f.tail.mu.Unlock()
	if err != nil {
		f.closeConsumer()
		return nil, err
	}
	c.heardAt = time.Now()
	c.drained = c.drained || (created.NumPending == 0 && created.Delivered.Consumer == 0)
	return c, nil
}

// receive handles all that a consumer sends.
func (f *follower) receive(conn *nats.Conn, c *consumer, m *nats.Msg) {
	meta, err := m.Metadata()
	if err != nil {
		f.receiveControl(c, m)
		return
	}
	message := logtail.Message{
		Sequence: meta.Sequence.Stream,
		Time:     meta.Timestamp.UnixNano(),
		Subject:  m.Subject,
		Data:     m.Data,
	}
	var isReproduced bool
	if message.Header, isReproduced = reproduceHeader(m.Header, headerSize(m)); !isReproduced {
		message.Header, err = f.fetchHeader(conn, &message)
	}

	f.tail.mu.Lock()
	defer f.tail.mu.Unlock()
	if f.consumer != c {
		return
	}
	if err != nil && !errors.Is(err, errRemoved) { // the next consumer skips a removed message
		c.err = fmt.Errorf("cannot read the headers of message %d: %w", message.Sequence, err)
	}
	if err != nil || meta.Sequence.Consumer != c.delivered+1 || !f.hasRoom() {
		f.closeConsumer()
		return
	}

	f.buffer = append(f.buffer, message)
	f.bytes += message.Size()
	f.tail.buffered += message.Size()
	f.read = message.Sequence

	c.delivered++
	c.heardAt = time.Now()
	hasJustDrained := meta.NumPending == 0 && !c.drained
	c.drained = c.drained || hasJustDrained
	if f.checking && (hasJustDrained || f.read >= c.awaited) {
		c.signal()
	}
}

// fetchHeader gets the stored bytes of a message's headers. It runs without the mutex, and delays only its own log.
func (f *follower) fetchHeader(conn *nats.Conn, m *logtail.Message) ([]byte, error) {
	ctx, cancel := context.WithTimeout(f.tail.ctx, requestTimeout)
	defer cancel()

	var stored server.JSApiMsgGetResponse
	err := natsserver.Over(conn).Call(ctx, "STREAM.MSG.GET."+f.name, server.JSApiMsgGetRequest{Seq: m.Sequence}, &stored)
	switch {
	case server.IsNatsErr(err, server.JSNoMessageFoundErr, server.JSStreamNotFoundErr):
		return nil, errRemoved
	case err != nil:
		return nil, err
	case stored.Message == nil || stored.Message.Time.UnixNano() != m.Time: // the stream is a new one
		return nil, errRemoved
	}
	return stored.Message.Header, nil
}

// receiveControl handles a request for flow control, or a heartbeat. A response that fails shows as a stall.
func (f *follower) receiveControl(c *consumer, m *nats.Msg) {
	if stalled := m.Header.Get(server.JSConsumerStalled); stalled != "" {
		m.Reply = stalled
	}
	if m.Reply != "" {
		_ = m.Respond(nil)
	}

	f.tail.mu.Lock()
	defer f.tail.mu.Unlock()
	c.heardAt = time.Now()
	sent, err := strconv.ParseUint(m.Header.Get(server.JSLastConsumerSeq), 10, 64)
	if err == nil && sent != c.delivered && f.consumer == c {
		f.closeConsumer()
	}
}
