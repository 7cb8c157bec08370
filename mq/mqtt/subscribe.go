package mqtt

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"

	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/topology"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// subscription is a subscription of a connected client. It does not change; a repeated SUBSCRIBE replaces it.
type subscription struct {
	mqtttable.Subscription
	conn    *connection
	filter  string
	granted []auth.Demand
	stop    func() // ends the consumer of a queue, or the interest in NATS

	gapPosition uint64 // if the session was resumed before all its retained messages were sent
}

func (s *subscription) queue() (name string, ok bool) {
	return strings.CutPrefix(s.filter, mqtttopic.QueuePrefix)
}

func (c *connection) onSubscribe(t packet.Type, body []byte) error {
	p, err := packet.DecodeSubscribe(c.peer.Version, t, body, mqtttable.MaxSubscriptions)
	if err != nil {
		return err
	}
	for _, f := range p.Filters {
		if !mqtttopic.IsFilter(f.Text) {
			return packet.Malformed.Errorf("the topic filter %.60q is invalid; + must be a whole level, and # the last one", f.Text)
		}
		if f.NoLocal && mqtttopic.IsDivided(f.Text) { // [MQTT-3.8.3-4]
			return packet.ProtocolError.Errorf("the shared subscription %.60q cannot have No Local", f.Text)
		}
	}
	if err := c.pace(); err != nil {
		return err
	}

	if t == packet.TypeUnsubscribe {
		return c.unsubscribe(&p)
	}
	return c.subscribe(&p)
}

// maxLevels limits all filters of a session together, because NATS keeps about 400 bytes for each level.
const maxLevels = 100_000

var errTooManyLevels = packet.QuotaExceeded.Errorf("the session's filters would have over %d levels in total; use fewer or shorter ones", maxLevels)

// refusals explains the outcomes with which the applier refuses a subscription.
var refusals = map[mqtttable.Outcome]string{
	mqtttable.Full: fmt.Sprintf("the session has %d subscriptions, which is the limit; use wildcards", mqtttable.MaxSubscriptions),
	mqtttable.GroupFull: fmt.Sprintf("the shared subscription has %d members that may read only a part of its filter, which is the limit; "+
		"use a filter that the user may read as a whole", mqtttable.MaxPartialMembers),
}

// subscribeRequest is a SUBSCRIBE on its way through the log.
type subscribeRequest struct {
	conn     *connection
	packetID uint16
	codes    []packet.Code
	problem  string // the first reason for a failure in codes

	// These lists lack the filters that have failed before the command.
	wanted  []*subscription
	changes []mqtttable.Change

	activation sync.Once
	added      []*subscription
}

// subscribe stores the permitted subscriptions, and sends SUBACK before their messages.
func (c *connection) subscribe(p *packet.Subscribe) error {
	r := &subscribeRequest{conn: c, packetID: p.ID}
	if err := r.check(p); err != nil {
		return err
	}

	c.setPaused(true)
	defer c.setPaused(false)
	end, err := c.announce(r.wanted) // before the command, which gives NATS time to tell the other nodes
	defer end()
	if err != nil {
		return err
	}

	c.subscribing.Store(r)
	err = r.store()
	c.subscribing.Store(nil)
	r.activation.Do(func() {}) // after a failure, it is either active by now or never

	c.adoptSubscriptions(r.added)
	return err
}

// check sorts the filters into those that have failed and those that are wanted.
func (r *subscribeRequest) check(p *packet.Subscribe) error {
	c := r.conn
	r.codes = make([]packet.Code, len(p.Filters))
	levels := c.levels
	for i, f := range p.Filters {
		s, err := c.newSubscription(f, p.SubscriptionID)
		if err == nil && c.subscriptions[f.Text] == nil {
			if levels += mqtttopic.Levels(f.Text); levels > maxLevels {
				err = errTooManyLevels
			}
		}
		if err == nil {
			r.wanted = append(r.wanted, s)
			r.changes = append(r.changes, changeOf(s, f))
			continue
		}

		reason := reasonOf(err)
		if needsReconnect(err, reason) { // clients take a failure in SUBACK as final
			return err
		}
		r.codes[i] = reason.Code
		r.problem = cmp.Or(r.problem, reason.Text)
	}
	return nil
}

// store submits the changes, and waits until the listener has activated them at their position.
func (r *subscribeRequest) store() error {
	c := r.conn
	outcomes, err := c.change(c.ctx, r.changes)
	if err != nil {
		return err
	}

	position, err := c.listener.readPosition(c.ctx)
	if err != nil {
		return err
	}
	if err := c.listener.progress.Await(c.ctx, position); err != nil {
		return err
	}

	// The request may have had no position, or the node has missed its event.
	c.listener.stepping.Lock()
	defer c.listener.stepping.Unlock()
	r.activate(outcomes)
	return nil
}

