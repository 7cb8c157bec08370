package mqtt

import (
	"context"
	"math"
	"slices"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/buffers"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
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

// startConsumer takes messages for a subscription until stop is called.
func (c *connection) startConsumer(s *subscription, queue string) (stop func()) {
	if c.delivery.settled == nil {
		c.delivery.settled = make(chan struct{}, 1)
		c.listener.serving.Go(c.keepHolds)
	}

	permit := auth.NewPermit(c.unconfirmed, c.listener.service.policy, permission.ToConsume(queue))
	ctx, stop := context.WithCancel(c.asConsumer(c.ctx, permit))
	c.listener.serving.Go(func() {
		for pace := (consumerPace{batch: 1}); ctx.Err() == nil; {
			if err := c.consume(ctx, s, queue, &pace); err != nil && sleep.For(ctx, retryDelay) { // the queue may be created again
				c.listener.service.deps.Logger.Debug("mqtt: cannot take messages; will retry", "queue", queue, "error", err)
			}
		}
	})
	return stop
}

func (c *connection) asConsumer(ctx context.Context, permit *auth.Permit) context.Context {
	return auth.NewContext(ctx, auth.Principal{Name: c.caller.Name, Door: Name, Addr: c.caller.Addr, Permit: permit})
}

// consumerPace keeps a consumer from loading more than its connection can take.
type consumerPace struct {
	batch    int // how many messages like the last ones fill the output
	refusals int // batches in a row that found no room
}

// consume sends one batch, and returns those of its messages for which the client has no room any more.
func (c *connection) consume(ctx context.Context, s *subscription, queue string, pace *consumerPace) error {
	credit := min(c.awaitCredit(ctx), pace.batch)
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := c.check(permission.ToConsume(queue)...); err != nil {
		return err
	}
	taken, err := c.listener.service.deps.MQ.Take(ctx, &api.TakeRequest{Queue: queue, Max: credit, Wait: holdTime, AckWait: holdTime, Member: c.clientID})
	if err != nil {
		return err
	}

	var unsent []string
	err = ctx.Err()
	for i := range taken.Messages {
		m := &taken.Messages[i]
		p := s.publishOf(m)
		pace.batch = 1 + maxStoredOutput/(1+len(p.Payload))
		if err != nil || len(unsent) > 0 || !c.sendHeld(p, hold{queue, m.Receipt}) {
			unsent = append(unsent, m.Receipt)
		}
	}
	if len(unsent) == 0 {
		pace.refusals = 0
		return err
	}

	c.settle(settlement{queue: queue, action: api.Return}, unsent)
	sleep.For(ctx, backoff.Delay(buffers.RetryDelay, buffers.MaxStall, pace.refusals))
	pace.refusals++
	return err
}

// awaitCredit returns how many messages the client takes, once it takes any or ctx has ended.
func (c *connection) awaitCredit(ctx context.Context) int {
	for d := &c.delivery; ; {
		freed := d.creditFreed.Next()
		d.mu.Lock()
		credit := min(d.credit, mqtttable.MaxPrefetch-d.held)
		d.mu.Unlock()

		if credit <= 0 {
			if !wake.Wait(ctx, freed) {
				return 0
			}
		} else if c.out.pendingBytes() < maxStoredOutput || !sleep.For(ctx, buffers.RetryDelay) {
			return credit
		}
	}
}

// publishOf converts a queue's message. One that was sent straight to the queue has the filter as its topic.
func (s *subscription) publishOf(in *api.Message) *packet.Publish {
	subject, headers, payload := streams.Subject(in), in.Headers, in.Bytes()
	if cloudevents.IsEvent(headers) {
		payload = cloudevents.JSON(in)
		headers = append(slices.DeleteFunc(headers, cloudevents.IsEventHeader), api.Header{Name: cloudevents.ContentType, Value: cloudevents.Type})
	}
	m, _ := foreignMessage(subject, headers, payload)
	if topology.IsDefaultExchange(in.Topic) && mqtttopic.IsName(s.filter) {
		m.Topic = s.filter
	}

	var options mqtttable.Options
	options.Add(s.Subscription, 1 /* qos */, false /* retain */)
	expiry := uint32(0)
	if in.Expires != nil {
		expiry = secondsUntil(uint64(in.Expires.UnixMilli()), uint64(s.conn.listener.service.deps.Clock.Now().UnixMilli()))
	}
	return &packet.Publish{Topic: m.Topic, QoS: options.QoS, Payload: m.Payload, Properties: propertiesFor(m.Properties, expiry, options.IDs)}
}

// hold is a message of a queue that the client has not acknowledged.
type hold struct{ queue, receipt string }

// sendHeld returns false if the message must go back.
func (c *connection) sendHeld(p *packet.Publish, h hold) bool {
	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped || (p.QoS > 0 && d.credit == 0) {
		return false
	}

	for p.ID == 0 || d.flights[p.ID] != nil { // above the IDs of the backlog
		d.lastQueueID = (d.lastQueueID + 1) % (math.MaxUint16 - mqtttable.BacklogIDs)
		p.ID = mqtttable.BacklogIDs + 1 + d.lastQueueID
	}
	switch size := c.peer.PublishSize(p); {
	case !c.peer.Accepts(size):
		d.settleLater(h, api.Reject, errTooLarge.Error())
	case c.out.offerLive(p, size, nil) == 0:
		return false
	case p.QoS == 0:
		d.settleLater(h, api.Ack, "")
	default:
		d.flights[p.ID] = &flight{hold: &h, awaits: packet.TypePubAck, isSent: true, usesCredit: true}
		d.credit = d.credit - 1
		d.held = d.held + 1
	}
	return true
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

// keepHolds stores the settlements of a connection, and extends its other holds, until it has closed.
func (c *connection) keepHolds() {
	d, extensions := &c.delivery, time.NewTicker(time.Duration(holdTime)/3)
	defer extensions.Stop()

	for stopped := false; !stopped; {
		isDue := false
		select {
		case <-d.settled:
		case <-extensions.C:
			isDue = true
		}

		d.mu.Lock()
		if isDue && !d.stopped {
			d.settleAll(api.Extend, "")
		}
		pending := d.settlements
		d.settlements = nil
		stopped = d.stopped
		d.mu.Unlock()

		for s, receipts := range pending {
			c.settle(s, receipts)
		}
	}
}

// settle tries until the node has lost its lease, after which the holds expire.
func (c *connection) settle(s settlement, receipts []string) {
	ctx := replica.Essential(c.asConsumer(c.session.Context(), nil /* permit */))
	for part := range slices.Chunk(receipts, queuetable.MaxSettle) {
		req := &api.SettleRequest{Queue: s.queue, Action: s.action, Reason: s.reason, Receipts: part}
		if s.action == api.Extend {
			req.Delay = holdTime
		}
		for {
			_, err := c.listener.service.deps.MQ.Settle(ctx, req)
			if err == nil || (!errs.From(err).Retryable() && !errs.Has(err, errs.OutcomeUnknown)) || !sleep.For(ctx, failurePause) {
				break
			}
		}
	}
}
