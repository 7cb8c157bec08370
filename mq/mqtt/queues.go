package mqtt

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// A subscription to $queue/NAME consumes the default group of a queue as an AMQP consumer does: its holds end
// with the node's lease, and nodes take turns on the group's waitlist.

// turnTimeout is how long ready messages wait for the node whose turn it is.
const turnTimeout = 100 * time.Millisecond

// checkQueue rejects a queue that MQTT clients cannot consume.
func checkQueue(topo *topology.Topology, name string) error {
	queue, exists := topo.GetQueue(name)
	if _, hasDefault := topo.GetGroup(name, topology.DefaultGroup); !exists {
		return packet.InvalidFilter.Errorf("queue %.60q does not exist; create it with nekoq mq queues create", name)
	} else if !hasDefault {
		return errs.New(errs.Conflict, "queue %q has only named consumer groups, and MQTT consumes the default one; bind another queue", name)
	}
	return queue.CheckOwner(name, topology.Client{})
}

// dispatchers holds one dispatcher for each lease and queue. Its lock guards their consumers too.
type dispatchers struct {
	mu  sync.Mutex
	all map[dispatcherKey]*dispatcher
}

type dispatcherKey struct {
	lease uint64
	queue string
}

// dispatcher takes the messages of one queue for all its consumers on this node, one command at a time.
type dispatcher struct {
	dispatcherKey
	listener  *Listener
	session   *session.Session // any session of the lease
	woken     chan struct{}
	consumers []*subscription // the least recently served first

	// Only its goroutine uses these fields.
	group        uint64
	events       *watch.Follower
	drained      bool      // the ready messages wait for their ordering keys
	waitingSince time.Time // for the turn of another node
}

func (l *Listener) addConsumer(queue string, s *subscription) {
	l.queues.mu.Lock()
	defer l.queues.mu.Unlock()

	key := dispatcherKey{s.conn.session.Client().Lease, queue}
	d := l.queues.all[key]
	if d == nil {
		d = &dispatcher{dispatcherKey: key, listener: l, session: s.conn.session, woken: make(chan struct{}, 1)}
		l.queues.all[key] = d
		l.running.Go(d.run)
	}
	d.consumers = append(d.consumers, s)
	d.wake()
}

func (l *Listener) removeConsumer(queue string, s *subscription) {
	l.queues.mu.Lock()
	defer l.queues.mu.Unlock()

	d := l.queues.all[dispatcherKey{s.conn.session.Client().Lease, queue}]
	d.consumers = slices.DeleteFunc(d.consumers, func(other *subscription) bool { return other == s })
	d.wake()
}

// Consumers calls fn for each client of this node that consumes a queue.
func (s *Service) Consumers(fn func(queue, clientID string, client api.ConsumerClient)) {
	l := s.listener.Load()
	if l == nil {
		return
	}

	l.queues.mu.Lock()
	defer l.queues.mu.Unlock()
	for _, d := range l.queues.all {
		group, _ := s.topology().GetGroup(d.queue, topology.DefaultGroup)
		for _, consumer := range d.consumers {
			c := consumer.conn
			fn(d.queue, c.clientID, api.ConsumerClient{Protocol: Name, Address: c.caller.Addr, Node: s.deps.Replica.NodeID(), Unacknowledged: c.unacknowledged(group.Number)})
		}
	}
}

func (d *dispatcher) wake() { wake.Notify(d.woken) }

func (d *dispatcher) run() {
	defer d.follow(0)
	timer := time.NewTimer(0)
	for {
		select {
		case <-d.woken:
		case <-timer.C:
			d.drained = false
		case <-d.listener.ctx.Done():
			return
		}

		consumers := d.snapshot()
		wait, err := d.dispatch(consumers) // without consumers, it leaves the waitlist
		if len(consumers) == 0 && d.retire() {
			return
		}
		if err != nil {
			d.listener.service.deps.Logger.Debug("mqtt: cannot take messages; will retry", "queue", d.queue, "error", err)
			wait = retryDelay
		}
		if wait > 0 {
			timer.Reset(wait)
		}
	}
}

