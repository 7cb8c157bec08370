package mqtt

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/mq/internal/mqttlink"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/services/errs"
)

const (
	// maxSubjectBytes keeps a protocol line within the limit of nats-server. A pattern may be a little longer
	// than the subjects that it matches.
	maxSubjectBytes, maxPatternBytes = 3800, 3900

	busTimeout        = 5 * time.Second
	busReconnectDelay = 50 * time.Millisecond
	// busWriteTimeout allows for thousands of wildcard subscriptions, on which the server can spend seconds.
	busWriteTimeout = 30 * time.Second
	// inboxSize exceeds the number of messages in one read of nats.go.
	inboxSize = 8192
	// maxDraining limits the ended subscriptions that await their last messages, since each takes a goroutine.
	maxDraining = 256
)

// bus is the node's connection to its NATS server, over which all MQTT clients reach NATS, and those of other
// nodes at QoS 0. It opens at its first use, and follows the server through restarts. Without a NATS
// listener, it carries nothing.
type bus struct {
	metrics  *metrics
	broker   atomic.Value // mqttlink.Broker
	receiver *bypass      // set before the first subscribe
	opening  sync.Once
	conn     atomic.Pointer[nats.Conn]
	inbox    chan *nats.Msg
	shared   sync.Map // *nats.Subscription → the filter of its shared subscription

	// ownGroup is the queue group of all other filters. NATS sends a group one copy of a message, however many of
	// its patterns match.
	ownGroup string

	mu        sync.Mutex
	interests map[string]*interest // by filter
	marks     *nats.Subscription   // from the first interest on
	draining  int                  // since the last flush in drain
}

// interest is the node's subscription for all its clients with one filter.
type interest struct {
	clients       int
	subscriptions []*nats.Subscription
}

// link returns nil without a NATS listener.
func (b *bus) link() mqttlink.Broker {
	broker, _ := b.broker.Load().(mqttlink.Broker)
	return broker
}

// open returns nil without a NATS listener.
func (b *bus) open() *nats.Conn {
	if b.link() != nil {
		b.opening.Do(b.connect)
	}
	return b.conn.Load()
}

func (b *bus) connect() {
	b.inbox = make(chan *nats.Msg, inboxSize)
	b.ownGroup = "$MQTT." + rand.Text()
	conn, _ := nats.Connect("", nats.InProcessServer(b), b.link().Login(), nats.Name("nekoq-mqtt"), nats.NoEcho(), // it retries instead of failing
		nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(), nats.ReconnectWait(busReconnectDelay),
		nats.ReconnectJitter(0, 0), nats.FlusherTimeout(busWriteTimeout), nats.Timeout(busTimeout), nats.DisconnectErrHandler(b.onDisconnect),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})) // instead of printing
	b.conn.Store(conn)
}

// onDisconnect counts one loss, because nobody knows how many messages were on their way. cause is nil after close.
func (b *bus) onDisconnect(_ *nats.Conn, cause error) {
	if cause != nil && b.hasInterests() {
		b.metrics.drop(droppedForNATS, "#", errs.New(errs.Unavailable,
			"the node's connection to its NATS listener broke, so subscribers may have missed messages of QoS 0: %v", cause))
	}
}

// InProcessConn implements nats.InProcessConnProvider.
func (b *bus) InProcessConn() (net.Conn, error) {
	conn, err := b.link().InProcessConn()
	return &pacedConn{Conn: conn, bus: b}, err
}

// pacedConn delivers the received messages before it reads more. So they keep their order across filters,
// need no goroutine for each filter, and slow the publishers down instead of piling up.
type pacedConn struct {
	net.Conn
	bus *bus
}

func (c *pacedConn) Read(p []byte) (int, error) {
	for {
		select {
		case m := <-c.bus.inbox:
			c.bus.dispatch(m)
		default:
			return c.Conn.Read(p)
		}
	}
}

// Write closes the connection after a failure, so that nats.go reconnects and subscribes again. It would otherwise
// go on without the subscriptions and pings that were not written.
func (c *pacedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		_ = c.Close()
	}
	return n, err
}