// activate sends SUBACK, and starts the retained and the live messages at one position. Only the first call counts.
func (r *subscribeRequest) activate(outcomes []mqtttable.Outcome) {
	r.activation.Do(func() {
		c := r.conn
		getRetained := r.grant(outcomes)
		c.listener.live.add(r.added, func() {
			c.out.send(c.peer.SubAck(packet.TypeSubAck, r.packetID, r.codes, r.problem)) // [MQTT-3.8.4-1] [MQTT-3.8.4-2]
			c.waitlist.addRetained(getRetained)
		})
	})
}

// grant completes the codes, and returns the added subscriptions that get the retained messages.
func (r *subscribeRequest) grant(outcomes []mqtttable.Outcome) (getRetained []*subscription) {
	next := 0
	for i := range r.codes {
		if r.codes[i].Failed() {
			continue
		}
		s := r.wanted[next]
		change := &r.changes[next]
		outcome := outcomes[next]
		next++
		if refusal := refusals[outcome]; refusal != "" {
			r.codes[i] = packet.QuotaExceeded
			r.problem = cmp.Or(r.problem, refusal)
			continue
		}

		r.codes[i] = packet.Code(s.QoS) // [MQTT-3.8.4-7]
		r.added = append(r.added, s)
		if change.FeedExisting || (change.FeedNew && outcome != mqtttable.Existed) {
			getRetained = append(getRetained, s)
		}
	}
	return getRetained
}

// newSubscription returns what the client is granted.
func (c *connection) newSubscription(f packet.Filter, id uint32) (*subscription, error) {
	s := &subscription{conn: c, filter: f.Text, Subscription: mqtttable.Subscription{
		QoS: f.QoS, NoLocal: f.NoLocal || c.isBridge, RetainAsPublished: f.RetainAsPublished || c.isBridge, ID: id,
	}}

	if err := checkFilter(f.Text); err != nil {
		return nil, packet.InvalidFilter.Errorf("%s", errs.From(err).Message)
	}
	if err := c.authorizeSubscription(s); err != nil {
		return nil, err
	}

	previous := mqtttable.Whole
	if old := c.subscriptions[f.Text]; old != nil {
		previous = old.Coverage
	}
	s.Coverage = c.listener.service.coverageOf(s, previous)

	if mqtttopic.IsDivided(f.Text) {
		s.QoS = min(s.QoS, 1) // another consumer gets the message after a disconnect, so it may arrive twice
	}
	if queue, ok := s.queue(); ok {
		return s, c.listener.service.read(c.ctx, replica.Linearizable, func(view *state.View) error { return checkQueue(topology.Read(view), queue) })
	}
	return s, nil
}

// checkFilter rejects a valid filter that the listener cannot serve.
func checkFilter(text string) error {
	filter, shared := mqtttopic.CutShare(text)
	group, _, _ := strings.Cut(strings.TrimPrefix(text, mqtttopic.SharePrefix), "/")

	switch {
	case shared && (filter == "" || !mqtttopic.IsName(group)): // [MQTT-4.8.2-1] [MQTT-4.8.2-2]
		return errs.New(errs.InvalidArgument, "the shared subscription %.60q lacks its name or filter; use $share/NAME/FILTER", text)
	case mqtttopic.IsStatistic(filter):
		return errs.New(errs.InvalidArgument, "there are no statistics in $SYS/broker; read /metrics instead")
	}
	return mqtttopic.CheckSize(text)
}

func changeOf(s *subscription, f packet.Filter) mqtttable.Change {
	getsRetained := !mqtttopic.IsDivided(s.filter) // section 4.8.2
	return mqtttable.Change{
		Filter:       s.filter,
		Subscription: &s.Subscription,
		FeedNew:      getsRetained && f.RetainHandling != packet.SendRetainedNever,
		FeedExisting: getsRetained && f.RetainHandling == packet.SendRetainedAlways, // [MQTT-3.8.4-4]
	}
}

// change returns an outcome for each change.
func (c *connection) change(ctx context.Context, changes []mqtttable.Change) ([]mqtttable.Outcome, error) {
	if len(changes) == 0 {
		return nil, nil
	}
	result, err := c.call(ctx, mqtttable.Op{Backlog: c.backlog, Changes: changes})
	switch {
	case err != nil:
		return nil, err
	case result.Outcome == mqtttable.Stale:
		return nil, errTakenOver
	case result.Outcome == mqtttable.DiskFull:
		return nil, errDiskFull
	}
	return result.Changes, nil
}

