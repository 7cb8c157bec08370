package mqtt

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/zeebo/xxh3"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// outcomeDiskFull stands for the result of a publish that was not submitted.
const outcomeDiskFull mqtttable.Outcome = math.MaxUint8

// repeatsBeforeClose gives a client about a second to complete its earlier messages of QoS 2, or it would send them again.
const repeatsBeforeClose = 8

var errDiskFull = errs.New(errs.StorageFull, "the disk of the node or of the leader is full; free some space")

// publish is a client's PUBLISH that waits in its lane.
type publish struct {
	*message
	id     uint16
	isHeld bool // it was imported, and the client has sent its PUBREL

	refusal   error     // nobody gets the message
	rejection error     // NekoQ's topic does not get it
	unlogged  *nats.Msg // its copy, if it bypasses the log
}

func (c *connection) onPublish(h packet.Header, body []byte) error {
	p, err := packet.DecodePublish(c.peer.Version, h.Flags, body)
	if err != nil {
		return err
	}
	if err := c.resolveTopic(&p); err != nil {
		return err
	}
	if err := c.pace(); err != nil {
		return err
	}

	s := c.listener.service
	s.metrics.received.Inc()
	c.received.Add(1)
	r := &request{publish: &publish{message: messageOf(&p), id: p.ID}}
	if err := c.prepare(r); err != nil {
		return err
	}

	if !r.needsCommand() && c.listener.batcher.isIdle(c) {
		c.finishPublish(r, mqtttable.OK)
		return nil
	}
	r.reserved = c.in.keepPacket()
	c.listener.batcher.add(c, r)
	return nil
}

// resolveTopic validates the topic, and sets or applies its alias.
func (c *connection) resolveTopic(p *packet.Publish) error {
	alias, hasAlias := p.Properties.Get(packet.TopicAlias)
	switch {
	case !hasAlias:
	case alias.Number == 0 || alias.Number > maxTopicAliases:
		return packet.InvalidAlias.Errorf("the topic alias is %d; use 1 to %d", alias.Number, maxTopicAliases)
	case p.Topic == "":
		p.Topic = c.aliases[alias.Number]
		if err := c.in.reserve(3 * len(p.Topic)); err != nil { // as the message, its subject and its key
			return err
		}
	default:
		c.aliases[alias.Number] = p.Topic
	}

	if p.Topic == "" {
		return packet.ProtocolError.Errorf("PUBLISH has neither a topic nor an alias that this connection has set")
	}
	return checkTopic(p.Topic)
}

func (c *connection) authorizePublish(m *message) error {
	return c.authorize(func() []auth.Demand { return []auth.Demand{onTopic(auth.Write, c.listener.service.topicOf(m.subject))} })
}

// prepare decides the way of a message: nowhere, past the log, or through it.
func (c *connection) prepare(r *request) error {
	s := c.listener.service
	p := r.publish
	if err := c.authorizePublish(p.message); errs.Has(err, errs.Forbidden) {
		p.refusal = err
		return nil
	} else if err != nil {
		return err
	}
	if mqtttopic.IsDivided(p.Topic) {
		p.refusal = packet.InvalidTopic.Errorf("%.60q is only for subscriptions; publish to a topic that the filter matches, or that the queue is bound to", p.Topic)
		return nil
	}

	if p.qos == 0 {
		topic := uint64(1) << (xxh3.HashString(p.Topic) % 64)
		if c.loggedTopics&topic == 0 && !s.mustLog(p.message) {
			p.unlogged = s.bus.unloggedCopy(p.message)
		}
		if p.unlogged != nil {
			return nil
		}
		c.loggedTopics |= topic
	}

	op := &mqtttable.Publish{Publication: p.publication(), Mode: mqtttable.Final}
	switch {
	case p.qos == 0:
		op.Mode = mqtttable.BestEffort
	case p.isHeld: // the client no longer has it
		op.Mode = mqtttable.Patient
	case c.peer.Version == packet.V5:
		op.Mode = mqtttable.Strict
	}
	r.op = mqtttable.Op{Backlog: c.backlog, Publish: op}
	if p.isHeld {
		r.op.Release = p.id
	} else if p.qos == 2 {
		op.PacketID = p.id
	}
	s.addressRequest(r)

	return s.deps.MQ.Pace(len(op.Message), func(d time.Duration) error {
		sleep.For(c.ctx, d)
		return context.Cause(c.ctx)
	})
}

// mustLog reports whether a message of QoS 0 changes the state, or must reach its subscribers without a copy for NATS.
func (s *Service) mustLog(m *message) bool {
	filters, _ := s.deps.Replica.Current(mqtttable.IndexFilters).(*mqtttable.Filters)
	topic := s.topicOf(m.subject)
	return m.retain || s.deps.MQ.IsStored(topic) || filters.IsShared(m.Topic) || s.checkDirect(topic, m) != nil
}

func (s *Service) addressRequest(r *request) {
	r.publish.rejection = s.address(r.op.Publish, r.publish.message)
	if r.publish.rejection != nil && r.op.Publish.Mode == mqtttable.Strict {
		r.publish.refusal = r.publish.rejection
		r.op.Publish = nil
	} else if r.publish.rejection != nil && r.op.Publish.Mode == mqtttable.Final {
		r.op.Publish.Message = nil // the log rejects it in its turn
	}
}

// recheck runs just before a publish is submitted, because topics and permissions may have changed while it waited.
func (c *connection) recheck(r *request) {
	s := c.listener.service
	topic := s.topicOf(r.publish.subject)
	if s.isEnforced() {
		r.publish.refusal = auth.Ask(c.unconfirmed, s.deps.Auth, []auth.Demand{onTopic(auth.Write, topic)})
	}

	if r.publish.refusal != nil {
		r.op.Publish = nil
	} else if topic != r.op.Publish.Topic {
		s.addressRequest(r)
	}
}

