package main

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"

	"nekoq/client"
	"nekoq/mq/api"
)

// maxFloodBytes ends a flood well before a queue with default settings is full.
const maxFloodBytes = 512 << 20

// flood is a group of producers that fill a queue as fast as they can. Each has its own connection.
type flood struct {
	name      string
	listener  clientPeer
	dial      func(context.Context, *deployment, flood) (senders []sender, disconnect func(), err error)
	producers int
	window    int // unconfirmed requests of a producer
	batch     int // messages in a request
	size      int
}

// A sender sends one request, and returns a function that waits for its confirmation.
type sender func(ctx context.Context, body []byte) (confirmed func() error, err error)

func floods() []flood {
	const small, large = 256, 256 << 10
	return []flood{
		{"nats.go, 256 synchronous producers", jetStreamPeer, dialNATSSenders, 256, 1, 1, small},
		{"nats.go, 8 producers with 2000 in flight", jetStreamPeer, dialNATSSenders, 8, 2000, 1, small},
		{"nats.go, 16 producers of 256 KiB", jetStreamPeer, dialNATSSenders, 16, 1, 1, large},
		{"amqp, 256 synchronous producers", amqpPeer, dialAMQPSenders, 256, 1, 1, small},
		{"amqp, 8 producers with 2000 in flight", amqpPeer, dialAMQPSenders, 8, 2000, 1, small},
		{"amqp, 16 producers of 256 KiB", amqpPeer, dialAMQPSenders, 16, 1, 1, large},
		{"native, 256 synchronous producers", noPeer, dialNativeSenders, 256, 1, 1, small},
		{"native, 16 producers of batches of 1000", noPeer, dialNativeSenders, 16, 1, 1000, small},
		{"native, 16 producers of 256 KiB", noPeer, dialNativeSenders, 16, 1, 1, large},
	}
}

// floodCount counts messages. A server may reject some to protect itself, so a failure does not end a flood.
type floodCount struct{ stored, failed atomic.Int64 }

// run sends until ctx ends. It calls full once maxFloodBytes are stored.
func (f flood) run(ctx context.Context, senders []sender, count *floodCount, full func()) {
	body := make([]byte, f.size)
	_, _ = rand.Read(body) // JetStream compresses what it replicates

	var producers sync.WaitGroup
	for _, send := range senders {
		producers.Go(func() {
			var pending []func() error
			for ctx.Err() == nil {
				confirmed, err := send(ctx, body)
				if err == nil {
					if pending = append(pending, confirmed); len(pending) < f.window {
						continue
					}
					err, pending = pending[0](), pending[1:]
				}

				if ctx.Err() != nil {
					return
				}
				if err != nil {
					count.failed.Add(int64(f.batch))
				} else if count.stored.Add(int64(f.batch))*int64(f.size) >= maxFloodBytes {
					full()
				}
			}
		})
	}
	producers.Wait()
}

func dialNATSSenders(ctx context.Context, d *deployment, f flood) (senders []sender, disconnect func(), err error) {
	q, err := d.openWorkQueue(ctx, f.producers)
	if err != nil {
		return nil, nil, err
	}

	for _, js := range q.publishers {
		js.Conn().SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}) // the default prints that the servers were killed
		senders = append(senders, natsSender(js))
	}
	return senders, q.close, nil
}

func natsSender(js jetstream.JetStream) sender {
	return func(ctx context.Context, body []byte) (func() error, error) {
		ack, err := js.PublishAsync(jetStreamSubject, body)
		return func() error { return awaitPubAck(ctx, ack) }, err
	}
}

func dialAMQPSenders(ctx context.Context, d *deployment, f flood) (senders []sender, disconnect func(), err error) {
	q, err := d.openAMQPQueue(ctx)
	if err != nil {
		return nil, nil, err
	}

	for i := range f.producers {
		channel, err := q.openChannel(i % len(q.addrs))
		if err != nil {
			q.close()
			return nil, nil, err
		}
		senders = append(senders, amqpSender(channel))
	}
	return senders, q.close, nil
}

func amqpSender(channel *amqp.Channel) sender {
	return func(ctx context.Context, body []byte) (func() error, error) {
		confirm, err := channel.PublishWithDeferredConfirm("", "orders", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
		return func() error { return awaitConfirm(ctx, confirm) }, err
	}
}

func dialNativeSenders(ctx context.Context, d *deployment, f flood) (senders []sender, disconnect func(), err error) {
	if err := d.nekoq.createTopicAndQueue(ctx, "orders", client.QueueSpec{}); err != nil {
		return nil, nil, err
	}

	connected, disconnect := context.WithCancel(ctx)
	for range f.producers {
		c, err := d.nekoq.dial("")
		if err == nil {
			context.AfterFunc(connected, func() { _ = c.Close() })
			err = c.Ping(ctx)
		}
		if err != nil {
			disconnect()
			return nil, nil, err
		}

		senders = append(senders, func(ctx context.Context, body []byte) (func() error, error) {
			messages := slices.Repeat([]api.NewMessage{{Key: "created", Content: api.Content{Data: body}}}, f.batch)
			_, err := c.MQ().Send(ctx, api.PublishRequest{Topic: "orders", Messages: messages})
			return func() error { return nil }, err
		})
	}
	return senders, disconnect, nil
}
