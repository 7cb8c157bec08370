package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/testkit/process"
	"nekoq/test/mqttclient"
)

const (
	// mqttWindow is the number of messages on their way. Each has a worker that waits for its deliveries.
	mqttWindow            = 64
	persistentSubscribers = 16
	// mqttTimeout bounds a connection attempt, and the wait for a response.
	mqttTimeout = 30 * time.Second

	cleanSession, persistentSession = false, true
)

// mqttRow describes a load. Its workers share the publishers, and all its clients are spread over the topics.
type mqttRow struct {
	name                            string
	qos                             byte // with 1, the subscribers have persistent sessions, and each worker needs its own publisher
	publishers, subscribers, topics int
}

func persistentPublishes(name string) mqttRow {
	return mqttRow{name: name, qos: 1, publishers: mqttWindow, subscribers: persistentSubscribers, topics: persistentSubscribers}
}

func broadcast(subscribers int) mqttRow {
	return mqttRow{name: mqttFanOutRow, publishers: 1, subscribers: subscribers, topics: 1}
}

// mqttLoad is the clients of a row on one cluster.
type mqttLoad struct {
	mqttRow
	cluster *mqttCluster
	prefix  string // of its client IDs and topics, so that the sessions of an earlier load get nothing

	senders, receivers []*mqttclient.Client
	workers            [mqttWindow]mqttWorker
	reading            sync.WaitGroup
	probed, deliveries atomic.Int64

	failed context.Context // ends with the first error of a subscriber
	fail   context.CancelCauseFunc
}

// mqttWorker tracks one message at a time.
type mqttWorker struct {
	sequence  uint32
	missing   atomic.Int64  // deliveries
	delivered chan struct{} // signalled by the last delivery
}

