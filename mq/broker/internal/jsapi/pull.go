package jsapi

import (
	"bytes"
	"context"
	"fmt"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/replica"
)

// Consumer holds the details of a consumer that are needed to serve a pull.
type Consumer struct {
	Queue, Group string
	Number       uint64 // the group's number, which changes if the consumer is recreated
	Config       server.ConsumerConfig
}

// FindConsumer looks up a consumer in the local state. It returns nil if there is none.
func (a *API) FindConsumer(stream, name string) *Consumer {
	g, exists := a.store.Topology().FindConsumer(stream, name)
	if !exists {
		return nil
	}
	return &Consumer{Queue: g.Queue, Group: g.Name, Number: g.Number, Config: storedConfig(stream, &g)}
}

// ConfirmConsumer is like FindConsumer, but confirms a miss with a linearizable read, since this node may be behind.
func (a *API) ConfirmConsumer(ctx context.Context, stream, name string) (*Consumer, error) {
	if c := a.FindConsumer(stream, name); c != nil {
		return c, nil
	}
	if err := a.store.CatchUp(ctx); err != nil {
		return nil, err
	}
	return a.FindConsumer(stream, name), nil
}

// Deliveries returns the consumer sequences of messages that a consumer has just delivered, and how many
// of its messages are not delivered yet.
func (a *API) Deliveries(c *Consumer, messages []api.Message) (sequences []uint64, pending uint64) {
	view, _, err := a.store.View(context.Background(), replica.Stale)
	if err != nil {
		return make([]uint64, len(messages)), 0
	}
	defer view.Release()

	receipts := make([]queuetable.Receipt, len(messages))
	for i := range messages {
		receipts[i], _ = a.store.ParseReceipt(messages[i].Receipt) // an unstored message has no receipt
	}
	return queuetable.ReadDeliveries(view, c.Number, receipts)
}

// Pull is a request for messages.
type Pull server.JSApiConsumerGetNextRequest

// ParsePull parses a pull request, which is a JSON object or just a batch size. status is the error
// status for an invalid request, and "" otherwise.
func ParsePull(body []byte) (p Pull, status string) {
	body = bytes.TrimSpace(body)
	if n, err := strconv.Atoi(string(body)); err == nil {
		p.Batch = n
	} else if err := decode(body, &p, pullFields...); err != nil {
		status = "400 Bad Request - " + ErrorOf(err).Description
	} else if p.Heartbeat > 0 && p.Heartbeat > p.Expires/2 {
		status = "400 Bad Request - heartbeat value too large"
	}

	p.Batch, p.MaxBytes = max(p.Batch, 1), max(p.MaxBytes, 0)
	return p, status
}

// Check returns the status with which the consumer rejects a pull, or "".
func (c *Consumer) Check(p *Pull) (status string) {
	switch limits := &c.Config; {
	case limits.MaxRequestBatch > 0 && p.Batch > limits.MaxRequestBatch:
		return fmt.Sprint("409 Exceeded MaxRequestBatch of ", limits.MaxRequestBatch)
	case limits.MaxRequestExpires > 0 && p.Expires > limits.MaxRequestExpires:
		return fmt.Sprint("409 Exceeded MaxRequestExpires of ", limits.MaxRequestExpires)
	case limits.MaxRequestMaxBytes > 0 && p.MaxBytes > limits.MaxRequestMaxBytes:
		return fmt.Sprint("409 Exceeded MaxRequestMaxBytes of ", limits.MaxRequestMaxBytes)
	}
	return ""
}
