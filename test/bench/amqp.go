package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

var amqpPeer = clientPeer{
	"rabbitmq", "RabbitMQ",
	"in the amqp rows, both sides serve amqp091-go from one quorum queue, and each client has its own connection to the leader. " +
		"A producer waits for each confirm, which follows a sync on a majority. A consumer has a prefetch of 200 and acknowledges each message.",
}

// startAMQP starts a cluster of the named side.
func (s *settings) startAMQP(ctx context.Context, side string, nodes int) (*amqpQueue, error) {
	d := newDeployment(side, nodes, plainShape)
	if err := s.deploy(ctx, d, amqpPeer); err != nil {
		d.stop()
		return nil, err
	}
	return d.intoAMQPQueue(ctx)
}

func (s *settings) amqpPublishWorkload(ctx context.Context, row clientRow, d *deployment) (*workload, error) {
	q, err := d.openAMQPQueue(ctx)
	if err != nil {
		return nil, err
	}
	producers := make([]producer, row.clients)
	for i := range producers {
		if producers[i], err = q.dialProducer(ctx); err != nil {
			q.close()
			return nil, err
		}
	}

	publish := func(ctx context.Context, worker, _ int) error { return producers[worker].publish(ctx) }
	return &workload{close: q.close, measure: func(ctx context.Context, observe observer) (measurement, error) {
		m, err := runObservedLoad(ctx, row.clients, s.duration, publish, q.cpu, observe)
		if err != nil {
			return m, err
		}

		// Every round starts with an empty queue, and without the background writes of the other side.
		_, err = q.channels[0].QueuePurge("orders", false /* noWait */)
		pause(ctx, s.duration/2)
		return m, err
	}}, nil
}

func (s *settings) amqpConsumeWorkload(ctx context.Context, row clientRow, d *deployment) (*workload, error) {
	q, err := d.openAMQPQueue(ctx)
	if err != nil {
		return nil, err
	}

	return &workload{close: q.close, measure: func(ctx context.Context, observe observer) (measurement, error) {
		m, err := fillAndDrain(ctx, q, s.backlogSize/100, observe)
		m.ops = s.backlogSize
		return m, err
	}}, nil
}

// measureAMQPMemory compares the memory of three nodes with idle connections and a backlog.
func (s *settings) measureAMQPMemory(ctx context.Context) error {
	fmt.Printf("\n## AMQP memory, summed over 3 nodes: %d idle connections with a channel each, then %d messages of 256 B in a quorum queue\n\n",
		s.idleConnections, s.idleBacklog)
	fmt.Println("| side | state | resident MiB | not backed by files, MiB |\n|---|---|---|---|")

	var totals []memoryUse
	for _, side := range []string{"nekoq", "rabbitmq"} {
		if !s.sideSelected(side) {
			continue
		}
		total, err := s.loadIdleCluster(ctx, side)
		if err != nil {
			return fmt.Errorf("%s: %w", side, err)
		}
		totals = append(totals, total)
	}

	if len(totals) == 2 {
		fmt.Printf("| ratio | with both | %.2f | %.2f |\n", totals[0].resident/totals[1].resident, totals[0].anonymous/totals[1].anonymous)
	}
	return nil
}

// memoryUse is the memory of a cluster in MiB.
type memoryUse struct{ resident, anonymous float64 }

// loadIdleCluster prints a side's memory after each step, and returns the last.
func (s *settings) loadIdleCluster(ctx context.Context, side string) (use memoryUse, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	q, err := s.startAMQP(ctx, side, 3)
	if err != nil {
		return use, err
	}
	defer q.close()

	report := func(state string, rest time.Duration) {
		pause(ctx, rest) // both runtimes return unused memory only after a while
		use = memoryUse{}
		for _, p := range q.procs {
			resident, anonymous := p.Memory()
			use.resident += float64(resident) / (1 << 20)
			use.anonymous += float64(anonymous) / (1 << 20)
		}
		fmt.Printf("| %s | %s | %.0f | %.0f |\n", side, state, use.resident, use.anonymous)
	}
	report("started", s.duration)

	for i := range s.idleConnections {
		if _, err := q.openChannel(i % len(q.addrs)); err != nil {
			return use, fmt.Errorf("connection %d: %w", i+1, err)
		}
	}
	report("with the connections", 5*s.duration)

	err = parallelForN(ctx, batchClients, 0, s.idleBacklog/100, func(ctx context.Context, i int) error { return q.publishHundred(ctx, i, i) })
	if err != nil {
		return use, err
	}
	report("with both", 15*s.duration)

	if slices.ContainsFunc(q.conns, (*amqp.Connection).IsClosed) {
		return use, fmt.Errorf("an idle connection was lost: %w", amqp.ErrClosed)
	}
	return use, nil
}

// measureTemporaryQueues compares two NekoQ clusters, of which the first has ten times as many queues.
func (s *settings) measureTemporaryQueues(ctx context.Context) error {
	var names [2]string
	var clusters [2]*amqpQueue
	for i, queues := range []int{s.queueCount, s.queueCount / 10} {
		q, err := s.startAMQP(ctx, "nekoq", 3)
		if err != nil {
			return err
		}
		defer q.close()
		if err := parallelForN(ctx, batchClients, 0, queues, q.addBoundQueue); err != nil {
			return err
		}
		names[i], clusters[i] = strconv.Itoa(queues), q
	}

	printHeader("Temporary AMQP queues, 3 nodes; a side is the number of other queues")
	for _, work := range []struct {
		name string
		used bool
	}{{"declare, delete", false}, {"declare, bind, send, delete", true}} {
		if !s.opSelected(work.name) {
			continue
		}
		var runs [2][]measurement
		for range s.rounds {
			for i, q := range clusters {
				m, err := runLoad(ctx, batchClients, s.duration, q.temporaryQueue(work.used), q.cpu)
				if err != nil {
					return fmt.Errorf("%s, among %s queues: %w", work.name, names[i], err)
				}
				runs[i] = append(runs[i], m)
			}
		}
		printMedians(work.name, batchClients, names, runs)
	}
	return nil
}

func (q *amqpQueue) addBoundQueue(_ context.Context, i int) error {
	channel, name := q.channels[i%batchClients], "other-"+strconv.Itoa(i)
	if err := q.declareQueue(channel, name); err != nil {
		return err
	}
	return channel.QueueBind(name, name, "amq.direct", false /* noWait */, nil)
}

// temporaryQueue declares and deletes an exclusive queue. A used one leaves a message to the leader's cleanup.
func (q *amqpQueue) temporaryQueue(used bool) op {
	return func(ctx context.Context, worker, _ int) error {
		channel := q.channels[worker]
		queue, err := channel.QueueDeclare("", false, false, true /* exclusive */, false, nil)
		if err != nil {
			return err
		}

		if used {
			if err := channel.QueueBind(queue.Name, queue.Name, "amq.direct", false /* noWait */, nil); err != nil {
				return err
			}
			if err := publishConfirmed(ctx, channel, queue.Name, 1); err != nil {
				return err
			}
		}
		_, err = channel.QueueDelete(queue.Name, false, false, false)
		return err
	}
}
