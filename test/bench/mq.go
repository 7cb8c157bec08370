package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
)

// Names of the queue benchmarks, which -match is applied to.
const (
	publishOne        = "publish one"
	publishSeparately = "publish, separate producers"
	publishHundred    = "publish 100"
	takeHundred       = "take 100 and ack"
	leaderKilled      = "leader killed"
)

// batchClients is the number of concurrent clients that publish or receive batches of 100 messages.
const batchClients = 16

var messageBody = bytes.Repeat([]byte("m"), 256)

// drainable is a queue that can be filled and emptied.
type drainable interface {
	publishHundred(ctx context.Context, worker, n int) error
	// drainQueue receives and acknowledges the count messages that the queue holds.
	drainQueue(ctx context.Context, count int) error
	cpu() time.Duration
}

// queueServer is a cluster with one durable queue.
type queueServer interface {
	drainable
	publishOne(ctx context.Context, worker, n int) error
	// dialProducer returns a producer with its own connection, as a separate process would have.
	dialProducer(ctx context.Context) (producer, error)
	// killQueueLeader kills the queue's leader and returns the time until a publish succeeds again. It
	// restarts the node before it returns.
	killQueueLeader(ctx context.Context) (time.Duration, error)
	close()
}

// producer publishes one message at a time.
type producer struct {
	publish func(ctx context.Context) error
	close   func()
}

// queueProduct is NekoQ or one of its peers.
type queueProduct struct {
	name, durability string
	start            func(ctx context.Context, nodes int) (queueServer, error)
}

// queueSide is a running cluster of a queueProduct.
type queueSide struct {
	name string
	queueServer
}

