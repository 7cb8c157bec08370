package eventlog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
)

const (
	// pullTimeout is how long a consumer may be silent beyond the wait that it was asked for.
	pullTimeout = embedded.StreamTimeout / 2
	// pullHeadroom is the part of a connection's buffer that a pull leaves to the protocol.
	pullHeadroom = 64 << 10
)

var (
	errSilentConsumer = errors.New("the consumer of the event log does not respond")
	errExceedsPull    = errors.New("the next message is larger than the pull may be")
)

// puller gets messages from a pull consumer. The client's Fetch would end without an error after a timeout, on a
// closed connection and at a message that is too large, which all look like the end of the log.
type puller struct {
	conn     *nats.Conn
	consumer *jetstream.ConsumerInfo
	maxBytes int // of one pull, or 0 for any size
}

func (l *Logs) newPuller(js jetstream.JetStream, consumer jetstream.Consumer) puller {
	p := puller{conn: js.Conn(), consumer: consumer.CachedInfo()}
	if l.external == nil {
		// A log may have messages from a time when the limits were higher. The server would close the connection.
		p.maxBytes = int(l.deps.MaxPending - pullHeadroom)
	}
	return p
}

// fillPage adds messages until the page is full or the consumer has no more. That usually takes one pull,
// because each is a round trip to the consumer's node, which may be far away.
func (p puller) fillPage(ctx context.Context, maxMessages int, page *api.LogPage) error {
	maxBatch := cmp.Or(p.consumer.Config.MaxRequestBatch, maxMessages) // an external cluster may set a limit
	limit := operation.Page{Limit: maxMessages}
	for !operation.IsPageFull(&limit, page.Messages) {
		prevLen := len(page.Messages)
		batch := min(maxMessages-prevLen, maxBatch)
		err := p.limitedTo(operation.MaxPageBytes).fetchAvailable(ctx, batch, page)
		if errors.Is(err, errExceedsPull) { // a message that is larger than a page gets one of its own
			return p.fetchAvailable(ctx, 1, page)
		}
		if err != nil || len(page.Messages) < prevLen+batch {
			return err
		}
	}
	return nil
}

// limitedTo returns a puller of the same consumer whose pulls have at most maxBytes.
func (p puller) limitedTo(maxBytes int) puller {
	if p.maxBytes == 0 || p.maxBytes > maxBytes {
		p.maxBytes = maxBytes
	}
	return p
}

// fetchAvailable adds a new consumer's available messages to page. It retries on "no responders", because
// the consumer's creation can be confirmed before its subscription has propagated to this node.
func (p puller) fetchAvailable(ctx context.Context, maxMessages int, page *api.LogPage) error {
	const maxRetries = 10 // about a second in all
	for retries := 0; ; retries++ {
		err := p.fetch(ctx, maxMessages, 0 /* wait */, page)
		if !errors.Is(err, nats.ErrNoResponders) || retries == maxRetries {
			return err
		}
		sleep.For(ctx, backoff.Delay(time.Millisecond, 500*time.Millisecond, retries))
	}
}

// fetch adds up to maxMessages to page.
func (p puller) fetch(ctx context.Context, maxMessages int, wait time.Duration, page *api.LogPage) error {
	responses := make(chan *nats.Msg, maxMessages+1) // and a status
	subscription, err := p.conn.ChanSubscribe(p.conn.NewInbox(), responses)
	if err != nil {
		return embedded.StreamError(err)
	}
	defer func() { _ = subscription.Unsubscribe() }() // it fails only if the connection is closed

	req, err := json.Marshal(server.JSApiConsumerGetNextRequest{Batch: maxMessages, MaxBytes: p.maxBytes, Expires: wait, NoWait: wait == 0})
	if err != nil {
		return err
	}
	subject := fmt.Sprintf(server.JSApiRequestNextT, p.consumer.Stream, p.consumer.Name)
	if err := p.conn.PublishRequest(subject, subscription.Subject, req); err != nil {
		return embedded.StreamError(err)
	}

	silence := time.NewTimer(wait + pullTimeout)
	defer silence.Stop()
	receivedBytes := 0
	for range maxMessages {
		var m *nats.Msg
		select {
		case m = <-responses:
		case <-silence.C:
			return embedded.StreamError(errSilentConsumer)
		case <-ctx.Done():
			return errs.From(ctx.Err())
		}

		if m.Reply == "" { // a stored message may have a status too
			return p.errorOf(m.Header, page)
		}
		if err := addToPage(ctx, page, m); err != nil {
			return err
		}

		receivedBytes += m.Size()
		if receivedBytes == p.maxBytes { // no status follows
			return nil
		}
		silence.Reset(wait + pullTimeout)
	}
	return nil
}

// errorOf returns the error for the status that has ended a pull, or nil if page is a correct result.
func (p puller) errorOf(status nats.Header, page *api.LogPage) error {
	code := status.Get("Status")
	description := status.Get("Description")
	exceedsMaxBytes := code == "409" && strings.Contains(description, "Exceeds MaxBytes")
	switch {
	case code == "404", code == "408": // there are no more messages
		return nil
	case exceedsMaxBytes && len(page.Messages) > 0:
		return nil
	case exceedsMaxBytes:
		return errs.New(errs.FailedPrecond,
			"the next message of event log %q has more than the %d bytes that this node can read; raise mq.max_message_bytes to the value with which it was published",
			p.consumer.Stream, p.maxBytes).Wrap(errExceedsPull)
	case code == "503":
		return embedded.StreamError(nats.ErrNoResponders)
	default:
		return embedded.StreamError(fmt.Errorf("status %s %s", code, description))
	}
}

func addToPage(ctx context.Context, page *api.LogPage, m *nats.Msg) error {
	meta, err := m.Metadata()
	if err != nil {
		return err
	}
	if err := memory.Reserve(ctx, len(m.Data)); err != nil {
		return err
	}

	topic, key := protocol.CutTopic(m.Subject)
	headers, content := protocol.DecodeFromTopic(m.Header, m.Data)
	page.Messages = append(page.Messages, api.Message{
		ID: strconv.FormatUint(meta.Sequence.Stream, 10), Topic: topic, Key: key, UniqueID: m.Header.Get(protocol.HeaderID),
		Headers: headers, Published: meta.Timestamp.UTC(), Content: content,
	})
	page.Next = meta.Sequence.Stream + 1
	return nil
}