func (d *dispatcher) snapshot() []*subscription {
	d.listener.queues.mu.Lock()
	defer d.listener.queues.mu.Unlock()
	return slices.Clone(d.consumers)
}

// retire ends a dispatcher, unless it has got a consumer again.
func (d *dispatcher) retire() bool {
	d.listener.queues.mu.Lock()
	defer d.listener.queues.mu.Unlock()

	if len(d.consumers) == 0 {
		delete(d.listener.queues.all, d.dispatcherKey)
	}
	return len(d.consumers) == 0
}

// follow wakes the dispatcher for the messages of a group, or of none if that is 0.
func (d *dispatcher) follow(group uint64) {
	if d.events != nil {
		d.events.Close()
	}
	d.group, d.events, d.drained = group, nil, false
	if group != 0 {
		d.events = watch.FollowNotify(d.listener.service.deps.Events, watch.Filter{Topic: queuetable.TopicReady, Start: stored.GroupPrefix(group)}, 1, d.wake)
	}
}

// take is a command with the consumers of its receivers, whose credit is reserved.
type take struct {
	amqptable.Deliver
	consumers []*subscription
}

// dispatch submits at most one take. It returns when to look again without an event, or 0.
func (d *dispatcher) dispatch(consumers []*subscription) (wait time.Duration, err error) {
	s := d.listener.service
	if group, _ := s.topology().GetGroup(d.queue, topology.DefaultGroup); group.Number != d.group {
		d.follow(group.Number)
	}
	if d.events == nil {
		return retryDelay, nil // the queue may be created again
	}
	events, missed, _ := d.events.Poll() // before the view, so that no change is missed; fails only when the node stops
	d.drained = d.drained && len(events) == 0 && !missed

	var t *take
	err = s.read(d.listener.ctx, replica.Stale, func(view *state.View) (err error) {
		t, wait, err = d.plan(view, consumers)
		return err
	})
	if t == nil {
		return wait, err
	}

	result, err := session.SubmitFor[queuetable.Delivered](asNode(d.listener.ctx), d.session, amqptable.KindDeliver, &t.Deliver)
	d.drained = result.Drained
	if err := cmp.Or(d.send(t, &result.Taken), err); err != nil {
		return 0, err
	}
	d.wake()
	return wait, nil
}

// plan returns the next take, or nil if there is nothing to do now.
func (d *dispatcher) plan(view *state.View, consumers []*subscription) (_ *take, wait time.Duration, _ error) {
	list, err := amqptable.ReadWaitlist(view, d.group)
	if err != nil {
		return nil, 0, err
	}

	group, _ := topology.Read(view).GetGroupByNumber(d.group)
	if _, reserved := queuetable.ActiveConsumer(view, d.group); reserved || group.Paused {
		consumers = nil
	}
	waiter := amqptable.Waiter{Lease: d.lease}
	consumers = slices.DeleteFunc(consumers, func(s *subscription) bool {
		credit := s.queueCredit(d)
		waiter.Credit += uint64(credit)
		return credit == 0
	})
	waiter.Credit = min(waiter.Credit, queuetable.MaxTake)
	waiter.Consumers = min(uint64(len(consumers)), waiter.Credit)

	ready := uint64(0)
	deliverable, recheckIn := queuetable.Deliverable(view, d.group, d.listener.service.now(view))
	if deliverable && !d.drained && len(consumers) > 0 {
		ready = max(queuetable.ReadyMessages(view, d.group), 1)
	}
	t, wait := &take{Deliver: amqptable.Deliver{Queue: d.queue, Client: topology.Client{Lease: d.lease}, Waiter: &waiter}}, time.Duration(recheckIn)*time.Millisecond
	switch position := list.Index(d.lease); {
	case ready == 0 || position <= 0 || list.Share(position, ready) > 0:
		d.waitingSince = time.Time{}
	case d.waitingSince.IsZero() || time.Since(d.waitingSince) < turnTimeout:
		d.waitingSince, ready, wait = cmp.Or(d.waitingSince, time.Now()), 0, turnTimeout
	default:
		t.Overtake = true
	}

	t.assign(consumers, min(ready, queuetable.MaxTake))
	if len(t.consumers) == 0 && list.IsCurrent(waiter) {
		return nil, wait, nil
	}
	return t, wait, nil
}

