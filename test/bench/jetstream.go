package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/services/testkit/process"
)

// compareWithJetStream compares queues with JetStream.
func (s *settings) compareWithJetStream(ctx context.Context) error {
	return s.compareQueues(ctx, queueProduct{
		"jetstream", "sync_interval always, messages synced on a majority before the response, workers don't wait for their acks",
		s.startJetStream,
	})
}

// natsCluster is a cluster of standalone nats-server processes, by default in the version that NekoQ embeds.
type natsCluster struct {
	bin, dir    string
	names, urls []string
	hosts       process.Hosts
	procs       []*process.Process
	conns       []*nats.Conn
}

const natsConnections = 16

func (s *settings) startNATS(ctx context.Context, nodes int) (*natsCluster, error) {
	if err := s.findNATS(ctx); err != nil {
		return nil, err
	}
	return s.startShapedNATS(nodes, plainShape)
}

// startShapedNATS starts a cluster. mqttAddrs is empty, or has the address of an MQTT listener for each node.
func (s *settings) startShapedNATS(nodes int, sh shape, mqttAddrs ...string) (*natsCluster, error) {
	addrs, err := process.FreePorts(2 * nodes)
	if err != nil {
		return nil, err
	}
	c := &natsCluster{bin: s.nats, hosts: sh.hosts(), procs: make([]*process.Process, nodes)}
	if c.dir, err = os.MkdirTemp(s.dir, "nats-"); err != nil {
		return nil, err
	}

	var routes []string
	for i := range nodes {
		addrs[2*i], addrs[2*i+1] = c.hosts.Of(i).Addr(addrs[2*i]), c.hosts.Of(i).Addr(addrs[2*i+1])
		c.names, c.urls = append(c.names, fmt.Sprintf("js%d", i+1)), append(c.urls, addrs[2*i])
		routes = append(routes, fmt.Sprintf("%q", "nats://"+addrs[2*i+1]))
	}

	var secureServer, secureRoutes string
	if sh.security != nil {
		secureServer, secureRoutes = sh.security.natsConfig()
	}
	for i, name := range c.names {
		config := secureServer + fmt.Sprintf("server_name: %s\nlisten: %q\njetstream { store_dir: %q, sync_interval: always }\n",
			name, addrs[2*i], filepath.Join(c.dir, name))
		if nodes > 1 {
			config += fmt.Sprintf("cluster { name: bench, listen: %q, routes: [%s]\n%s}\n", addrs[2*i+1], strings.Join(routes, ", "), secureRoutes)
		}
		if len(mqttAddrs) > 0 {
			config += fmt.Sprintf("mqtt { listen: %q, stream_replicas: %d }\n", mqttAddrs[i], nodes)
		}
		if err = os.WriteFile(filepath.Join(c.dir, name+".conf"), []byte(config), 0o644); err == nil {
			err = c.startNode(i)
		}
		if err != nil {
			c.close()
			return nil, err
		}
	}
	return c, nil
}

func (c *natsCluster) startNode(i int) (err error) {
	c.procs[i], err = c.hosts.Of(i).Start(c.dir, c.names[i], nil, c.bin, "-c", filepath.Join(c.dir, c.names[i]+".conf"))
	return err
}

// dialNATS retries until the server accepts a connection.
func dialNATS(ctx context.Context, url string, options ...nats.Option) (conn *nats.Conn, err error) {
	err = process.Until(ctx, 30*time.Second, func(context.Context) (err error) {
		conn, err = nats.Connect(url, options...)
		return err
	})
	return conn, err
}

// dialJetStream connects to the named node, or to the first node if the name is unknown.
func (c *natsCluster) dialJetStream(ctx context.Context, name string) (jetstream.JetStream, error) {
	conn, err := dialNATS(ctx, c.urls[max(slices.Index(c.names, name), 0)])
	if err != nil {
		return nil, err
	}
	c.conns = append(c.conns, conn)
	return jetstream.New(conn)
}

func (c *natsCluster) cpu() time.Duration { return totalCPU(c.procs) }

func (c *natsCluster) close() {
	for _, conn := range c.conns {
		conn.Close()
	}
	killAll(c.procs)
	_ = os.RemoveAll(c.dir)
}

