package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"nekoq/services/testkit/process"
)

// compareWithRabbitMQ compares queues with RabbitMQ's quorum queues.
func (s *settings) compareWithRabbitMQ(ctx context.Context) error {
	return s.compareQueues(ctx, queueProduct{
		"rabbitmq", "a quorum queue, messages synced on a majority before the publisher confirm, acks are not confirmed", s.startRabbitMQ,
	})
}

// amqpQueue is a set of amqp091-go clients of the quorum queue "orders", at RabbitMQ or NekoQ.
type amqpQueue struct {
	addrs []string // producers and consumers use the first
	login login
	vhost string
	procs []*process.Process
	stop  func() // ends the cluster, if the queue owns it

	conns    []*amqp.Connection
	channels []*amqp.Channel
}

// rabbitQueue is a RabbitMQ cluster. The node at which a queue is declared leads it.
type rabbitQueue struct {
	*amqpQueue
	cluster *process.RabbitMQ
}

func (s *settings) startRabbitMQ(ctx context.Context, nodes int) (queueServer, error) {
	d := newDeployment(amqpPeer.side, nodes, plainShape)
	cluster, err := s.deployRabbitMQ(ctx, d)
	if err != nil {
		d.stop()
		return nil, err
	}
	q, err := d.intoAMQPQueue(ctx)
	return rabbitQueue{q, cluster}, err
}

// intoAMQPQueue is like openAMQPQueue, but the cluster ends with the queue.
func (d *deployment) intoAMQPQueue(ctx context.Context) (*amqpQueue, error) {
	q, err := d.openAMQPQueue(ctx)
	if err != nil {
		d.stop()
		return nil, err
	}
	q.stop = d.stop
	return q, nil
}

func (d *deployment) openAMQPQueue(ctx context.Context) (*amqpQueue, error) {
	q := &amqpQueue{addrs: d.addrs, login: d.login, vhost: d.vhost, procs: d.procs, stop: func() {}}
	if err := q.connect(ctx); err != nil {
		q.close()
		return nil, err
	}
	return q, nil
}

// connect opens the channels and declares the queue.
func (q *amqpQueue) connect(ctx context.Context) error {
	for range batchClients {
		channel, err := q.awaitChannel(ctx, 0)
		if err != nil {
			return err
		}
		q.channels = append(q.channels, channel)
	}
	if err := q.declareQueue(q.channels[0], "orders"); err != nil {
		return err
	}

	// Check that every node knows the queue, because a node that fails to join silently runs alone.
	for i := range q.addrs {
		channel, err := q.awaitChannel(ctx, i)
		if err != nil {
			return err
		}
		if _, err := channel.QueueDeclarePassive("orders", true, false, false, false, nil); err != nil {
			return fmt.Errorf("node %d has not joined: %w", i+1, err)
		}
	}
	return nil
}

// awaitChannel is openChannel for a node that may still be starting.
func (q *amqpQueue) awaitChannel(ctx context.Context, node int) (channel *amqp.Channel, err error) {
	err = process.Until(ctx, time.Minute, func(context.Context) (err error) {
		channel, err = q.openChannel(node)
		return err
	})
	return channel, err
}

// openChannel opens a new connection and returns a channel with publisher confirms.
func (q *amqpQueue) openChannel(node int) (*amqp.Channel, error) {
	url := "amqp://" + q.addrs[node]
	if q.login.tls != nil {
		url = fmt.Sprintf("amqps://%s:%s@%s", q.login.user, q.login.password, q.addrs[node])
	}
	conn, err := amqp.DialTLS(url+"/"+q.vhost, q.login.tls.Clone())
	if err != nil {
		return nil, err
	}
	q.conns = append(q.conns, conn)

	channel, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	return channel, channel.Confirm(false)
}

func (q *amqpQueue) declareQueue(channel *amqp.Channel, name string) error {
	_, err := channel.QueueDeclare(name, true, false, false, false, amqp.Table{
		"x-queue-type":                "quorum",
		"x-quorum-initial-group-size": len(q.procs),
	})
	return err
}