// assign reserves credit for the ready messages, in equal parts.
func (t *take) assign(consumers []*subscription, ready uint64) {
	for i, s := range consumers {
		left := uint64(len(consumers) - i)
		if reserved := uint64(s.conn.reserveCredit(int((ready + left - 1) / left))); reserved > 0 {
			t.Receivers = append(t.Receivers, queuetable.Receiver{Name: s.conn.clientID, MaxMessages: reserved, MaxBytes: maxStoredOutput / 2})
			t.consumers, ready = append(t.consumers, s), ready-reserved
		}
	}
}

// send passes the taken messages to their consumers, and returns the unused credit.
func (d *dispatcher) send(t *take, taken *queuetable.Taken) error {
	receiptOf := func(slot queuetable.Delivery) queuetable.Receipt {
		return queuetable.Receipt{Group: taken.Group, Priority: slot.Priority, ID: slot.ID, Token: taken.Token}
	}
	s, handled := d.listener.service, map[stored.ID]bool{}
	used := make([]int, len(t.consumers))
	err := s.read(d.listener.ctx, replica.Stale, func(view *state.View) error { // this node has applied the take
		return queuetable.ScanTaken(view, taken.Group, taken.Slots, func(slot queuetable.Delivery, entry *queuetable.Entry, encoded []byte) error {
			consumer := t.consumers[slot.Worker]
			p, err := consumer.publishOf(entry, encoded, s.now(view))
			if err == nil && consumer.conn.sendHeld(p, receiptOf(slot)) {
				handled[slot.ID] = true
				used[slot.Worker]++
			}
			return err
		})
	})

	for _, slot := range taken.Slots {
		if !handled[slot.ID] {
			t.consumers[slot.Worker].conn.settle(queuetable.Return, "", receiptOf(slot))
			err = cmp.Or[error](err, errs.New(errs.Unavailable, "a consumer had no room for its message"))
		}
	}
	for i, consumer := range t.consumers {
		consumer.conn.returnCredit(int(t.Receivers[i].MaxMessages) - used[i])
		if used[i] > 0 {
			d.moveToEnd(consumer)
		}
	}
	return err
}

func (d *dispatcher) moveToEnd(s *subscription) {
	d.listener.queues.mu.Lock()
	defer d.listener.queues.mu.Unlock()

	if i := slices.Index(d.consumers, s); i >= 0 {
		d.consumers = append(slices.Delete(d.consumers, i, i+1), s)
	}
}

// publishOf converts a queue's message. One that was sent straight to the queue has the filter as its topic.
func (s *subscription) publishOf(entry *queuetable.Entry, encoded []byte, now uint64) (*packet.Publish, error) {
	in, err := stored.DecodeMessage(encoded)
	if err != nil {
		return nil, err
	}
	queued := api.Message{Topic: entry.Topic, Key: in.Key, Content: api.Content{Data: in.Data}}
	for _, h := range in.TextHeaders() {
		queued.Headers = append(queued.Headers, api.Header(h))
	}

	subject := streams.Subject(&queued)
	if cloudevents.IsEvent(queued.Headers) {
		queued.Data = cloudevents.JSON(&queued)
		queued.Headers = append(slices.DeleteFunc(queued.Headers, cloudevents.IsEventHeader), api.Header{Name: cloudevents.ContentType, Value: cloudevents.Type})
	}
	m, _ := foreignMessage(subject, queued.Headers, queued.Data)
	if entry.Topic == topology.DefaultExchange && mqtttopic.IsName(s.filter) {
		m.Topic = s.filter
	}

	var options mqtttable.Options
	options.Add(s.Subscription, 1 /* qos */, false /* retain */)
	return &packet.Publish{Topic: m.Topic, QoS: options.QoS, Payload: m.Payload, Properties: propertiesFor(m.Properties, secondsUntil(entry.Expires, now), options.IDs)}, nil
}