func totalCPU(procs []*process.Process) (sum time.Duration) {
	for _, p := range procs {
		sum += p.CPU()
	}
	return sum
}

// killAll kills the processes. It skips nil entries, which were never started.
func killAll(procs []*process.Process) {
	for _, p := range procs {
		if p != nil {
			p.Kill()
		}
	}
}

// jetStreamQueue is a work queue that is as durable as NekoQ's. Its clients connect to the leaders of the
// stream and of the consumer, because NekoQ's client follows the leader too.
type jetStreamQueue struct {
	*natsCluster
	stream     jetstream.Stream
	publishers []jetstream.JetStream
	consumers  []jetstream.Consumer
	async      bool // use asynchronous publishes instead of atomic batches; see chooseBatching
}

const jetStreamSubject = "orders.created"

func (s *settings) startJetStream(ctx context.Context, nodes int) (queueServer, error) {
	cluster, err := s.startNATS(ctx, nodes)
	if err != nil {
		return nil, err
	}

	q := &jetStreamQueue{natsCluster: cluster}
	if err = q.createQueue(ctx); err == nil && s.opSelected(publishHundred) {
		err = q.chooseBatching(ctx, s.duration)
	}
	if err != nil {
		q.close()
		return nil, err
	}
	return q, nil
}

func (q *jetStreamQueue) createQueue(ctx context.Context) error {
	admin, err := q.dialJetStream(ctx, q.names[0])
	if err != nil {
		return err
	}

	var work jetstream.Consumer
	err = process.Until(ctx, time.Minute, func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		q.stream, err = admin.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
			Name: "orders", Subjects: []string{"orders.>"}, Replicas: len(q.names), Retention: jetstream.WorkQueuePolicy, AllowAtomicPublish: true,
		})
		if err != nil {
			return err
		}
		work, err = q.stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{
			Durable:       "work",
			AckPolicy:     jetstream.AckExplicitPolicy,
			MaxAckPending: -1,
			AckWait:       time.Hour,
		})
		return err
	})
	if err != nil {
		return err
	}

	for range natsConnections {
		publisher, err := q.dialJetStream(ctx, leaderName(q.stream.CachedInfo().Cluster))
		if err != nil {
			return err
		}
		reader, err := q.dialJetStream(ctx, leaderName(work.CachedInfo().Cluster))
		if err != nil {
			return err
		}
		consumer, err := reader.Consumer(ctx, "orders", "work")
		if err != nil {
			return err
		}
		q.publishers, q.consumers = append(q.publishers, publisher), append(q.consumers, consumer)
	}
	return nil
}

func leaderName(group *jetstream.ClusterInfo) string {
	if group == nil {
		return ""
	}
	return group.Leader
}

// chooseBatching tries both ways to publish 100 messages, selects the faster, and empties the stream.
func (q *jetStreamQueue) chooseBatching(ctx context.Context, d time.Duration) error {
	atomic, err := runLoad(ctx, batchClients, d, q.publishAtomic, nil)
	if err != nil && !errors.Is(err, errNoOperations) {
		return fmt.Errorf("atomic batches: %w", err)
	}
	async, err := runLoad(ctx, batchClients, d, q.publishAsync, nil)
	if err != nil && !errors.Is(err, errNoOperations) {
		return fmt.Errorf("asynchronous publishes: %w", err)
	}

	q.async = async.rate() > atomic.rate()
	fmt.Printf("\nJetStream on %d node(s) stores %.0f hundreds a second as atomic batches and %.0f asynchronously; the faster way counts.\n",
		len(q.names), atomic.rate(), async.rate())
	return q.stream.Purge(ctx)
}

func (q *jetStreamQueue) publishOne(ctx context.Context, worker, _ int) error {
	_, err := q.publishers[worker%natsConnections].Publish(ctx, jetStreamSubject, messageBody)
	return err
}

func (q *jetStreamQueue) dialProducer(ctx context.Context) (producer, error) {
	js, err := q.dialJetStream(ctx, leaderName(q.stream.CachedInfo().Cluster))
	publish := func(ctx context.Context) error {
		_, err := js.Publish(ctx, jetStreamSubject, messageBody)
		return err
	}
	return producer{publish, func() { js.Conn().Close() }}, err
}