func (c *mqttCluster) openLoad(ctx context.Context, row mqttRow) (*mqttLoad, error) {
	l := &mqttLoad{
		mqttRow: row, cluster: c, prefix: rand.Text()[:8],
		senders: make([]*mqttclient.Client, row.publishers), receivers: make([]*mqttclient.Client, row.subscribers),
	}
	l.failed, l.fail = context.WithCancelCause(ctx)
	for i := range l.workers {
		l.workers[i].delivered = make(chan struct{}, 1)
	}

	if err := l.connect(ctx); err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

func (l *mqttLoad) connect(ctx context.Context) error {
	err := parallelForN(ctx, batchClients, 0, l.publishers, func(ctx context.Context, i int) (err error) {
		l.senders[i], _, err = l.cluster.dial(ctx, i, fmt.Sprint(l.prefix, "-publisher-", i), cleanSession)
		return err
	})
	if err != nil {
		return err
	}

	err = parallelForN(ctx, batchClients, 0, l.subscribers, l.addSubscriber)
	if err != nil || l.qos > 0 {
		return err
	}

	// Wait until all subscriptions have propagated to the publisher's node.
	return process.Until(ctx, mqttTimeout, func(ctx context.Context) error {
		err := l.senders[0].Publish(0, mqttclient.Message{Topic: l.topic(0)})
		pause(ctx, 100*time.Millisecond)
		if err == nil && l.probed.Load() < int64(l.subscribers) {
			err = fmt.Errorf("only %d of %d subscribers receive messages", l.probed.Load(), l.subscribers)
		}
		return err
	})
}

func (l *mqttLoad) addSubscriber(ctx context.Context, i int) error {
	conn, _, err := l.cluster.dial(ctx, i, fmt.Sprint(l.prefix, "-subscriber-", i), l.qos > 0)
	if err != nil {
		return err
	}
	l.receivers[i] = conn

	if err := subscribe(conn, l.topic(i), l.qos); err != nil {
		return err
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	l.reading.Go(func() { l.fail(fmt.Errorf("subscriber %d: %w", i, l.receive(conn))) })
	return nil
}

func (l *mqttLoad) topic(client int) string {
	return fmt.Sprint("load/", l.prefix, "/", client%l.topics)
}

// receive counts and acknowledges deliveries until the connection fails or a message is missing.
func (l *mqttLoad) receive(conn *mqttclient.Client) error {
	var last [mqttWindow]uint32
	var probed bool
	for {
		p, err := conn.Next()
		switch {
		case err != nil:
			return err
		case p.Type != mqttclient.Publish || p.QoS != l.qos:
			return fmt.Errorf("got a packet of type %d with QoS %d", p.Type, p.QoS)
		case p.Payload == "" && !probed:
			probed = true
			l.probed.Add(1)
		case p.Payload != "":
			err = l.count(p.Payload, &last)
		}

		if err == nil && p.QoS > 0 {
			err = conn.Ack(mqttclient.PubAck, p.ID, 0)
		}
		if err != nil {
			return err
		}
	}
}

// count records a delivery, unless it is a repeated one. last has the subscriber's latest message from each worker.
func (l *mqttLoad) count(payload string, last *[mqttWindow]uint32) error {
	if len(payload) != len(messageBody) || payload[0] >= mqttWindow {
		return fmt.Errorf("got the unknown message %.20q", payload)
	}

	worker, sequence := payload[0], binary.BigEndian.Uint32([]byte(payload[1:5]))
	if sequence <= last[worker] {
		return nil
	}
	if sequence != last[worker]+1 {
		return fmt.Errorf("message %d of worker %d is missing", last[worker]+1, worker)
	}
	last[worker] = sequence

	l.deliveries.Add(1)
	if l.workers[worker].missing.Add(-1) == 0 {
		l.workers[worker].delivered <- struct{}{}
	}
	return nil
}

// publish sends a message, and waits until it is acknowledged and all subscribers of its topic have it.
func (l *mqttLoad) publish(ctx context.Context, worker, _ int) error {
	w, conn := &l.workers[worker], l.senders[worker%l.publishers]
	w.sequence++
	w.missing.Store(int64(l.subscribers / l.topics))

	head := binary.BigEndian.AppendUint32([]byte{byte(worker)}, w.sequence)
	message := mqttclient.Message{Topic: l.topic(worker), Payload: string(head) + string(messageBody[len(head):]), QoS: l.qos}
	if err := conn.Publish(uint16(w.sequence%math.MaxUint16+1), message); err != nil {
		return err
	}
	if l.qos > 0 {
		if _, err := expectPacket(conn, mqttclient.PubAck); err != nil {
			return err
		}
	}

	select {
	case <-w.delivered:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%d deliveries are missing: %w", w.missing.Load(), context.Cause(ctx))
	}
}

// measure runs the load once. It fails unless every message has reached all its subscribers in the end.
func (l *mqttLoad) measure(ctx context.Context, d time.Duration) (measurement, error) {
	for _, conn := range l.senders {
		if err := conn.SetDeadline(time.Now().Add(2*d + mqttTimeout)); err != nil {
			return measurement{}, err
		}
	}

	var delivered int64
	m, err := runObservedLoad(l.failed, mqttWindow, d, l.publish, l.cluster.cpu, func() func() error {
		before := l.deliveries.Load()
		return func() error {
			delivered = l.deliveries.Load() - before
			return nil
		}
	})
	if l.qos == 0 {
		m.ops = int(delivered)
	}
	clientErr := context.Cause(l.failed)
	return m, cmp.Or(ctx.Err(), clientErr, err)
}

func (l *mqttLoad) close() {
	l.fail(nil)
	closeMQTTClients(l.senders)
	closeMQTTClients(l.receivers)
	l.reading.Wait()
}

// dial connects a client to a node, whose index wraps around. The connection keeps a deadline of mqttTimeout.
func (c *mqttCluster) dial(ctx context.Context, node int, id string, persistent bool) (_ *mqttclient.Client, sessionPresent bool, _ error) {
	dialer := net.Dialer{Timeout: mqttTimeout, KeepAlive: -1}
	socket, err := dialer.DialContext(ctx, "tcp", c.addrs[node%len(c.addrs)])
	if err != nil {
		return nil, false, err
	}

	// Without lingering, closed connections do not use up the local ports. Any error here also fails CONNECT.
	_ = socket.(*net.TCPConn).SetLinger(0)
	_ = socket.SetDeadline(time.Now().Add(mqttTimeout))

	conn, ack, err := mqttclient.Open(socket, mqttclient.Options{Version: 4, ID: id, Resume: persistent})
	if err == nil && (ack.Type != mqttclient.ConnAck || ack.Code != 0) {
		err = fmt.Errorf("got a packet of type %d with code %d", ack.Type, ack.Code)
	}
	if err != nil {
		_ = socket.Close()
		return nil, false, fmt.Errorf("CONNECT of %s: %w", id, err)
	}
	return conn, ack.Present, nil
}

func subscribe(conn *mqttclient.Client, filter string, qos byte) error {
	if err := conn.Subscribe(1, nil, qos, filter); err != nil {
		return err
	}

	ack, err := expectPacket(conn, mqttclient.SubAck)
	if err == nil && (len(ack.Codes) != 1 || ack.Codes[0] != qos) {
		err = fmt.Errorf("the subscription to %s with QoS %d got the codes %v", filter, qos, ack.Codes)
	}
	return err
}

// disconnect sends DISCONNECT, and waits until the server has closed the connection.
func disconnect(conn *mqttclient.Client) error {
	defer conn.Close()
	if err := conn.Send(mqttclient.Disconnect<<4, ""); err != nil {
		return err
	}

	_, err := conn.Next()
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		return errors.New("the server has not closed the connection after DISCONNECT")
	}
	return nil
}

func expectPacket(conn *mqttclient.Client, kind byte) (mqttclient.Packet, error) {
	p, err := conn.Next()
	if err == nil && p.Type != kind {
		err = fmt.Errorf("got a packet of type %d, want %d", p.Type, kind)
	}
	return p, err
}

// closeMQTTClients closes the sockets without DISCONNECT. It skips nil entries, which never connected.
func closeMQTTClients(conns []*mqttclient.Client) {
	for _, conn := range conns {
		if conn != nil {
			_ = conn.Close()
		}
	}
}
