package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/services/testkit/process"
)

var jetStreamPeer = clientPeer{
	"jetstream", "JetStream",
	"the same nats.go code on both sides, and a work queue with a replica on each node. Each client has its own connection, and they are spread over the nodes; " +
		"a single producer uses the nodes in turn. Both sync a message on a majority before the PubAck (JetStream with sync_interval: always). " +
		"Consumers ack each message without waiting, and a run ends when the server reports all acks as replicated. " +
		"By then NekoQ has also removed the messages; JetStream removes some of them later, which is not counted.",
}

const (
	workStream   = "ORDERS"
	workConsumer = "work"
)

// workQueue is a stream with one durable consumer, served by NekoQ or by JetStream.
type workQueue struct {
	*deployment

	// Both slices have one element per connection.
	publishers []jetstream.JetStream
	consumers  []jetstream.Consumer

	acked uint64 // over all rounds
}

// openWorkQueue connects clients, which are spread over the nodes. Those of the two sides differ only in the
// addresses and the JetStream domain.
func (d *deployment) openWorkQueue(ctx context.Context, connections int) (*workQueue, error) {
	q := workQueue{deployment: d}
	for i := range connections {
		if err := q.connect(ctx, d.addrs[i%len(d.addrs)]); err != nil {
			q.close()
			return nil, err
		}
	}
	return &q, nil
}

func (q *workQueue) apiPrefix() string {
	if q.side == "nekoq" {
		return "$JS.mq.API."
	}
	return jetstream.DefaultAPIPrefix
}

// connect adds a connection. The first one creates the stream and the consumer.
func (q *workQueue) connect(ctx context.Context, url string) error {
	var options []nats.Option
	if q.login.tls != nil {
		options = []nats.Option{nats.Secure(q.login.tls), nats.UserInfo(q.login.user, q.login.password)}
	}
	conn, err := dialNATS(ctx, url, options...)
	if err != nil {
		return err
	}
	publisher, err := jetstream.New(conn)
	if err != nil {
		conn.Close()
		return err
	}
	q.publishers = append(q.publishers, publisher)

	js, err := jetstream.NewWithAPIPrefix(conn, q.apiPrefix())
	if err != nil {
		return err
	}
	return process.Until(ctx, time.Minute, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		if len(q.consumers) == 0 {
			if err := createWorkQueue(ctx, js, q.nodes); err != nil {
				return err
			}
		}

		consumer, err := js.Consumer(ctx, workStream, workConsumer)
		if err == nil {
			q.consumers = append(q.consumers, consumer)
		}
		return err
	})
}

func createWorkQueue(ctx context.Context, js jetstream.JetStream, replicas int) error {
	stream, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name: workStream, Subjects: []string{"orders.>"}, Replicas: replicas, Retention: jetstream.WorkQueuePolicy,
	})
	if err != nil {
		return err
	}
	_, err = stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: workConsumer, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: -1, AckWait: 10 * time.Minute,
	})
	return err
}

// leadAtFirst moves the leaders of the work queue's stream and consumer.
func (c *natsCluster) leadAtFirst(ctx context.Context) error {
	js, err := c.dialJetStream(ctx, c.names[0])
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	stream, err := js.Stream(ctx, workStream)
	if err != nil {
		return err
	}
	consumer, err := stream.Consumer(ctx, workConsumer)
	if err != nil {
		return err
	}

	for subject, group := range map[string]*jetstream.ClusterInfo{
		"$JS.API.STREAM.LEADER.STEPDOWN." + workStream:                        stream.CachedInfo().Cluster,
		"$JS.API.CONSUMER.LEADER.STEPDOWN." + workStream + "." + workConsumer: consumer.CachedInfo().Cluster,
	} {
		if leaderName(group) != c.names[0] {
			_, err := js.Conn().RequestWithContext(ctx, subject, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, c.names[0]))
			return errors.Join(errOtherLeader, err)
		}
	}
	return nil
}

func (q *workQueue) close() {
	for _, js := range q.publishers {
		js.Conn().Close()
	}
}

// natsPublishWorkload sets up producers that each wait for a message's PubAck before they send the next.
func (s *settings) natsPublishWorkload(ctx context.Context, row clientRow, d *deployment) (*workload, error) {
	q, err := d.openWorkQueue(ctx, max(row.clients, len(d.addrs)))
	if err != nil {
		return nil, err
	}

	publish := func(ctx context.Context, worker, n int) error {
		if row.clients == 1 {
			worker = n % len(d.addrs) // rotate, so that the result does not depend on which node leads
		}
		_, err := q.publishers[worker].Publish(ctx, jetStreamSubject, messageBody)
		return err
	}
	return &workload{close: q.close, measure: func(ctx context.Context, observe observer) (measurement, error) {
		return runObservedLoad(ctx, row.clients, s.duration, publish, q.cpu, observe)
	}}, nil
}

// natsConsumeWorkload sets up a workload that drains a backlog with Consume. An operation is one message.
func (s *settings) natsConsumeWorkload(ctx context.Context, row clientRow, d *deployment) (*workload, error) {
	q, err := d.openWorkQueue(ctx, row.clients)
	if err != nil {
		return nil, err
	}

	return &workload{close: q.close, measure: func(ctx context.Context, observe observer) (measurement, error) {
		r, err := fillAndDrain(ctx, q, s.backlogSize/100, observe)
		r.ops *= 100
		return r, err
	}}, nil
}

func (q *workQueue) publishHundred(ctx context.Context, worker, _ int) error {
	return publishHundredAsync(ctx, q.publishers[worker])
}

func (q *workQueue) drainQueue(ctx context.Context, count int) error {
	consuming, finish := context.WithCancelCause(ctx)
	defer finish(nil)

	var acked atomic.Int64
	handle := func(m jetstream.Msg) {
		if err := m.Ack(); err != nil || acked.Add(1) == int64(count) {
			finish(err)
		}
	}
	for _, consumer := range q.consumers {
		subscription, err := consumer.Consume(handle)
		if err != nil {
			return err
		}
		defer subscription.Stop()
	}

	<-consuming.Done()
	if acked.Load() < int64(count) {
		return fmt.Errorf("%d of %d messages were consumed: %w", acked.Load(), count, context.Cause(consuming))
	}
	q.acked += uint64(count)
	return q.awaitAcks(ctx)
}

// awaitAcks returns when the ack floor covers all messages. JetStream reports the floor from its
// replicated state, whereas NumAckPending drops as soon as an ack reaches the leader's memory.
func (q *workQueue) awaitAcks(ctx context.Context) error {
	return process.Until(ctx, time.Minute, func(ctx context.Context) error {
		info, err := q.consumers[0].Info(ctx)
		if err == nil && (info.AckFloor.Consumer < q.acked || info.NumAckPending > 0) {
			err = fmt.Errorf("the ack floor is %d of %d, and %d acks are pending", info.AckFloor.Consumer, q.acked, info.NumAckPending)
		}
		return err
	})
}