func (q *jetStreamQueue) publishHundred(ctx context.Context, worker, n int) error {
	if q.async {
		return q.publishAsync(ctx, worker, n)
	}
	return q.publishAtomic(ctx, worker, n)
}

// publishAtomic sends an atomic batch, in which only the last message is acknowledged (NATS ADR-50).
func (q *jetStreamQueue) publishAtomic(ctx context.Context, worker, _ int) error {
	js := q.publishers[worker%natsConnections]
	m := &nats.Msg{Subject: jetStreamSubject, Data: messageBody, Header: nats.Header{"Nats-Batch-Id": {rand.Text()}}}
	for i := 1; i < 100; i++ {
		m.Header.Set("Nats-Batch-Sequence", strconv.Itoa(i))
		if err := js.Conn().PublishMsg(m); err != nil {
			return err
		}
	}

	m.Header.Set("Nats-Batch-Sequence", "100")
	m.Header.Set("Nats-Batch-Commit", "1")
	_, err := js.PublishMsg(ctx, m)
	return err
}

func (q *jetStreamQueue) publishAsync(ctx context.Context, worker, _ int) error {
	return publishHundredAsync(ctx, q.publishers[worker%natsConnections])
}

func publishHundredAsync(ctx context.Context, js jetstream.JetStream) (err error) {
	var acks [100]jetstream.PubAckFuture
	for i := range acks {
		if acks[i], err = js.PublishAsync(jetStreamSubject, messageBody); err != nil {
			return err
		}
	}

	for _, ack := range acks {
		if err := awaitPubAck(ctx, ack); err != nil {
			return err
		}
	}
	return nil
}

func awaitPubAck(ctx context.Context, ack jetstream.PubAckFuture) error {
	select {
	case <-ack.Ok():
		return nil
	case err := <-ack.Err():
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (q *jetStreamQueue) drainQueue(ctx context.Context, count int) error {
	if err := takeUntilEmpty(ctx, count, q.fetchAndAck); err != nil {
		return err
	}

	// The consumers sent their acks without waiting, so wait until the server has received them all.
	return process.Until(ctx, 10*time.Minute, func(ctx context.Context) error {
		info, err := q.consumers[0].Info(ctx)
		if err == nil && info.NumAckPending > 0 {
			err = fmt.Errorf("%d messages are not acknowledged", info.NumAckPending)
		}
		return err
	})
}

func (q *jetStreamQueue) fetchAndAck(_ context.Context, worker int) (taken int, err error) {
	batch, err := q.consumers[worker%natsConnections].FetchNoWait(100)
	if err != nil {
		return 0, err
	}
	for m := range batch.Messages() {
		if err := m.Ack(); err != nil {
			return taken, err
		}
		taken++
	}
	return taken, batch.Error()
}

func (q *jetStreamQueue) killQueueLeader(ctx context.Context) (time.Duration, error) {
	leader, err := q.awaitReplicas(ctx)
	if err != nil {
		return 0, err
	}
	survivor, err := q.dialJetStream(ctx, q.names[(leader+1)%len(q.names)])
	if err != nil {
		return 0, err
	}

	q.procs[leader].Kill()
	began := time.Now()
	err = process.Until(ctx, time.Minute, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		_, err := survivor.Publish(ctx, jetStreamSubject, messageBody, jetstream.WithRetryAttempts(0))
		return err
	})
	took := time.Since(began)
	if err != nil {
		return 0, err
	}
	return took, q.startNode(leader)
}

// awaitReplicas waits until all replicas of the stream have caught up, and returns the index of its leader.
func (q *jetStreamQueue) awaitReplicas(ctx context.Context) (leader int, err error) {
	err = process.Until(ctx, time.Minute, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		info, err := q.stream.Info(ctx)
		if err != nil {
			return err
		}

		leader = slices.Index(q.names, leaderName(info.Cluster))
		if leader < 0 || slices.ContainsFunc(info.Cluster.Replicas, func(r *jetstream.PeerInfo) bool { return !r.Current }) {
			return fmt.Errorf("the stream %s lacks a leader or a replica", info.Config.Name)
		}
		return nil
	})
	return leader, err
}