func (q *amqpQueue) publishOne(ctx context.Context, worker, _ int) error {
	return publishConfirmed(ctx, q.channels[worker%batchClients], "orders", 1)
}

func (q *amqpQueue) dialProducer(context.Context) (producer, error) {
	channel, err := q.openChannel(0)
	conn := q.conns[len(q.conns)-1]
	publish := func(ctx context.Context) error { return publishConfirmed(ctx, channel, "orders", 1) }
	return producer{publish, func() { _ = conn.Close() }}, err
}

func (q *amqpQueue) publishHundred(ctx context.Context, worker, _ int) error {
	return publishConfirmed(ctx, q.channels[worker%batchClients], "orders", 100)
}

// publishConfirmed sends count messages and then waits for their confirms.
func publishConfirmed(ctx context.Context, channel *amqp.Channel, queue string, count int) (err error) {
	confirms := make([]*amqp.DeferredConfirmation, count)
	for i := range confirms {
		confirms[i], err = channel.PublishWithDeferredConfirm("", queue, false,
			false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: messageBody})
		if err != nil {
			return err
		}
	}

	for _, confirm := range confirms {
		if err := awaitConfirm(ctx, confirm); err != nil {
			return err
		}
	}
	return nil
}

func awaitConfirm(ctx context.Context, confirm *amqp.DeferredConfirmation) error {
	if stored, err := confirm.WaitContext(ctx); !stored {
		return errors.Join(errors.New("a message was not confirmed"), err)
	}
	return nil
}

// drainQueue uses push consumers, which are RabbitMQ's fast path, with a prefetch of 200.
func (q *amqpQueue) drainQueue(ctx context.Context, count int) (err error) {
	const consumer = "bench"
	var deliveries [batchClients]<-chan amqp.Delivery
	for i, channel := range q.channels {
		if err := channel.Qos(200, 0, false /* global */); err != nil {
			return err
		}
		if deliveries[i], err = channel.Consume("orders", consumer, false, false, false, false, nil); err != nil {
			return err
		}
	}

	err = takeUntilEmpty(ctx, count, func(ctx context.Context, worker int) (int, error) {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case delivery, open := <-deliveries[worker]:
			if !open {
				return 0, amqp.ErrClosed
			}
			return 1, delivery.Ack(false /* multiple */)
		}
	})
	if err != nil {
		return err
	}

	return parallelFor(ctx, 0, batchClients, func(_ context.Context, worker int) error {
		return q.channels[worker].Cancel(consumer, false /* noWait */)
	})
}

// killQueueLeader declares a new queue on the first node and kills that node, because AMQP does not
// report the leader of an existing queue.
func (q rabbitQueue) killQueueLeader(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	leader, err := q.awaitChannel(ctx, 0)
	if err != nil {
		return 0, err
	}
	survivor, err := q.openChannel(1)
	if err != nil {
		return 0, err
	}

	queue := "failover-" + rand.Text()
	if err := q.declareQueue(leader, queue); err != nil {
		return 0, err
	}
	pause(ctx, time.Second) // a node that does not know the queue yet confirms a message and drops it
	if err := publishConfirmed(ctx, survivor, queue, 1); err != nil {
		return 0, err
	}

	q.procs[0].Kill()
	began := time.Now()
	err = process.Until(ctx, time.Minute, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		return publishConfirmed(ctx, survivor, queue, 1)
	})
	took := time.Since(began)
	if err != nil {
		return 0, err
	}
	return took, q.cluster.StartNode(ctx, 0)
}

func (q *amqpQueue) cpu() time.Duration { return totalCPU(q.procs) }

func (q *amqpQueue) close() {
	q.stop()
	deadline := time.Now().Add(5 * time.Second)
	for _, conn := range q.conns {
		_ = conn.CloseDeadline(deadline)
	}
}
