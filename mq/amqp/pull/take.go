package pull

import (
	"bytes"
	"cmp"
	"errors"
	"iter"
	"os"
	"slices"
	"strconv"
	"time"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/errs"
)

// deliveryTimeout is how long a consumer waits for a message that may have expired or gone to another one.
const deliveryTimeout = 2 * time.Second

// Status is the exact state of a queue, for which the management API has only samples.
type Status struct{ Ready, Consumers int }

// Status declares a queue passively, which restarts the x-expires of a classic one. A missing queue is empty.
func (c *Conn) Status(queue string) (Status, error) {
	ok, err := call[*frame.QueueDeclareOk](c, statusChannel, &frame.QueueDeclare{Queue: queue, Passive: true})
	if err == nil {
		return Status{Ready: int(ok.MessageCount), Consumers: int(ok.ConsumerCount)}, nil
	}
	if e, closed := errors.AsType[*frame.Exception](err); closed && e.Code == frame.NotFound {
		_, err = call[*frame.ChannelOpenOk](c, statusChannel, &frame.ChannelCloseOk{}, &frame.ChannelOpen{})
	}
	return Status{}, translate(err)
}

// Request selects messages from the head of a queue.
type Request struct {
	Queue    string
	Count    int // 1 to 65,535
	MaxBytes int // of one message
	// Quorum uses a consumer, because basic.get costs a quorum queue one commit for each message, and fails with
	// x-single-active-consumer. A classic queue gets none: it could be deleted when its last consumer leaves.
	Quorum bool
	Wait   time.Duration // of that consumer for each message, instead of deliveryTimeout
}

// Delivery is an unacknowledged message.
type Delivery struct {
	api.AMQPMessage
	Tag      uint64
	Returned int64 // how often the message has returned to a quorum queue
	Problem  error // why NekoQ would reject the message, whose body may then be missing
}

// Take yields up to r.Count messages. The caller must read them all before any other call but Close.
func (c *Conn) Take(r Request) iter.Seq2[Delivery, error] {
	return func(yield func(Delivery, error) bool) {
		take := c.get
		if r.Quorum {
			take = c.consume
		}
		if err := take(r, func(d Delivery) bool { return yield(d, nil) }); err != nil {
			yield(Delivery{}, translate(err))
		}
	}
}

func (c *Conn) get(r Request, yield func(Delivery) bool) error {
	if err := c.send(deliveryChannel, slices.Repeat([]frame.Method{&frame.BasicGet{Queue: r.Queue}}, r.Count)...); err != nil {
		return err
	}

	for range r.Count {
		m, err := c.receive(replyTimeout)
		if err != nil {
			return err
		}
		switch m := m.(type) {
		case *frame.BasicGetEmpty:
		case *frame.BasicGetOk:
			if d, err := c.readContent(m.DeliveryTag, m.Exchange, m.RoutingKey, r.MaxBytes); err != nil || !yield(d) {
				return err
			}
		default:
			return unexpected(m)
		}
	}
	return nil
}

func (c *Conn) consume(r Request, yield func(Delivery) bool) error {
	c.consumers++
	tag := "nekoq-migrate-" + strconv.Itoa(c.consumers)
	if _, err := call[*frame.BasicQosOk](c, deliveryChannel, &frame.BasicQos{PrefetchCount: uint16(r.Count)}); err != nil {
		return err
	}
	if _, err := call[*frame.BasicConsumeOk](c, deliveryChannel, &frame.BasicConsume{Queue: r.Queue, ConsumerTag: tag}); err != nil {
		return err
	}

	for received, timeout := 0, cmp.Or(r.Wait, deliveryTimeout); ; received++ {
		m, err := c.receive(timeout)
		switch m := m.(type) {
		case nil:
			if timeout == replyTimeout || !errors.Is(err, os.ErrDeadlineExceeded) {
				return err
			}
		case *frame.BasicCancelOk:
			return nil
		case *frame.BasicDeliver:
			if m.ConsumerTag != tag { // a late message, possibly of another queue
				return unexpected(m)
			}
			if d, err := c.readContent(m.DeliveryTag, m.Exchange, m.RoutingKey, r.MaxBytes); err != nil || !yield(d) {
				return err
			}
		default:
			return unexpected(m)
		}

		if cancelled := timeout == replyTimeout; !cancelled && (m == nil || received+1 == r.Count) {
			if err := c.send(deliveryChannel, &frame.BasicCancel{ConsumerTag: tag}); err != nil {
				return err
			}
			timeout = replyTimeout
		}
	}
}

func (c *Conn) readContent(tag uint64, exchange, key string, maxBytes int) (d Delivery, _ error) {
	header, err := c.payload(frame.TypeHeader, replyTimeout)
	if err != nil {
		return d, err
	}
	size, properties, err := frame.ParseContentHeader(header)
	if err != nil {
		return d, err
	}

	d = Delivery{Tag: tag, AMQPMessage: api.AMQPMessage{Exchange: exchange, Key: []byte(key), Properties: bytes.Clone(properties)}}
	parsed, _ := content.ParseProperties(d.Properties) // NewAMQPMessage reports an error
	returned, _ := parsed.Headers().Get("x-delivery-count")
	d.Returned, _ = returned.AsInt()
	_, d.Problem = stored.NewAMQPMessage(exchange, key, d.Properties, nil)
	if total := size + uint64(d.Size()); max(size, total) > uint64(maxBytes) {
		d.Problem = errs.New(errs.TooLarge, "a message of %d bytes is too large for the limit of %d; raise mq.max_message_bytes", total, maxBytes)
	}

	for read := uint64(0); read < size; {
		part, err := c.payload(frame.TypeBody, replyTimeout)
		if err != nil {
			return d, err
		}
		read += uint64(len(part))
		if d.Problem == nil {
			d.Body = append(d.Body, part...)
		}
	}
	return d, nil
}

// Ack deletes delivered messages.
func (c *Conn) Ack(tags []uint64) error {
	return c.settle(tags, func(tag uint64) frame.Method { return &frame.BasicAck{DeliveryTag: tag} })
}

// Requeue returns delivered messages to their queues.
func (c *Conn) Requeue(tags []uint64) error {
	return c.settle(tags, func(tag uint64) frame.Method { return &frame.BasicNack{DeliveryTag: tag, Requeue: true} })
}

// settle uses a transaction, which reaches a quorum queue as one command. RabbitMQ's channel holds back single
// acknowledgements while 32 are pending, and discards them when it closes.
func (c *Conn) settle(tags []uint64, method func(tag uint64) frame.Method) error {
	if len(tags) == 0 {
		return nil
	}

	methods := make([]frame.Method, len(tags))
	for i, tag := range tags {
		methods[i] = method(tag)
	}
	_, err := call[*frame.TxCommitOk](c, deliveryChannel, append(methods, &frame.TxCommit{})...)
	return translate(err)
}