// finishPublish acts on the outcome of a publish. It returns false if that must be repeated.
func (c *connection) finishPublish(r *request, outcome mqtttable.Outcome) (finished bool) {
	s := c.listener.service
	p := r.publish
	isFull := outcome == mqtttable.Full || outcome == outcomeDiskFull

	switch {
	case p.refusal != nil:
		c.refuse(p, p.refusal)
	case p.unlogged != nil:
		c.listener.live.deliver(p.message, c.backlog, "" /* via */)
		s.bus.publish(c.listener.ctx, p.unlogged)
	case outcome == mqtttable.Stale:
		c.fail(errTakenOver)
	case outcome == mqtttable.Later:
		return false
	case isFull && r.op.Publish.Mode.Blocks(mqtttable.Full):
		return wake.IsClosed(c.done) // the client repeats it after its reconnect
	case outcome == mqtttable.Rejected && r.op.Publish.Mode == mqtttable.Final: // MQTT 3.1.1 has no other way to refuse it
		if c.requests.repeats < repeatsBeforeClose {
			return false
		}

		cause := cmp.Or(p.rejection, errNotTaken(r.op.Publish.Topic, outcome))
		s.metrics.drop(droppedRejected, p.Topic, cause)
		c.requests.failed = true
		c.fail(cause)
	case outcome == outcomeDiskFull:
		c.refuse(p, errDiskFull)
	case isFull || outcome == mqtttable.Rejected:
		c.refuse(p, errNotTaken(r.op.Publish.Topic, outcome))
	default:
		s.afterPublish(c.listener.ctx, p.message, r.op.Publish.Topic, outcome, p.rejection)
		c.acknowledge(p, packet.Reason{})
	}
	return true
}

func errNotTaken(topic string, outcome mqtttable.Outcome) error {
	switch outcome {
	case mqtttable.Full:
		return errs.New(errs.QuotaExceeded, "topic %q or one of its queues is full; consume messages, or raise the limit", topic)
	case mqtttable.Rejected:
		return errs.New(errs.InvalidArgument, "topic %q has rejected the message; check its producers and its max_msg_size", topic)
	}
	return errs.New(errs.QuotaExceeded, "topic %q or one of its queues is full, or has rejected the message", topic)
}

// afterPublish sends the copy for NATS of a message that the log has published.
func (s *Service) afterPublish(ctx context.Context, m *message, topic string, outcome mqtttable.Outcome, rejection error) {
	if outcome != mqtttable.OK && outcome != mqtttable.Unstored {
		return
	}
	if outcome == mqtttable.Unstored || rejection != nil {
		s.metrics.drop(droppedRejected, m.Topic, cmp.Or(rejection, errNotTaken(topic, outcome)))
	}
	if rejection == nil || s.deps.MQ.IsStored(topic) { // any other topic would take the copy
		s.bus.publish(ctx, copyOf(m, true /* logged */))
	}
}

// refuse tells the client why nobody gets its message. Where MQTT cannot, the message counts as dropped.
func (c *connection) refuse(p *publish, cause error) {
	reason := reasonOf(cause)
	metrics := c.listener.service.metrics
	switch {
	case reason.Code == packet.ServerUnavailable, errs.Has(cause, errs.Unauthenticated): // it must not be acknowledged
		c.fail(cause)
		return
	case p.qos > 0 && c.peer.Version == packet.V5 && !p.isHeld:
	case reason.Code == packet.NotAuthorized:
		metrics.drop(droppedForbidden, p.Topic, cause)
	default:
		metrics.drop(droppedRejected, p.Topic, cause)
	}
	c.acknowledge(p, *reason)
}

func (c *connection) acknowledge(p *publish, reason packet.Reason) {
	switch {
	case p.isHeld:
		c.release(p.id, 0)
	case p.qos == 1:
		c.out.send(c.peer.Ack(packet.TypePubAck, p.id, reason))
	case p.qos == 2:
		c.out.send(c.peer.Ack(packet.TypePubRec, p.id, reason))
	}
}

// onRelease handles a PUBREL. An imported message is published first, with the permissions of this connection.
func (c *connection) onRelease(id uint16) error {
	view, _, err := c.listener.service.deps.Replica.View(c.ctx, replica.Stale)
	if err != nil {
		return err
	}
	held, err := mqtttable.ReadHeld(view, c.backlog, id)
	view.Release()
	if err != nil {
		return err
	}
	if held == nil {
		c.release(id, c.in.keepPacket())
		return nil
	}

	r := &request{publish: &publish{id: id, isHeld: true}}
	if r.publish.message, err = decodeMessage(held); err != nil {
		return err
	}
	if err := cmp.Or(c.in.reserve(len(held.Message)), c.prepare(r)); err != nil {
		return err
	}
	r.reserved = c.in.keepPacket()
	c.listener.batcher.add(c, r)
	return nil
}

// release forgets the packet ID of a publish with QoS 2, which the client may then use again.
func (c *connection) release(id uint16, reserved int) {
	done := func(result mqtttable.Result, err error) {
		switch {
		case err != nil:
		case result.Outcome == mqtttable.Stale:
			c.fail(errTakenOver)
		default: // an unknown ID means that PUBCOMP was lost, and clients would report 0x92 as a failed publish
			c.out.send(c.peer.Ack(packet.TypePubComp, id, packet.Reason{}))
		}
	}
	c.listener.batcher.add(c, &request{op: mqtttable.Op{Backlog: c.backlog, Release: id}, reserved: reserved, done: done})
}
