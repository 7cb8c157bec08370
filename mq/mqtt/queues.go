package mqtt

import (
	"context"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/buffers"
	"nekoq/mq/internal/mqttlink"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// A subscription to $queue/NAME is an ordinary consumer of the queue's default group. Its messages share the
// client's credit with those of its backlog, and the node extends their holds while the client is connected.

// holdTime is as long as the node's lease, so the messages of a dead node return when its sessions go offline.
const holdTime = operation.Duration(30 * time.Second)

// checkQueue rejects a queue that MQTT clients cannot consume.
func checkQueue(topo *topology.Topology, name string) error {
	queue, exists := topo.GetQueue(name)
	if !exists {
		return packet.InvalidFilter.Errorf("queue %.60q does not exist; create it with nekoq mq queues create", name)
	}
	if _, hasDefault := topo.GetGroup(name, topology.DefaultGroup); !hasDefault {
		return errs.New(errs.Conflict, "queue %q has only named consumer groups, and MQTT consumes the default one; bind another queue", name)
	}
	return queue.CheckOwner(name, topology.Client{})
}

// queueConsumer passes the messages of a queue to one subscription. It loads no more than the connection can take.
type queueConsumer struct {
	*subscription
	queueName string

	batch    int // how many messages like the last ones fill the output
	refusals int // batches in a row that found no room
}

// startConsumer takes messages for a subscription until stop is called.
func (c *connection) startConsumer(s *subscription, queue string) (stop func()) {
	if c.delivery.settled == nil {
		c.delivery.settled = make(chan struct{}, 1)
		c.listener.serving.Go(c.keepHolds)
	}

	permit := auth.NewPermit(c.unconfirmed, c.listener.service.policy, permission.ToConsume(queue))
	ctx, stop := context.WithCancel(c.asConsumer(c.ctx, permit))
	consumer := &queueConsumer{subscription: s, queueName: queue, batch: 1}
	c.listener.serving.Go(func() { consumer.run(ctx) })
	return stop
}

func (c *connection) asConsumer(ctx context.Context, permit *auth.Permit) context.Context {
	return auth.NewContext(ctx, auth.Principal{Name: c.caller.Name, Door: Name, Addr: c.caller.Addr, Permit: permit})
}

// run consumes until ctx ends. No error is final, since even a deleted queue may be created again.
func (q *queueConsumer) run(ctx context.Context) {
	for ctx.Err() == nil {
		err := q.consume(ctx)
		if err == nil {
			continue
		}

		if !sleep.For(ctx, retryDelay) {
			return
		}
		q.conn.listener.service.deps.Logger.Debug("mqtt: cannot take messages; will retry", "queue", q.queueName, "error", err)
	}
}

// consume sends one batch, and gives back those of its messages for which the client has no room any more.
func (q *queueConsumer) consume(ctx context.Context) error {
	c := q.conn
	credit := c.awaitCredit(ctx)
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := c.check(permission.ToConsume(q.queueName)...); err != nil {
		return err
	}

	taken, err := c.listener.service.deps.MQ.Take(ctx, &api.TakeRequest{
		Queue:      q.queueName,
		Max:        min(credit, q.batch),
		Wait:       holdTime,
		AckWait:    holdTime,
		Member:     c.clientID,
		ConsumerID: c.clientID,
	})
	if err != nil {
		return err
	}

	// Nothing is sent after the subscription has ended, or behind a message that goes back.
	endErr := ctx.Err()
	isSending := endErr == nil
	var unsent []string
	for i := range taken.Messages {
		m := &taken.Messages[i]
		p := q.publishOf(m)
		q.batch = 1 + maxStoredOutput/(1+len(p.Payload))
		if isSending {
			isSending = c.sendHeld(p, hold{q.queueName, m.Receipt})
		}
		if !isSending {
			unsent = append(unsent, m.Receipt)
		}
	}
	if len(unsent) == 0 {
		q.refusals = 0
		return endErr
	}

	c.settle(settlement{queue: q.queueName, action: api.Return}, unsent)
	sleep.For(ctx, backoff.Delay(buffers.RetryDelay, buffers.MaxRetryDelay, q.refusals))
	q.refusals++
	return endErr
}

// awaitCredit returns how many messages the client takes, once it takes any or ctx has ended.
func (c *connection) awaitCredit(ctx context.Context) int {
	for {
		freed := c.delivery.creditFreed.Next() // before the credit is read, so that no change is missed
		credit := c.delivery.creditForQueues()
		if credit <= 0 {
			if !wake.Wait(ctx, freed) {
				return 0
			}
			continue
		}

		// The output must have room too, which is polled.
		if c.out.pendingBytes() < maxStoredOutput {
			return credit
		}
		if !sleep.For(ctx, buffers.RetryDelay) {
			return credit
		}
	}
}

func (d *delivery) creditForQueues() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return min(d.credit, mqtttable.MaxPrefetch-d.held)
}

// publishOf converts a queue's message. One that was sent straight to the queue has the filter as its topic.
func (s *subscription) publishOf(in *api.Message) *packet.Publish {
	topic := s.conn.listener.service.topology().SharedTopic(in.Topic)
	subject := subjectOfQueued(topic, in)
	headers := in.Headers
	payload := in.Bytes()
	if cloudevents.IsEvent(headers) { // its attributes move into the payload
		payload = cloudevents.JSON(in)
		headers = slices.DeleteFunc(headers, cloudevents.IsEventHeader)
		headers = append(headers, api.Header{Name: cloudevents.ContentType, Value: cloudevents.Type})
	}

	m, _ := foreignMessage(subject, headers, payload)
	if topology.IsDefaultExchange(in.Topic) && mqtttopic.IsName(s.filter) {
		m.Topic = s.filter
	}

	var expiry uint32
	if in.Expires != nil {
		now := s.conn.listener.service.deps.Clock.Now()
		expiry = secondsUntil(uint64(in.Expires.UnixMilli()), uint64(now.UnixMilli()))
	}

	var options mqtttable.Options
	options.Add(s.Subscription, 1 /* qos */, false /* retain */)
	return &packet.Publish{
		Topic:      m.Topic,
		QoS:        options.QoS,
		Payload:    m.Payload,
		Properties: propertiesFor(m.Properties, expiry, options.IDs),
	}
}

