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
	errLostDelivery   = errors.New("a message was lost on its way from the consumer of the event log")
	errExceedsPull    = errors.New("the next message is larger than the pull may be")
)

// puller gets messages from a pull consumer. The client's Fetch would end without an error after a timeout, on a
// closed connection and at a message that is too large, which all look like the end of the log.
type puller struct {
	conn     *nats.Conn
	consumer *jetstream.ConsumerInfo
	budget   *pullBudget
	maxBytes int     // of one pull, or 0 for any size
	received *uint64 // the number of the consumer's deliveries that have arrived
}

func (l *Logs) newPuller(js jetstream.JetStream, consumer jetstream.Consumer) puller {
	p := puller{conn: js.Conn(), consumer: consumer.CachedInfo(), budget: l.pulls, received: new(uint64)}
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
	maxBytes := int(min(operation.MaxPageBytes, p.budget.size))
	limit := operation.Page{Limit: maxMessages}
	for !operation.IsPageFull(&limit, page.Messages) {
		prevLen := len(page.Messages)
		batch := min(maxMessages-prevLen, maxBatch)
		err := p.limitedTo(maxBytes).fetchAvailable(ctx, batch, page)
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
		err := p.fetch(ctx, maxMessages, page)
		if !errors.Is(err, nats.ErrNoResponders) || retries == maxRetries {
			return err
		}
		sleep.For(ctx, backoff.Delay(time.Millisecond, 500*time.Millisecond, retries))
	}
}

// fetch adds up to maxMessages to page. If they do not all fit, the consumer has skipped the rest.
func (p puller) fetch(ctx context.Context, maxMessages int, page *api.LogPage) error {
	release, err := p.budget.acquire(ctx, p.maxBytes)
	if err != nil {
		return err
	}
	defer release() // once the request's memory covers the messages

	messages, err := p.pull(ctx, maxMessages, 0 /* wait */)
	pageHasMessages := len(page.Messages)+len(messages) > 0
	if err != nil && !(errors.Is(err, errExceedsPull) && pageHasMessages) {
		return err
	}
	return addToPage(ctx, page, messages)
}

// awaitMessage reports whether a message becomes available within wait. It needs no budget, however many readers
// wait: its pull is too small for any message, so the consumer only reports that there is one.
func (p puller) awaitMessage(ctx context.Context, wait time.Duration) (isAvailable bool, err error) {
	_, err = p.limitedTo(1).pull(ctx, 1, wait)
	if errors.Is(err, errExceedsPull) {
		return true, nil
	}
	return false, err
}

// pull sends one request to the consumer. With errExceedsPull, it also returns the messages that did fit.
func (p puller) pull(ctx context.Context, maxMessages int, wait time.Duration) ([]*nats.Msg, error) {
	responses := make(chan *nats.Msg, maxMessages+1) // and a status
	subscription, err := p.conn.ChanSubscribe(p.conn.NewInbox(), responses)
	if err != nil {
		return nil, embedded.StreamError(err)
	}
	defer func() { _ = subscription.Unsubscribe() }() // it fails only if the connection is closed

	req, err := json.Marshal(server.JSApiConsumerGetNextRequest{Batch: maxMessages, MaxBytes: p.maxBytes, Expires: wait, NoWait: wait == 0})
	if err != nil {
		return nil, err
	}
	subject := fmt.Sprintf(server.JSApiRequestNextT, p.consumer.Stream, p.consumer.Name)
	if err := p.conn.PublishRequest(subject, subscription.Subject, req); err != nil {
		return nil, embedded.StreamError(err)
	}

	silence := time.NewTimer(wait + pullTimeout)
	defer silence.Stop()
	var messages []*nats.Msg
	receivedBytes := 0
	for range maxMessages {
		var m *nats.Msg
		select {
		case m = <-responses:
		case <-silence.C:
			return nil, embedded.StreamError(errSilentConsumer)
		case <-ctx.Done():
			return nil, errs.From(ctx.Err())
		}

		if m.Reply == "" { // a stored message may have a status too
			return messages, p.errorOf(m.Header)
		}
		if err := p.countDelivery(m); err != nil {
			return nil, err
		}
		messages = append(messages, m)

		receivedBytes += m.Size()
		if receivedBytes == p.maxBytes { // no status follows
			break
		}
		silence.Reset(wait + pullTimeout)
	}
	return messages, nil
}

// countDelivery fails unless a message is the consumer's next delivery. NATS drops messages between nodes, as when one
// has just started, and a consumer without acknowledgements does not send them again. The reader would continue after
// the page, and never get such a message.
func (p puller) countDelivery(m *nats.Msg) error {
	meta, err := m.Metadata()
	if err != nil {
		return err
	}

	*p.received++
	if meta.Sequence.Consumer != *p.received {
		return errLostDelivery
	}
	return nil
}

// errorOf returns the error for the status that has ended a pull, or nil if there are no more messages.
func (p puller) errorOf(status nats.Header) error {
	code := status.Get("Status")
	description := status.Get("Description")
	switch {
	case code == "404", code == "408":
		return nil
	case code == "409" && strings.Contains(description, "Exceeds MaxBytes"):
		return errs.New(errs.FailedPrecond,
			"the next message of event log %q has more than the %d bytes that this node can read; raise mq.max_message_bytes to the value with which it was published",
			p.consumer.Stream, p.maxBytes).Wrap(errExceedsPull)
	case code == "503":
		return embedded.StreamError(nats.ErrNoResponders)
	default:
		return embedded.StreamError(fmt.Errorf("status %s %s", code, description))
	}
}

// addToPage adds messages until the page is full, or the node has no more memory for it. It does not wait for
// memory, because the messages already occupy some.
func addToPage(ctx context.Context, page *api.LogPage, messages []*nats.Msg) error {
	pageBytes := memory.SizeOf(page.Messages)
	for _, m := range messages {
		if pageBytes >= operation.MaxPageBytes { // messages with many headers grow as they are decoded
			return nil
		}
		message, position, err := decodeMessage(m)
		if err != nil {
			return err
		}

		pageBytes += memory.SizeOf(&message)
		if err := memory.FromContext(ctx).Cover(pageBytes); err != nil {
			if len(page.Messages) > 0 {
				return nil
			}
			return err
		}
		page.Messages = append(page.Messages, message)
		page.Next = position + 1
	}
	return nil
}

func decodeMessage(m *nats.Msg) (message api.Message, position uint64, err error) {
	meta, err := m.Metadata()
	if err != nil {
		return message, 0, err
	}

	position = meta.Sequence.Stream
	topic, key := protocol.CutTopic(m.Subject)
	headers, content := protocol.DecodeFromTopic(m.Header, m.Data)
	return api.Message{
		ID: strconv.FormatUint(position, 10), Topic: topic, Key: key, UniqueID: m.Header.Get(protocol.HeaderID),
		Headers: headers, Published: meta.Timestamp.UTC(), Content: content,
	}, position, nil
}