func (b *bus) dispatch(m *nats.Msg) {
	switch {
	case strings.HasPrefix(m.Reply, "$JS."): // JetStream's deliveries show the stored subject, but were sent to somebody's inbox
	case m.Subject == markSubject:
		b.receiver.receiveMark(m)
	case mqtttopic.IsPrivate(m.Subject):
	case m.Sub.Queue == b.ownGroup:
		b.receiver.receive(m, "" /* sharedFilter */)
	default:
		if filter, isSubscribed := b.shared.Load(m.Sub); isSubscribed {
			b.receiver.receive(m, filter.(string))
		}
	}
}

func (b *bus) hasInterests() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.interests) > 0
}

// subscribe asks NATS for the messages of a filter, until each caller has called stop.
func (b *bus) subscribe(text string) (stop func()) {
	conn := b.open()
	if conn == nil {
		return func() {}
	}
	stop = func() { b.unsubscribe(text) }

	b.mu.Lock()
	defer b.mu.Unlock()
	if existing := b.interests[text]; existing != nil {
		existing.clients++
		return stop
	}

	if b.marks == nil {
		b.marks, _ = conn.ChanSubscribe(markSubject, b.inbox) // fails only if the node is stopping
	}

	filter, shared := mqtttopic.CutShare(text)
	group := b.ownGroup
	added := &interest{clients: 1}
	if shared {
		group = fmt.Sprintf("$MQTT.%x", sha256.Sum256([]byte(text)))[:40]
	}
	for _, pattern := range mqtttopic.Patterns(filter) {
		if len(pattern) > maxPatternBytes {
			continue
		}
		sub, err := conn.ChanQueueSubscribe(pattern, group, b.inbox)
		if err != nil { // the node is stopping
			continue
		}

		added.subscriptions = append(added.subscriptions, sub)
		if shared {
			b.shared.Store(sub, text)
		}
	}
	b.interests[text] = added
	return stop
}

func (b *bus) unsubscribe(filter string) {
	b.mu.Lock()
	defer b.mu.Unlock()

	existing := b.interests[filter]
	existing.clients--
	if existing.clients > 0 {
		return
	}

	delete(b.interests, filter)
	for _, sub := range existing.subscriptions {
		b.shared.Delete(sub)
		b.drain(sub)
	}
}

// drain ends a subscription, but takes the messages that are on their way to it: each is also the only copy for the
// filters that remain. The caller holds mu.
func (b *bus) drain(sub *nats.Subscription) {
	if !b.conn.Load().IsConnected() {
		_ = sub.Unsubscribe() // fails only if the connection is closed, and so does Drain
		return
	}

	_ = sub.Drain()
	b.draining++
	if b.draining == maxDraining {
		b.flush()
		b.draining = 0
	}
}

// flush waits until the server has what was sent. A server that is not running gets it when it starts.
func (b *bus) flush() {
	if conn := b.conn.Load(); conn != nil && conn.IsConnected() {
		_ = conn.FlushTimeout(busTimeout)
	}
}

// unloggedCopy returns the copy that takes a message to the other nodes, or nil if only the log can.
func (b *bus) unloggedCopy(m *message) *nats.Msg {
	conn := b.open()
	if conn == nil || !conn.IsConnected() {
		return nil
	}
	if out := copyOf(m, false /* logged */); out != nil && int64(out.Size()+maxStampBytes) <= conn.MaxPayload() {
		return out
	}
	return nil
}

// publish sends a copy, which may be nil, at most once.
func (b *bus) publish(ctx context.Context, out *nats.Msg) {
	conn := b.open()
	if conn == nil || out == nil {
		return
	}

	b.link().AwaitHold(ctx, out.Subject)
	if err := conn.PublishMsg(out); err != nil {
		b.metrics.drop(droppedForNATS, out.Subject, errs.New(errs.Unavailable, "the NATS listener did not take the message: %v", err))
	}
}

// publishMark sends a mark behind the earlier copies. If that fails, the other nodes give up waiting for it.
func (b *bus) publishMark(stamp mqttlink.Stamp) {
	if conn := b.conn.Load(); conn != nil {
		_ = conn.PublishMsg(&nats.Msg{Subject: markSubject, Header: nats.Header{mqttlink.StampHeader: {stamp.Header()}}})
	}
}

func (b *bus) close() {
	b.opening.Do(func() {}) // so that it stays closed
	if conn := b.conn.Load(); conn != nil {
		conn.Close()
	}
}
