package mqtt

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/zeebo/xxh3"

	"nekoq/mq/internal/mqttlink"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/order"
)

const (
	// markSubject carries the marks of all nodes. Their messages have only a stamp.
	markSubject = "$NEKOQ.mqtt.mark"
	// maxStampBytes is what a stamp adds to a message.
	maxStampBytes = 64
)

var (
	errOvertaken = errors.New("it has arrived from another node after a later message; check the connections between the nodes")
	errBehindLog = errors.New("too many messages wait for this node to catch up with the log")
)

// bypass carries the messages of QoS 0 that need no command. It keeps a publisher's messages on one topic in
// order, however often they switch between NATS and the log [MQTT-4.6.0-5].
type bypass struct {
	listener *Listener
	source   uint64
	marks    order.Marks

	marking  sync.Mutex
	lastMark atomic.Uint64
}

func newBypass(l *Listener) *bypass {
	return &bypass{listener: l, source: 1 + rand.Uint64N(math.MaxInt64)}
}

// topicBit returns the place of a topic in a small hash set.
func topicBit(topic string) uint64 { return 1 << (xxh3.HashString(topic) % 64) }

// publish gives a message to the subscribers of all nodes, after what its connection has logged.
func (b *bypass) publish(c *connection, p *publish) {
	l := b.listener
	after := c.logged.Load()
	b.deliverAfter(after, p.message, func() { l.live.deliver(p.message, c.backlog) })

	if !l.deps.Standalone {
		stamp := mqttlink.Stamp{Source: b.source, Mark: b.lastMark.Load(), After: after}
		p.unlogged.Header.Set(mqttlink.StampHeader, stamp.Header())
		c.unmarkedTopics.Or(topicBit(p.Topic))
	}
	l.service.bus.publish(l.ctx, p.unlogged)
}

// deliverAfter calls deliver once the subscribers have the log's messages up to a position.
func (b *bypass) deliverAfter(position uint64, m *message, deliver func()) {
	l := b.listener
	if l.progress.HasPassed(position) {
		deliver()
		return
	}

	release, ok := l.transit.reserve(m)
	if !ok {
		l.service.metrics.drop(droppedLate, m.Topic, errBehindLog)
		return
	}
	l.progress.At(position, func() {
		release()
		deliver()
	})
}

// receive handles a NATS message for a shared subscription or, if sharedFilter is "", for all other subscriptions.
func (b *bypass) receive(in *nats.Msg, sharedFilter string) {
	l := b.listener
	stamp, isInOrder := b.readStamp(in)
	m := messageFromNATS(in)
	switch {
	case m == nil:
	case !isInOrder:
		l.service.metrics.drop(droppedLate, m.Topic, errOvertaken)
	case sharedFilter != "":
		b.deliverAfter(stamp.After, m, func() { l.live.deliverToMember(m, sharedFilter) })
	default:
		b.deliverAfter(stamp.After, m, func() { l.live.deliverFromNATS(m) })
	}
}

// readStamp returns the zero Stamp for a message that does not come straight from an MQTT client.
func (b *bypass) readStamp(in *nats.Msg) (_ mqttlink.Stamp, isInOrder bool) {
	stamp, hasStamp := mqttlink.ParseStamp(in.Header.Get(mqttlink.StampHeader))
	isRepublished := in.Header.Get(nats.JSStream) != ""
	if !hasStamp || isRepublished {
		return mqttlink.Stamp{}, true
	}
	return stamp, b.marks.Arrive(stamp.Source, stamp.Mark)
}

func (b *bypass) receiveMark(in *nats.Msg) { b.readStamp(in) }

// awaitMark waits until the subscribers have the messages that precede a batch.
func (b *bypass) awaitMark(ctx context.Context, mark mqtttable.Mark) {
	isFromOtherNode := mark.Number != 0 && mark.Source != b.source
	if isFromOtherNode && b.listener.service.bus.hasInterests() {
		b.marks.Await(ctx, mark.Source, mark.Number)
	}
}

// prepare keeps a batch from overtaking the earlier messages of its connections, and returns its mark.
func (b *bypass) prepare(turns []turn) mqtttable.Mark {
	mark := mqtttable.Mark{Source: b.source}
	for i := range turns {
		t := &turns[i]
		t.logOvertaken()
		t.isMarked = t.needsMark()
		if t.isMarked && mark.Number == 0 {
			mark.Number = b.sendMark()
		}
	}
	return mark
}

func (b *bypass) sendMark() (number uint64) {
	b.marking.Lock()
	defer b.marking.Unlock()

	stamp := mqttlink.Stamp{Source: b.source, Mark: b.lastMark.Load() + 1}
	b.listener.service.bus.publishMark(stamp)
	b.lastMark.Store(stamp.Mark)
	return stamp.Mark
}

// logOvertaken sends those messages through the log that a later request of the turn would overtake, since the
// others leave only after its command. Messages of QoS 1 and 2 may pass those of other topics.
func (t *turn) logOvertaken() {
	if !slices.ContainsFunc(t.requests, (*request).bypassesLog) {
		return
	}

	logsAll := false
	loggedLater := map[string]bool{}
	for _, r := range slices.Backward(t.requests) {
		switch {
		case r.op.Disconnect != nil:
			logsAll = true
		case r.isLoggedPublish():
			loggedLater[r.publish.Topic] = true
			logsAll = logsAll || r.publish.qos == 0
		case r.bypassesLog() && (logsAll || loggedLater[r.publish.Topic]):
			r.sendThroughLog(t.conn)
		}
	}
}

// needsMark reports whether the turn could overtake a message that has left already. A disconnect counts for every
// topic, because the will or the client's next connection follows it.
func (t *turn) needsMark() bool {
	unmarked := t.conn.unmarkedTopics.Load()
	return unmarked != 0 && slices.ContainsFunc(t.requests, func(r *request) bool {
		if r.isLoggedPublish() {
			return unmarked&topicBit(r.publish.Topic) != 0
		}
		return r.op.Disconnect != nil
	})
}