// subjectOfQueued returns the subject from which a queue's message gets its MQTT topic. topic is nil if
// it has been deleted.
func subjectOfQueued(topic *topology.Topic, in *api.Message) string {
	// A topic that MQTT clients cannot name appears as it does to NATS clients.
	lacksLevel := topic != nil && !topic.OwnsLevel && !topology.IsPlainName(in.Topic)
	if lacksLevel || !mqtttopic.IsLevel(in.Topic) || !utf8.ValidString(in.Key) {
		return literally(streams.Subject(in))
	}

	subject := mqtttopic.Subject(in.Topic)
	switch {
	case in.Key == "":
	case in.Headers.Get(stored.SubjectHeader) == in.Key:
		subject = in.Key
	default:
		subject += "." + in.Key
	}

	// If anything in the topic of an MQTT client had been encoded, its message would have an origin.
	if in.Headers.Get(mqttlink.QoSHeader) != "" && in.Headers.Get(mqttlink.OriginHeader) == "" {
		return literally(subject)
	}
	return subject
}

// literally returns the subject of the MQTT topic that keeps the percent signs of a subject as they are.
func literally(subject string) string { return mqtttopic.Subject(mqtttopic.LiteralNameOf(subject)) }

// hold is a message of a queue that the client has not acknowledged.
type hold struct{ queue, receipt string }

// sendHeld returns false if the message must go back.
func (c *connection) sendHeld(p *packet.Publish, h hold) bool {
	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()

	lacksCredit := p.QoS > 0 && d.credit == 0 // [MQTT-4.9.0-2]
	if d.stopped || lacksCredit {
		return false
	}

	p.ID = d.nextQueueID()
	size := c.peer.PublishSize(p)
	if !c.peer.Accepts(size) { // [MQTT-3.1.2-25]
		d.settleLater(h, api.Reject, errTooLarge.Error())
		return true
	}
	if unwritten := c.out.offerLive(p, size, nil); unwritten == 0 {
		return false
	}

	if p.QoS == 0 {
		d.settleLater(h, api.Ack, "")
		return true
	}
	d.flights[p.ID] = &flight{hold: &h, awaits: packet.TypePubAck, isSent: true, usesCredit: true}
	d.credit--
	d.held++
	return true
}

// nextQueueID returns an unused packet ID [MQTT-2.2.1-4] above those of the backlog. The caller holds mu.
func (d *delivery) nextQueueID() uint16 {
	const spareIDs = 512 // the highest ones, which backlogs use too
	const queueIDs = math.MaxUint16 - spareIDs - mqtttable.BacklogIDs
	for {
		d.lastQueueID = (d.lastQueueID + 1) % queueIDs
		if id := mqtttable.BacklogIDs + 1 + d.lastQueueID; d.flights[id] == nil {
			return id
		}
	}
}

// settlement is what the receipts of one request have in common.
type settlement struct{ queue, action, reason string }

func (d *delivery) settleLater(h hold, action, reason string) {
	if d.settlements == nil {
		d.settlements = map[settlement][]string{}
	}
	key := settlement{h.queue, action, reason}
	d.settlements[key] = append(d.settlements[key], h.receipt)
	wake.Notify(d.settled)
}

// settleAll applies an action to all that the client holds.
func (d *delivery) settleAll(action, reason string) {
	for _, f := range d.flights {
		if f.hold != nil {
			d.settleLater(*f.hold, action, reason)
		}
	}
}

// takeSettlements returns the receipts that wait to be settled, with an extension of all holds if that is due.
func (d *delivery) takeSettlements(isExtensionDue bool) (pending map[settlement][]string, stopped bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if isExtensionDue && !d.stopped {
		d.settleAll(api.Extend, "")
	}
	pending = d.settlements
	d.settlements = nil
	return pending, d.stopped
}

// keepHolds stores the settlements of a connection, and extends its other holds, until it has closed.
func (c *connection) keepHolds() {
	extensions := time.NewTicker(time.Duration(holdTime) / 3)
	defer extensions.Stop()

	for {
		isExtensionDue := false
		select {
		case <-c.delivery.settled:
		case <-extensions.C:
			isExtensionDue = true
		}

		pending, stopped := c.delivery.takeSettlements(isExtensionDue)
		for s, receipts := range pending {
			c.settle(s, receipts)
		}
		if stopped {
			return
		}
	}
}

// settle tries until the node has lost its lease, after which the holds expire.
func (c *connection) settle(s settlement, receipts []string) {
	ctx := c.asConsumer(c.session.Context(), nil /* permit */)
	for part := range slices.Chunk(receipts, queuetable.MaxSettle) {
		req := &api.SettleRequest{Queue: s.queue, Action: s.action, Reason: s.reason, Receipts: part}
		if s.action == api.Extend {
			req.Delay = holdTime
		}

		for {
			_, err := c.listener.service.deps.MQ.Settle(ctx, req)
			if err == nil {
				break
			}
			isTemporary := errs.From(err).Retryable() || errs.Has(err, errs.OutcomeUnknown)
			if !isTemporary || !sleep.For(ctx, failurePause) {
				break
			}
		}
	}
}