func (c *connection) unsubscribe(p *packet.Subscribe) error {
	changes := make([]mqtttable.Change, len(p.Filters))
	for i, f := range p.Filters {
		changes[i].Filter = f.Text[:min(len(f.Text), mqtttopic.MaxBytes+1)] // a longer one does not exist either
		c.removeSubscription(f.Text)
	}
	c.followPermissions()

	outcomes, err := c.change(c.ctx, changes)
	if err != nil {
		return err
	}
	codes := make([]packet.Code, len(outcomes))
	for i, outcome := range outcomes {
		if outcome != mqtttable.Existed {
			codes[i] = packet.NoSubscriptionExisted
		}
	}
	c.out.send(c.peer.SubAck(packet.TypeUnsubAck, p.ID, codes, "")) // [MQTT-3.10.4-4] [MQTT-3.10.4-5]
	return nil
}

// restoreSubscriptions checks the subscriptions of a resumed session again. One that is not permitted now
// stays, but gets no messages. A shared one is deleted, since it would take those of the other members.
func (c *connection) restoreSubscriptions(ctx context.Context, stored []*subscription, connAck []byte) error {
	var changes []mqtttable.Change
	kept := stored[:0]
	isMember := false
	for _, s := range stored {
		err := c.authorizeSubscription(s)
		if err != nil && !errs.Has(err, errs.Forbidden) {
			return err
		}
		if err != nil {
			s.granted = nil
		}
		if err != nil && s.Group != 0 {
			changes = append(changes, mqtttable.Change{Filter: s.filter})
			continue
		}

		kept = append(kept, s)
		isMember = isMember || s.Group != 0
		if coverage := c.listener.service.coverageOf(s, s.Coverage); coverage != s.Coverage {
			s.Coverage = coverage
			changes = append(changes, mqtttable.Change{Filter: s.filter, Subscription: &s.Subscription, IsResumed: true})
		}
	}
	if _, err := c.change(ctx, changes); err != nil {
		return err
	}

	end, err := c.announce(kept)
	defer end()
	if err != nil {
		return err
	}

	c.listener.stepping.Lock()
	c.listener.live.add(kept, func() {
		c.out.send(connAck)
		c.waitlist.resumeRetained(kept)
	})
	c.listener.stepping.Unlock()

	c.adoptSubscriptions(kept)
	if isMember {
		c.storeAck(mqtttable.Ack{}) // so it joins its groups
	}
	return nil
}

// adoptSubscriptions records the subscriptions that have become live, and starts their consumers.
func (c *connection) adoptSubscriptions(added []*subscription) {
	for _, s := range added {
		if old := c.subscriptions[s.filter]; old != nil {
			c.count(old, -1)
			old.stop()
		}
		c.subscriptions[s.filter] = s
		c.count(s, 1)

		if queue, ok := s.queue(); ok {
			s.stop = c.startConsumer(s, queue)
		} else {
			s.stop = c.listener.service.bus.subscribe(s.filter)
		}
	}
	c.subscribed.Store(int64(len(c.subscriptions)))
	c.followPermissions()
}

func (c *connection) removeSubscription(filter string) {
	if s := c.subscriptions[filter]; s != nil {
		delete(c.subscriptions, filter)
		c.listener.live.remove(s)
		c.waitlist.stopRetained(filter)
		c.count(s, -1)
		s.stop()
		c.subscribed.Add(-1)
	}
}

// uncheckedSubscriptions is how many a client gets on a full heap.
const uncheckedSubscriptions = 16

// announce asks NATS for the messages of subscriptions that are about to be added, until end is called.
// It fails when the heap is full, and end is valid regardless.
func (c *connection) announce(all []*subscription) (end func(), err error) {
	var stops []func()
	for i, s := range all {
		if len(c.subscriptions)+i >= uncheckedSubscriptions {
			if err = memory.CheckHeap(); err != nil {
				break
			}
		}
		if _, isQueue := s.queue(); !isQueue {
			stops = append(stops, c.listener.service.bus.subscribe(s.filter))
		}
	}
	if len(stops) > 0 {
		c.listener.service.bus.flush()
	}

	return func() {
		for _, stop := range stops {
			stop()
		}
	}, err
}

// count adds a subscription to the connection's levels and permissions, or takes it off.
func (c *connection) count(s *subscription, delta int) {
	c.levels += delta * mqtttopic.Levels(s.filter)
	for _, d := range s.granted {
		c.granted[d] += delta
		if c.granted[d] == 0 {
			delete(c.granted, d)
		}
	}
}
