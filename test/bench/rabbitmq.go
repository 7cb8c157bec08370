package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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

// rabbitQueue is a cluster with a quorum queue. The node at which a queue is declared leads it, so
// the clients of the first node talk to the leader.
type rabbitQueue struct {
	script, dir, cookie string

	epmd     *process.Process // Erlang's name server, private to this cluster
	epmdPort string

	addrs, erlangAddrs []string
	procs              []*process.Process
	conns              []*amqp.Connection
	channels           []*amqp.Channel
}

func (s *settings) startRabbitMQ(ctx context.Context, nodes int) (queueServer, error) {
	if _, err := exec.LookPath(s.rabbitmq); err != nil {
		return nil, fmt.Errorf("%w: run .ci/deps bench, or give -rabbitmq", err)
	}

	addrs, err := process.FreePorts(2*nodes + 1)
	if err != nil {
		return nil, err
	}
	q := &rabbitQueue{
		script: s.rabbitmq, cookie: rand.Text(), procs: make([]*process.Process, nodes),
		addrs: addrs[:nodes], erlangAddrs: addrs[nodes : 2*nodes], epmdPort: portOf(addrs[2*nodes]),
	}
	if q.dir, err = os.MkdirTemp(s.dir, "rabbitmq-"); err != nil {
		return nil, err
	}

	if err := q.startCluster(ctx); err != nil {
		q.close()
		return nil, err
	}
	s.recordPeer(fmt.Sprintf("RabbitMQ %s", q.conns[0].Properties["version"]))
	return q, nil
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

func (q *rabbitQueue) startCluster(ctx context.Context) (err error) {
	if err := os.WriteFile(filepath.Join(q.dir, ".erlang.cookie"), []byte(q.cookie), 0o400); err != nil {
		return err
	}
	if q.epmd, err = process.Start(q.dir, "epmd", nil, "epmd", "-address", "127.0.0.1", "-port", q.epmdPort); err != nil {
		return err
	}
	for i := range q.procs {
		if err := q.startNode(ctx, i); err != nil {
			return err
		}
	}

	for range batchClients {
		channel, err := q.openChannel(0)
		if err != nil {
			return err
		}
		q.channels = append(q.channels, channel)
	}
	if err := q.declareQueue(q.channels[0], "orders"); err != nil {
		return err
	}

	// Check that every node knows the queue, because a node that fails to join silently runs alone.
	for i := range q.procs {
		channel, err := q.openChannel(i)
		if err != nil {
			return err
		}
		if _, err := channel.QueueDeclarePassive("orders", true, false, false, false, nil); err != nil {
			return fmt.Errorf("node %d has not joined: %w", i+1, err)
		}
	}
	return nil
}

// startNode starts node i and waits until it accepts connections. Later nodes join the first.
func (q *rabbitQueue) startNode(ctx context.Context, i int) (err error) {
	name := fmt.Sprintf("rabbit%d", i+1)
	base := filepath.Join(q.dir, name)
	config := []string{"listeners.tcp.1 = " + q.addrs[i], "queue_leader_locator = client-local"}
	if i > 0 {
		config = append(config, "cluster_formation.peer_discovery_backend = classic_config",
			"cluster_formation.classic_config.nodes.1 = rabbit1@localhost", "cluster_formation.classic_config.nodes.2 = "+name+"@localhost")
	}
	if err := os.WriteFile(base+".conf", []byte(strings.Join(config, "\n")+"\n"), 0o644); err != nil {
		return err
	}

	q.procs[i], err = process.Start(q.dir, name, []string{
		"HOME=" + q.dir, "ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT=" + q.epmdPort, "ERL_CRASH_DUMP_SECONDS=0",
		"RABBITMQ_NODENAME=" + name + "@localhost", "RABBITMQ_DIST_PORT=" + portOf(q.erlangAddrs[i]),
		"RABBITMQ_CONFIG_FILE=" + base + ".conf", "RABBITMQ_CONF_ENV_FILE=" + base + ".env", "RABBITMQ_ENABLED_PLUGINS_FILE=" + base + ".plugins",
		"RABBITMQ_MNESIA_BASE=" + base, "RABBITMQ_LOG_BASE=" + base, "RABBITMQ_LOGS=-",
		// This makes the script exec the server instead of forking it, so that the server can be measured and killed.
		"RABBITMQ_ALLOW_INPUT=1",
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-noinput -kernel inet_dist_use_interface {127,0,0,1}",
	}, q.script)
	if err != nil {
		return err
	}

	err = process.Until(ctx, 2*time.Minute, func(context.Context) error {
		_, err := q.openChannel(i)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, q.procs[i].Logs())
	}
	return nil
}

// openChannel opens a new connection and returns a channel with publisher confirms.
func (q *rabbitQueue) openChannel(node int) (*amqp.Channel, error) {
	conn, err := amqp.Dial("amqp://" + q.addrs[node])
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

func (q *rabbitQueue) declareQueue(channel *amqp.Channel, name string) error {
	_, err := channel.QueueDeclare(name, true, false, false, false, amqp.Table{
		"x-queue-type":                "quorum",
		"x-quorum-initial-group-size": len(q.procs),
	})
	return err
}

func (q *rabbitQueue) publishOne(ctx context.Context, worker, _ int) error {
	return publishConfirmed(ctx, q.channels[worker%batchClients], "orders", 1)
}

func (q *rabbitQueue) dialProducer(context.Context) (producer, error) {
	channel, err := q.openChannel(0)
	conn := q.conns[len(q.conns)-1]
	publish := func(ctx context.Context) error { return publishConfirmed(ctx, channel, "orders", 1) }
	return producer{publish, func() { _ = conn.Close() }}, err
}

func (q *rabbitQueue) publishHundred(ctx context.Context, worker, _ int) error {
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
		if stored, err := confirm.WaitContext(ctx); !stored {
			return errors.Join(errors.New("a message was not confirmed"), err)
		}
	}
	return nil
}

// drainQueue uses push consumers, which are RabbitMQ's fast path, and acknowledges 100 messages with one
// frame. The prefetch keeps the next 100 in flight.
func (q *rabbitQueue) drainQueue(ctx context.Context, count int) (err error) {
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

	var last [batchClients]uint64
	var unacked [batchClients]int
	err = takeUntilEmpty(ctx, count, func(ctx context.Context, worker int) (int, error) {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case delivery, open := <-deliveries[worker]:
			if !open {
				return 0, amqp.ErrClosed
			}
			last[worker], unacked[worker] = delivery.DeliveryTag, (unacked[worker]+1)%100
			if unacked[worker] > 0 {
				return 1, nil
			}
			return 1, delivery.Ack(true /* multiple */)
		}
	})
	if err != nil {
		return err
	}

	return parallelFor(ctx, 0, batchClients, func(_ context.Context, worker int) (err error) {
		if unacked[worker] > 0 {
			err = q.channels[worker].Ack(last[worker], true /* multiple */)
		}
		return errors.Join(err, q.channels[worker].Cancel(consumer, false /* noWait */))
	})
}

// killQueueLeader declares a new queue on the first node and kills that node, because AMQP does not
// report the leader of an existing queue.
func (q *rabbitQueue) killQueueLeader(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	leader, err := q.openChannel(0)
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
	return took, q.startNode(ctx, 0)
}

func (q *rabbitQueue) cpu() time.Duration { return totalCPU(q.procs) }

func (q *rabbitQueue) close() {
	killAll(append(q.procs, q.epmd))
	for _, conn := range q.conns {
		_ = conn.Close()
	}
	_ = os.RemoveAll(q.dir)
}
