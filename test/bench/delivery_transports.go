package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"

	"nekoq/client"
	"nekoq/services/testkit/process"
)

// pushPrefetch is the prefetch of consumers whose library has no useful default.
const pushPrefetch = 200

// A transport is a client library that reaches one queue. Each producer and consumer has its own connection.
type transport interface {
	dialSender(ctx context.Context, node int) (sender, error)
	// consume calls handle for each message, and then acknowledges it.
	consume(ctx context.Context, node, prefetch int, handle func(body []byte)) (stop func() error, err error)
	// purge empties the queue, and returns the number of messages that it held.
	purge(ctx context.Context) (int, error)
	close()
}

type transportOpener func(context.Context, *deployment) (transport, error)

type natsTransport struct{ *workQueue }

func openNATSTransport(ctx context.Context, d *deployment) (transport, error) {
	q, err := d.openWorkQueue(ctx, 1)
	return natsTransport{q}, err
}

func (t natsTransport) dialSender(ctx context.Context, node int) (sender, error) {
	if err := t.connect(ctx, t.addrs[node]); err != nil {
		return nil, err
	}
	return natsSender(t.publishers[len(t.publishers)-1]), nil
}

func (t natsTransport) consume(ctx context.Context, node, prefetch int, handle func([]byte)) (func() error, error) {
	if err := t.connect(ctx, t.addrs[node]); err != nil {
		return nil, err
	}
	conn, consumer := t.publishers[len(t.publishers)-1].Conn(), t.consumers[len(t.consumers)-1]

	var options []jetstream.PullConsumeOpt
	if prefetch != ordinaryPrefetch {
		options = append(options, jetstream.PullMaxMessages(prefetch))
	}
	subscription, err := consumer.Consume(func(m jetstream.Msg) {
		handle(m.Data())
		_ = m.Ack() // stop reports a missing ack
	}, options...)
	if err != nil {
		return nil, err
	}

	return func() error {
		defer conn.Close()
		defer subscription.Stop()
		return process.Until(ctx, deliveryTimeout, func(ctx context.Context) error {
			info, err := consumer.Info(ctx)
			if err == nil && info.NumAckPending > 0 {
				err = fmt.Errorf("%d messages are not acknowledged", info.NumAckPending)
			}
			return err
		})
	}, nil
}

func (t natsTransport) purge(ctx context.Context) (int, error) {
	js, err := jetstream.NewWithAPIPrefix(t.publishers[0].Conn(), t.apiPrefix())
	if err != nil {
		return 0, err
	}
	stream, err := js.Stream(ctx, workStream)
	if err != nil {
		return 0, err
	}
	return int(stream.CachedInfo().State.Msgs), stream.Purge(ctx)
}

type amqpTransport struct{ *amqpQueue }

func openAMQPTransport(ctx context.Context, d *deployment) (transport, error) {
	q, err := d.openAMQPQueue(ctx)
	return amqpTransport{q}, err
}

func (t amqpTransport) dialSender(_ context.Context, node int) (sender, error) {
	channel, err := t.openChannel(node)
	return amqpSender(channel), err
}

func (t amqpTransport) consume(_ context.Context, node, prefetch int, handle func([]byte)) (func() error, error) {
	channel, err := t.openChannel(node)
	if err != nil {
		return nil, err
	}
	conn := t.conns[len(t.conns)-1]
	if err := channel.Qos(cmp.Or(prefetch, pushPrefetch), 0, false /* global */); err != nil {
		return nil, err
	}
	const consumer = "bench"
	deliveries, err := channel.Consume("orders", consumer, false, false, false, false, nil)
	if err != nil {
		return nil, err
	}

	done := make(chan error, 1)
	go func() { done <- handleAndAck(deliveries, handle) }()
	return func() error {
		if err := channel.Cancel(consumer, false /* noWait */); err != nil {
			return err
		}
		return errors.Join(<-done, channel.Close(), conn.Close())
	}, nil
}

func handleAndAck(deliveries <-chan amqp.Delivery, handle func([]byte)) error {
	for delivery := range deliveries {
		handle(delivery.Body)
		if err := delivery.Ack(false /* multiple */); err != nil {
			return err
		}
	}
	return nil
}

func (t amqpTransport) purge(context.Context) (int, error) {
	return t.channels[0].QueuePurge("orders", false /* noWait */)
}

// nativeTransport is NekoQ's Go client. It ignores the node that it is given, and finds the leader.
type nativeTransport struct {
	neko      *nekoqSide
	producers []*client.Client
}

func openNativeTransport(ctx context.Context, d *deployment) (transport, error) {
	return &nativeTransport{neko: d.nekoq}, d.nekoq.createTopicAndQueue(ctx, "orders", client.QueueSpec{})
}

func (t *nativeTransport) dialSender(context.Context, int) (sender, error) {
	c, err := t.neko.dial("")
	if err != nil {
		return nil, err
	}
	t.producers = append(t.producers, c)

	return func(ctx context.Context, body []byte) (func() error, error) {
		done := make(chan error, 1)
		go func() {
			_, err := c.MQ().Publish(ctx, "orders", client.NewMessageOf("created", body))
			done <- err
		}()
		return func() error { return <-done }, nil
	}, nil
}

func (t *nativeTransport) consume(ctx context.Context, _, prefetch int, handle func([]byte)) (func() error, error) {
	c, err := t.neko.dial("")
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		done <- c.MQ().Subscribe(ctx, client.Subscription{
			Queue: "orders", Prefetch: cmp.Or(prefetch, pushPrefetch),
			Handle: func(_ context.Context, m *client.Message) error {
				handle(m.Data)
				return nil
			},
		})
	}()
	return func() error {
		cancel()
		return errors.Join(<-done, c.Close())
	}, nil
}

func (t *nativeTransport) purge(ctx context.Context) (int, error) {
	purged, err := t.neko.c.MQ().Purge(ctx, "orders", "")
	return int(purged), err
}

func (t *nativeTransport) close() {
	for _, c := range t.producers {
		_ = c.Close()
	}
}
