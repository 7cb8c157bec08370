package amqp

import (
	"bytes"
	"context"
	"errors"
	"math"
	"time"

	"nekoq/internal/sleep"
	"nekoq/internal/vhost"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

// LocalChannel runs methods for a caller without a connection, with the validation and the permissions of a
// client's channel. It takes the names that clients see, and is not a stable API.
type LocalChannel struct{ ch *channel }

// WithChannel calls do with a channel of the context's caller, who has logged in under the name login.
func (l *Listener) WithChannel(ctx context.Context, host, login string, do func(LocalChannel) error) (err error) {
	caller := auth.FromContext(ctx)
	c := &connection{listener: l, ctx: ctx, user: caller.Name}
	if caller.Shown.Unasked {
		c.user = login
	}
	c.caller.Store(&caller)
	c.host.Store(&openedHost{name: host, prefix: vhost.Prefix(host)})
	c.out.frameSize = math.MaxInt

	if err := auth.Require(ctx, l.deps.Auth, c.toStayOpen()); err != nil {
		return err
	}
	if c.session, err = l.sessions.Join(ctx); err != nil {
		return err
	}
	defer c.session.Leave()

	err = do(LocalChannel{&channel{conn: c}})
	switch e, isException := errors.AsType[*frame.Exception](err); {
	case !isException:
		return err
	case e.Code == frame.NotFound:
		return errs.New(errs.NotFound, "%s", e.Text)
	case e.Code == frame.AccessRefused:
		return errs.New(errs.Forbidden, "%s", e.Text)
	default:
		return errs.New(errs.FailedPrecond, "%s", e.Text)
	}
}

// DeleteExchange is exchange.delete.
func (l LocalChannel) DeleteExchange(name string, ifUnused bool) error {
	return l.ch.exchangeDelete(&frame.ExchangeDelete{Exchange: name, IfUnused: ifUnused, NoWait: true})
}

// DeleteQueue is queue.delete.
func (l LocalChannel) DeleteQueue(name string, ifUnused, ifEmpty bool) error {
	return l.ch.queueDelete(&frame.QueueDelete{Queue: name, IfUnused: ifUnused, IfEmpty: ifEmpty, NoWait: true})
}

// Purge is queue.purge.
func (l LocalChannel) Purge(queue string) error {
	return l.ch.queuePurge(&frame.QueuePurge{Queue: queue, NoWait: true})
}

// Unbind is queue.unbind or, if queue is empty, exchange.unbind.
func (l LocalChannel) Unbind(source, queue, exchange, key string, arguments []byte) error {
	b := &amqptable.ChangeBinding{Remove: true, Topic: source, Queue: queue, ToTopic: exchange, Key: key, Arguments: arguments}
	if queue == "" {
		return l.ch.changeExchangeBinding(b)
	}
	return l.ch.changeQueueBinding(b)
}

// Publish is basic.publish with a confirm.
func (l LocalChannel) Publish(m *frame.BasicPublish) (routed bool, err error) {
	c := l.ch.conn
	size := len(m.RoutingKey) + len(m.Properties) + len(m.Body)
	pub, err := l.ch.validatePublish(m, size)
	if err != nil {
		return false, err
	}
	err = c.listener.deps.Service.PaceUser(c.caller.Load().Name, size, func(d time.Duration) error {
		sleep.For(c.ctx, d)
		return c.ctx.Err()
	})
	if err != nil {
		return false, err
	}
	result, err := l.ch.transfer([]publication{pub}, nil)
	if err != nil {
		return false, err
	}

	for _, outcome := range result.Outcomes { // a direct reply has none
		if outcome == queuetable.OutcomeHostFull {
			return false, c.host.Load().errFull()
		}
		if routed = outcome == queuetable.OutcomeRouted; !routed && outcome != queuetable.OutcomeUnrouted {
			return false, errs.New(errs.FailedPrecond, "a full queue rejected the message, which other queues may have taken; consume from it, or raise its limit")
		}
	}
	c.listener.deps.Service.ForwardCloudEvent(c.ctx, &pub.Message)
	replied, _ := c.sendReplies(&pub)
	return routed || replied, nil
}

// Get takes up to count messages, of which the last may exceed maxBytes. It passes them to send, and then settles
// them with action. After an error, all stay in the queue.
func (l LocalChannel) Get(queue string, count, maxBytes int, action queuetable.Action, send func([]frame.BasicGetOk) error) (err error) {
	c := l.ch.conn
	var messages []frame.BasicGetOk
	var receipts []queuetable.Receipt
	defer func() {
		if err != nil {
			action = queuetable.Return
		}
		c.listener.endHolds(c.session, action, receipts)
	}()

	name := getterName
	if action == queuetable.Return {
		name = amqptable.InspectorName
	}

	get := amqptable.Deliver{Queue: c.stored(queue), Client: c.session.Client()}
	for more := true; more && len(messages) < count && maxBytes > 0 && c.ctx.Err() == nil; {
		get.Receivers = []queuetable.Receiver{{Name: name, MaxMessages: uint64(count - len(messages)), MaxBytes: uint64(maxBytes)}}
		got, err := submitToConsume[queuetable.Delivered](c, amqptable.KindDeliver, &get, get.Queue)
		if err != nil {
			return err
		}
		for _, slot := range got.Slots {
			receipts = append(receipts, receiptOf(&got.Taken, slot))
		}

		batch, size, err := c.copyTaken(get.Queue, &got)
		if err != nil {
			return err
		}
		messages = append(messages, batch...)
		maxBytes -= size
		more = got.More || (len(got.Slots) > 0 && got.Ready > 0)
	}
	if err := c.ctx.Err(); err != nil {
		return err
	}
	return send(messages)
}

// copyTaken returns the messages of a take with their total size, which it charges to the request.
func (c *connection) copyTaken(queue string, got *queuetable.Delivered) (messages []frame.BasicGetOk, size int, err error) {
	left := got.Ready + uint64(len(got.Slots))
	err = c.listener.scanTaken(c.ctx, &got.Taken, func(slot queuetable.Delivery, entry *queuetable.Entry, stored []byte) error {
		if err := memory.Reserve(c.ctx, len(stored)); err != nil {
			return err
		}
		m, err := c.toDeliver(queue, slot, entry, bytes.Clone(stored))
		size += len(stored)
		left--
		messages = append(messages, frame.BasicGetOk{
			Redelivered: m.Redelivered, Exchange: m.Exchange, RoutingKey: m.RoutingKey, MessageCount: saturate(left), Content: m.Content,
		})
		return err
	})
	return messages, size, err
}
