package mqtt

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// repeatsBeforeClose gives a client about a second to complete its earlier messages of QoS 2, or it would send them again.
const repeatsBeforeClose = 8

// publish is a client's PUBLISH that waits in its lane.
type publish struct {
	*message
	id     uint16
	isDup  bool
	isHeld bool // it was imported, and the client has sent its PUBREL

	mode     mqtttable.Mode
	outcome  mqtttable.Outcome // if it needs no command: OK, or the outcome given to withdraw
	cause    error             // why the node has withdrawn it, or knows that NekoQ's topic cannot take it
	unlogged *nats.Msg         // its copy, if it bypasses the log
	append   appendState
}

// modeFor returns the mode of the publish on a connection with that version.
func (p *publish) modeFor(version packet.Version) mqtttable.Mode {
	switch {
	case p.qos == 0:
		return mqtttable.BestEffort
	case p.isHeld:
		return mqtttable.Patient
	case version == packet.V5:
		return mqtttable.Strict
	}
	return mqtttable.Final
}

// withdraw gives a publish its outcome without a command. It keeps its place in the lane, so that the
// acknowledgements stay in order.
func (r *request) withdraw(outcome mqtttable.Outcome, cause error) {
	r.op.Publish = nil
	r.publish.outcome = outcome
	r.publish.cause = cause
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
	r := &request{publish: &publish{message: messageOf(&p), id: p.ID, isDup: p.Dup}}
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
	case alias.Number == 0 || alias.Number > maxTopicAliases: // [MQTT-3.3.2-8] [MQTT-3.3.2-9]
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

// prepare decides the way of a message: nowhere, past the log, or through it.
func (c *connection) prepare(r *request) error {
	s := c.listener.service
	p := r.publish
	p.mode = p.modeFor(c.peer.Version)

	err := c.authorizePublish(p.message)
	switch {
	case errs.Has(err, errs.Forbidden):
		r.withdraw(mqtttable.Denied, err)
		return nil
	case err != nil:
		return err
	case mqtttopic.IsDivided(p.Topic):
		r.withdraw(mqtttable.Denied, packet.InvalidTopic.Errorf(
			"%.60q is only for subscriptions; publish to a topic that the filter matches, or that the queue is bound to", p.Topic))
		return nil
	}

	if p.qos == 0 && !s.mustLog(p.message) {
		if p.unlogged = s.bus.unloggedCopy(p.message); p.unlogged != nil {
			return nil
		}
	}

	size := r.sendThroughLog(c)
	return s.deps.MQ.PaceUser(c.caller.Name, size, func(d time.Duration) error {
		sleep.For(c.ctx, d)
		return context.Cause(c.ctx)
	})
}

// sendThroughLog gives a publish its operation, and returns the size of the message in that.
func (r *request) sendThroughLog(c *connection) (size int) {
	p := r.publish
	p.unlogged = nil

	op := &mqtttable.Publish{Publication: p.publication(), Mode: p.mode, IsFirstAttempt: !p.isDup}
	r.op = mqtttable.Op{Backlog: c.backlog, Publish: op}
	if p.isHeld {
		r.op.Release = p.id
	} else if p.qos == 2 {
		op.PacketID = p.id
	}

	c.listener.service.addressRequest(r)
	return len(op.Message)
}

// mustLog reports whether a message of QoS 0 changes the state, or must reach its subscribers without a copy for NATS.
func (s *Service) mustLog(m *message) bool {
	filters, _ := s.deps.Replica.Current(mqtttable.IndexFilters).(*mqtttable.Filters)
	topic := s.topicOf(m.subject)
	return m.retain || s.deps.MQ.IsStored(topic) || filters.IsShared(m.Topic) || s.checkDirect(topic, m) != nil
}

// addressRequest directs a publish to NekoQ's topic and to its stream, or rejects it.
func (s *Service) addressRequest(r *request) {
	p := r.publish
	op := r.op.Publish
	p.cause = nil
	p.append.stream = ""

	if err := s.address(op, p.message); err != nil {
		r.reject(mqtttable.Rejected, err)
	} else if p.qos > 0 && op.Append == 0 {
		p.append.stream = s.streamOf(op.Topic, p.addressed)
	}
}

// reject starts the action for a publish that its topic or its stream does not take.
func (r *request) reject(outcome mqtttable.Outcome, cause error) {
	r.publish.cause = cause
	switch r.publish.mode.ActionFor(outcome) {
	case mqtttable.Refuse:
		r.withdraw(outcome, cause)
	case mqtttable.CloseRejected: // the applier rejects it in its turn, and holds back the later ones
		r.op.Publish.Message = nil
	case mqtttable.SkipTopic: // the operation has no Head, so the topic does not get it
	}
}

// recheck runs just before a publish is submitted, because topics and permissions may have changed while it waited.
func (c *connection) recheck(r *request) {
	s := c.listener.service
	topic := s.topicOf(r.publish.subject)
	if err := c.reauthorizePublish(r.publish.message, topic); err != nil {
		r.withdraw(mqtttable.Denied, err)
		return
	}

	// The applier puts off a publish for as long as it lacks an append of which this node did not know.
	isPutOff := c.requests.repeats > 0 && r.publish.cause == nil
	if topic != r.op.Publish.Topic || isPutOff {
		s.addressRequest(r)
	}
}

// finishPublish carries out the action for a publish, given the outcome of its command if it needed one.
// It returns false if the publish must be repeated.
func (c *connection) finishPublish(r *request, outcome mqtttable.Outcome) (finished bool) {
	p := r.publish
	if !r.needsCommand() {
		outcome = p.outcome
	}

	switch p.mode.ActionFor(outcome) {
	case mqtttable.Accept:
		c.accept(r, outcome)
	case mqtttable.Refuse:
		c.refuse(p, c.listener.explainRefusal(r, outcome))
	case mqtttable.SkipTopic, mqtttable.SkipRetain: // the applier could not even do that, or the outcome would say so
		c.refuse(p, c.listener.explainRefusal(r, outcome))
	case mqtttable.Repeat:
		return false
	case mqtttable.AwaitRoom:
		if outcome == mqtttable.RetainedFull {
			c.listener.service.metrics.noteWait(p.Topic, c.listener.explainRefusal(r, outcome))
		}
		return wake.IsClosed(c.done) // the client repeats it after its reconnect [MQTT-4.4.0-1]
	case mqtttable.CloseRejected:
		if c.requests.repeats < repeatsBeforeClose {
			return false
		}
		c.closeRejected(r)
	case mqtttable.CloseTakenOver:
		c.fail(errTakenOver)
	}
	return true
}

// accept passes a message on to those whom the log does not serve, and acknowledges it.
func (c *connection) accept(r *request, outcome mqtttable.Outcome) {
	s := c.listener.service
	p := r.publish
	if p.unlogged != nil {
		c.listener.bypass.publish(c, p)
		return
	}

	s.afterPublish(c.listener.ctx, p.message, r.op.Publish.Topic, outcome, p.cause)
	c.acknowledge(p, packet.Reason{})
}

// closeRejected closes the connection, and keeps its later publishes from overtaking the rejected one.
func (c *connection) closeRejected(r *request) {
	cause := r.publish.cause
	if cause == nil {
		cause = errNotTaken(r.op.Publish.Topic, mqtttable.Rejected)
	}

	c.listener.service.metrics.drop(droppedRejected, r.publish.Topic, cause)
	c.requests.failed = true
	c.fail(cause)
}

// explainRefusal returns why nobody gets the message of a publish.
func (l *Listener) explainRefusal(r *request, outcome mqtttable.Outcome) error {
	switch {
	case !r.needsCommand():
		return r.publish.cause
	case outcome == mqtttable.DiskFull:
		return errDiskFull
	case outcome == mqtttable.RetainedFull:
		return l.service.errRetainedFull(l.ctx)
	}
	return errNotTaken(r.op.Publish.Topic, outcome)
}

func errNotTaken(topic string, outcome mqtttable.Outcome) error {
	switch outcome {
	case mqtttable.Full:
		return errs.New(errs.QuotaExceeded, "topic %q or one of its queues is full; consume messages, or raise the limit of the queue or of the virtual host", topic)
	case mqtttable.Rejected:
		return errs.New(errs.InvalidArgument, "topic %q has rejected the message; check its producers and its max_msg_size", topic)
	}
	return errs.New(errs.QuotaExceeded, "topic %q or one of its queues is full, or has rejected the message", topic)
}

// afterPublish sends the copy for NATS of a message that the log has published, and counts one that has
// skipped its topic. rejection is the result of address.
func (s *Service) afterPublish(ctx context.Context, m *message, topic string, outcome mqtttable.Outcome, rejection error) {
	if outcome != mqtttable.OK && outcome != mqtttable.Unstored && outcome != mqtttable.Unretained {
		return
	}

	switch {
	case rejection != nil:
		s.metrics.drop(droppedRejected, m.Topic, rejection)
	case outcome == mqtttable.Unstored:
		s.metrics.drop(droppedRejected, m.Topic, errNotTaken(topic, outcome))
	case outcome == mqtttable.Unretained:
		s.metrics.drop(droppedUnretained, m.Topic, s.errRetainedFull(ctx))
	}

	if m.wasCopied {
		return
	}
	if rejection == nil || s.deps.MQ.IsStored(topic) { // any other topic would take the copy
		s.bus.publish(ctx, copyOf(m, true /* logged */))
	}
}

// refuse tells the client why nobody gets its message. Where MQTT cannot, the message counts as dropped, and is
// acknowledged like any other ([MQTT-3.3.5-2] of 3.1.1).
func (c *connection) refuse(p *publish, cause error) {
	reason := reasonOf(cause)
	if needsReconnect(cause, reason) { // without an acknowledgement, the client sends the message again
		c.fail(cause)
		return
	}

	metrics := c.listener.service.metrics
	switch {
	case p.mode == mqtttable.Strict: // the acknowledgement has the reason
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
	case p.qos == 1: // [MQTT-4.3.2-4]
		c.out.send(c.peer.Ack(packet.TypePubAck, p.id, reason))
	case p.qos == 2: // [MQTT-4.3.3-8]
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
	if err := c.in.reserve(len(held.Message)); err != nil {
		return err
	}
	if err := c.prepare(r); err != nil {
		return err
	}

	r.reserved = c.in.keepPacket()
	c.listener.batcher.add(c, r)
	return nil
}

// release forgets the packet ID of a publish with QoS 2, which the client may then use again [MQTT-4.3.3-12].
func (c *connection) release(id uint16, reserved int) {
	done := func(result mqtttable.Result, err error) {
		switch {
		case err != nil:
		case result.Outcome == mqtttable.Stale:
			c.fail(errTakenOver)
		default: // an unknown ID means that PUBCOMP was lost, and clients would report 0x92 as a failed publish
			c.out.send(c.peer.Ack(packet.TypePubComp, id, packet.Reason{})) // [MQTT-4.3.3-11]
		}
	}
	c.listener.batcher.add(c, &request{op: mqtttable.Op{Backlog: c.backlog, Release: id}, reserved: reserved, done: done})
}