// compareQueues compares NekoQ's queues with those of a peer.
func (s *settings) compareQueues(ctx context.Context, peer queueProduct) error {
	products := []queueProduct{{"nekoq", "messages, takes and acks synced on a majority before the response", s.startQueue}, peer}
	for _, nodes := range s.nodes {
		title := fmt.Sprintf("Messages of 256 B, %d node(s); nekoq: %s; %s: %s", nodes, products[0].durability, peer.name, peer.durability)
		if s.opSelected(takeHundred) || s.opSelected(publishOne) || s.opSelected(publishSeparately) || s.opSelected(publishHundred) {
			err := s.withQueues(ctx, products, nodes, func(sides []queueSide) error {
				printHeader(title)
				if err := s.compareTakes(ctx, sides); err != nil { // first, while the queues are empty
					return err
				}
				return s.comparePublishes(ctx, sides)
			})
			if err != nil {
				return err
			}
		}

		if nodes >= 3 && s.opSelected(leaderKilled) {
			fmt.Printf("\n## %s\n\n", title)
			if err := s.withQueues(ctx, products, nodes, func(sides []queueSide) error { return s.compareFailovers(ctx, sides) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// withQueues starts a new cluster of each product that -only allows, calls measure, and stops the clusters.
func (s *settings) withQueues(ctx context.Context, products []queueProduct, nodes int, measure func([]queueSide) error) error {
	var sides []queueSide
	for _, product := range products {
		if s.only != "" && s.only != product.name {
			continue
		}
		server, err := product.start(ctx, nodes)
		if err != nil {
			return fmt.Errorf("%s: %w", product.name, err)
		}
		defer server.close()
		sides = append(sides, queueSide{product.name, server})
	}
	return measure(sides)
}

func (s *settings) comparePublishes(ctx context.Context, sides []queueSide) error {
	var single, batched [2]side
	for i, q := range sides {
		single[i], batched[i] = side{q.name, q.publishOne, q.cpu}, side{q.name, q.publishHundred, q.cpu}
	}

	for _, clients := range s.clients {
		if err := s.compare(ctx, publishOne, clients, single[0], single[1]); err != nil {
			return err
		}
		if err := s.compareProducers(ctx, sides, clients); err != nil {
			return err
		}
	}
	return s.compare(ctx, publishHundred, batchClients, batched[0], batched[1])
}

// compareProducers gives each producer its own client. Concurrent publishes of one NekoQ client share
// requests, which those of separate processes cannot.
func (s *settings) compareProducers(ctx context.Context, sides []queueSide, count int) error {
	if !s.opSelected(publishSeparately) {
		return nil
	}

	var separate [2]side
	for i, q := range sides {
		producers := make([]producer, count)
		for n := range producers {
			p, err := q.dialProducer(ctx)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", publishSeparately, q.name, err)
			}
			defer p.close()
			if err := p.publish(ctx); err != nil { // connecting is not measured
				return fmt.Errorf("%s, %s: %w", publishSeparately, q.name, err)
			}
			producers[n] = p
		}
		separate[i] = side{q.name, func(ctx context.Context, worker, _ int) error { return producers[worker].publish(ctx) }, q.cpu}
	}
	return s.compare(ctx, publishSeparately, count, separate[0], separate[1])
}

// compareTakes fills each queue and measures only the time to drain it. An operation is 100 messages.
func (s *settings) compareTakes(ctx context.Context, sides []queueSide) error {
	if !s.opSelected(takeHundred) {
		return nil
	}

	var names [2]string
	var runs [2][]measurement
	for range s.rounds {
		for i, q := range sides {
			if q.name == amqpPeer.side {
				continue // RabbitMQ does not confirm acks, so it would do less work
			}
			r, err := fillAndDrain(ctx, q, s.messageCount/100, unobserved)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", takeHundred, q.name, err)
			}
			names[i], runs[i] = q.name, append(runs[i], r)
		}
	}
	printMedians(takeHundred, batchClients, names, runs)
	return nil
}

func fillAndDrain(ctx context.Context, q drainable, batches int, observe observer) (measurement, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	err := parallelForN(ctx, batchClients, 0, batches, func(ctx context.Context, i int) error {
		return q.publishHundred(ctx, i%batchClients, i)
	})
	if err != nil {
		return measurement{}, err
	}
	pause(ctx, time.Second) // let the servers finish their background writes

	stopObserving := observe()
	began, server, own := time.Now(), q.cpu(), ownCPU()
	err = q.drainQueue(ctx, 100*batches)
	r := measurement{ops: batches, took: time.Since(began), server: q.cpu() - server, client: ownCPU() - own}
	return r, errors.Join(err, stopObserving())
}

// takeUntilEmpty calls takeBatch from batchClients goroutines until they have received count messages in total.
func takeUntilEmpty(ctx context.Context, count int, takeBatch func(ctx context.Context, worker int) (int, error)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var taken atomic.Int64
	_ = parallelForN(ctx, batchClients, 0, batchClients, func(ctx context.Context, worker int) error {
		for ctx.Err() == nil {
			n, err := takeBatch(ctx, worker)
			if err != nil || taken.Add(int64(n)) >= int64(count) {
				cancel(err)
			}
		}
		return nil
	})
	if taken.Load() != int64(count) {
		return fmt.Errorf("%d of %d messages were taken: %w", taken.Load(), count, context.Cause(ctx))
	}
	return nil
}

func (s *settings) compareFailovers(ctx context.Context, sides []queueSide) error {
	for _, q := range sides {
		var times []time.Duration
		for range s.rounds {
			pause(ctx, 2*time.Second) // let the most recently started node catch up
			took, err := q.killQueueLeader(ctx)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", leaderKilled, q.name, err)
			}
			times = append(times, took)
		}
		fmt.Printf("%s: kill -9 of the leader to the next stored message: %s\n", q.name, medianAndWorst(times))
	}
	return nil
}

func medianAndWorst(times []time.Duration) string {
	slices.Sort(times)
	return fmt.Sprintf("median %v, worst of %d %v", times[len(times)/2].Round(time.Millisecond),
		len(times), times[len(times)-1].Round(time.Millisecond))
}

// nekoqQueue is NekoQ with a topic and a queue, both named orders.
type nekoqQueue struct{ *nekoqSide }

func (s *settings) startQueue(ctx context.Context, nodes int) (queueServer, error) {
	neko, err := s.startCluster(ctx, "mq", nodes)
	if err != nil {
		return nil, err
	}
	if err := neko.createTopicAndQueue(ctx, "orders", client.QueueSpec{MaxBytes: 32 << 30}); err != nil {
		neko.close()
		return nil, err
	}
	return nekoqQueue{neko}, nil
}

func (q nekoqQueue) publishOne(ctx context.Context, _, _ int) error { return q.publish(ctx, 1) }

func (q nekoqQueue) publishHundred(ctx context.Context, _, _ int) error { return q.publish(ctx, 100) }

func (q nekoqQueue) dialProducer(context.Context) (producer, error) {
	c, err := client.New(client.Config{Endpoints: process.Endpoints(q.nodes), Timeout: 20 * time.Second})
	own := nekoqQueue{&nekoqSide{c: c}}
	return producer{func(ctx context.Context) error { return own.publish(ctx, 1) }, func() { _ = c.Close() }}, err
}

func (q nekoqQueue) publish(ctx context.Context, count int) error {
	r := &api.PublishRequest{Topic: "orders", Messages: make([]api.NewMessage, count)}
	for i := range r.Messages {
		r.Messages[i] = api.NewMessage{Key: "created", Content: api.Content{Data: messageBody}}
	}
	_, err := q.c.MQ().Send(ctx, *r)
	return err
}

func (q nekoqQueue) drainQueue(ctx context.Context, count int) error {
	return takeUntilEmpty(ctx, count, func(ctx context.Context, _ int) (int, error) {
		taken, err := q.c.MQ().Take(ctx, client.TakeMessages{Queue: "orders", Max: 100, AckWait: operation.Duration(time.Minute)})
		if err != nil || len(taken) == 0 {
			return 0, err
		}
		return len(taken), q.c.MQ().Ack(ctx, "orders", taken...)
	})
}

func (q nekoqQueue) killQueueLeader(ctx context.Context) (time.Duration, error) {
	return q.timeFailover(ctx, func() error { return q.publish(ctx, 1) })
}
