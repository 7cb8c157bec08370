package simulation

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/internal/sleep"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
)

func TestMQTTSurvives50KillsAndPartitions(t *testing.T) {
	schedule := func(r *rand.Rand) (faults []fault) {
		for _, i := range r.Perm(50) {
			f := newFault(r, killsAndPartitions[i%len(killsAndPartitions)])
			f.calm = time.Second
			if i < len(killsAndPartitions) {
				f.length = 35 * time.Second // outlasts the lease of a listener
			}
			faults = append(faults, f)
		}
		return faults
	}

	for _, seed := range seeds(t, 1) {
		simulate(t, seed, scenario{workloads: []string{"mqtt"}, schedule: schedule})
	}
}

const (
	meters     = "meters" // the first level of all MQTT topics, NekoQ's topic, and its queue
	allMeters  = meters + "/#"
	v311, v5   = 4, 5
	retainedIn = 4 // one message in so many is retained
)

// startMQTT checks that no acknowledged message or retained value is lost, that a message with QoS 2 arrives
// once, and that a session gets the messages of each publisher in order.
func startMQTT(w *workload) (check func()) {
	f := &mqttFlow{w: w, sent: map[reading]bool{}, retained: map[string]reading{}, handled: map[string]map[reading]bool{}}
	(&messageFlow{w: w}).createQueue(meters)

	for _, s := range []subscriber{
		{version: v311, filter: allMeters, qos: 2},
		{version: v311, filter: allMeters, qos: 1, travels: true},
		{version: v5, filter: allMeters, qos: 2, receiveMaximum: 3},
		{version: v5, filter: allMeters, qos: 2, travels: true},
		{version: v311, filter: "$share/g/" + allMeters, qos: 1, travels: true},
		{version: v5, filter: "$share/g/" + allMeters, qos: 1, receiveMaximum: 2},
		{version: v311, filter: "$queue/" + meters, qos: 1, travels: true},
		{version: v5, filter: "$queue/" + meters, qos: 1, receiveMaximum: 2},
	} {
		f.subscribe(&s)
	}
	f.publish(v311)
	f.publish(v5)

	reader := w.newHost("mqtt-reader")
	reader.repeat(3*time.Second, func(ctx context.Context, _ string) {
		reader.note(f.readRetained(ctx, reader), "read the retained values")
	})
	return f.check
}

// reading is the payload of a message. Each publisher numbers its own from 1.
type reading struct {
	publisher string
	number    int
}

func (r reading) String() string { return fmt.Sprint(r.publisher, " ", r.number) }

// mqttFlow follows messages from publishers to subscribers.
type mqttFlow struct {
	w                           *workload
	resumed, resent, duplicates atomic.Int64

	mu       sync.Mutex
	sent     map[reading]bool   // whether it is acknowledged
	retained map[string]reading // by topic, the last one that is acknowledged
	// handled has the messages that each audience has acknowledged. That is a session, or all that share a filter.
	handled map[string]map[reading]bool
}

// parse returns the payload of a message that must have been sent.
func (f *mqttFlow) parse(m mqtt.Message) (r reading) {
	_, _ = fmt.Sscan(m.Payload, &r.publisher, &r.number)

	f.mu.Lock()
	defer f.mu.Unlock()
	if _, exists := f.sent[r]; !exists || !strings.HasPrefix(m.Topic, meters+"/"+r.publisher+"/") {
		f.w.Errorf("nobody sent %+v", m)
	}
	return r
}

// publisher sends bursts of messages without waiting for their acknowledgements.
type publisher struct {
	*device
	count   int
	flights []*flight // in the order of sending
}

type flight struct {
	mqtt.Message
	reading  reading
	id       uint16
	released bool // PUBREC has arrived
}

func (f *mqttFlow) publish(version byte) {
	p := &publisher{device: f.newDevice("mqtt-publisher", version, 0)}
	require.NoError(f.w, p.createSession(func(*mqtt.Client) error { return nil }))
	p.serve(func(ctx context.Context) error { return p.visit(ctx, p) })
}

func (p *publisher) resume(c *mqtt.Client) error {
	for _, f := range p.flights {
		f.Dup = true
		p.flow.resent.Add(1)
		p.note(nil, "repeat %s: released=%t", f.reading, f.released)
		if err := f.send(c); err != nil {
			return err
		}
	}
	return nil
}

func (f *flight) send(c *mqtt.Client) error {
	if f.released {
		return c.Ack(mqtt.PubRel, f.id, 0)
	}
	return c.Publish(f.id, f.Message)
}

func (p *publisher) pause() time.Duration { return between(p.rand, 0, 2*time.Second) }

func (p *publisher) act(c *mqtt.Client) error {
	const maxFlights = 12
	for range min(1+p.rand.IntN(3), maxFlights-len(p.flights)) {
		if p.w.stopping.Load() {
			break
		}
		if err := p.newFlight().send(c); err != nil {
			return err
		}
	}
	return nil
}

// newFlight takes the lowest free packet ID, so that a server that remembers one too long loses a message.
func (p *publisher) newFlight() *flight {
	p.count++
	f := &flight{reading: reading{p.name, p.count}, id: 1}
	for p.indexOf(f.id) >= 0 {
		f.id++
	}
	p.flights = append(p.flights, f)

	// A topic has one QoS, or else a repeat with QoS 1 could replace a later retained value with QoS 2.
	f.QoS, f.Retain, f.Payload = pick[byte](p.rand, 1, 2), p.rand.IntN(retainedIn) == 0, f.reading.String()
	f.Topic = fmt.Sprintf("%s/%s/%d/%d", meters, p.name, f.QoS, p.rand.IntN(4))
	p.note(nil, "publish %s to %s: id=%d retain=%t", f.reading, f.Topic, f.id, f.Retain)

	p.flow.mu.Lock()
	defer p.flow.mu.Unlock()
	p.flow.sent[f.reading] = false
	return f
}

func (p *publisher) indexOf(id uint16) int {
	return slices.IndexFunc(p.flights, func(f *flight) bool { return f.id == id })
}

func (p *publisher) receive(c *mqtt.Client, ack mqtt.Packet) error {
	i := p.indexOf(ack.ID)
	if i < 0 || ack.Type != p.flights[i].awaits() || (ack.Code != 0 && ack.Type != mqtt.PubComp) { // a repeated PUBREL finds no ID
		return p.violation("got the unexpected packet %+v", ack)
	}

	f := p.flights[i]
	if ack.Type != mqtt.PubComp {
		p.note(nil, "%s is acknowledged", f.reading)
		p.flow.acknowledge(f)
	}
	if ack.Type == mqtt.PubRec {
		f.released = true
		return f.send(c)
	}
	p.flights = slices.Delete(p.flights, i, i+1)
	return nil
}

func (f *flight) awaits() byte {
	switch {
	case f.released:
		return mqtt.PubComp
	case f.QoS == 2:
		return mqtt.PubRec
	}
	return mqtt.PubAck
}

func (f *mqttFlow) acknowledge(m *flight) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.sent[m.reading] = true
	if m.Retain {
		f.retained[m.Topic] = m.reading
	}
}

// subscriber subscribes once. It acknowledges after a delay, so that faults find deliveries in flight.
type subscriber struct {
	version, qos   byte
	filter         string
	receiveMaximum int  // 0 for none
	travels        bool // it is often away for a while

	*device
	audience   string
	last       map[string]int     // by publisher, the highest number that has arrived
	unreleased map[uint16]reading // the messages with QoS 2 that await PUBREL

	// These fields last for one connection.
	unanswered []mqtt.Packet
	inFlight   int
}

func (s *subscriber) isShared() bool { return s.filter != allMeters }

func (f *mqttFlow) subscribe(s *subscriber) {
	s.device, s.last, s.unreleased = f.newDevice("mqtt-subscriber", s.version, s.receiveMaximum), map[string]int{}, map[uint16]reading{}
	s.audience = s.name
	if s.isShared() {
		s.audience = s.filter
	}
	f.handled[s.audience] = map[reading]bool{}
	require.NoError(f.w, s.createSession(func(c *mqtt.Client) error { return subscribeTo(c, s.filter, s.qos) }))

	s.serve(func(ctx context.Context) error {
		if s.travels && !f.w.stopping.Load() && s.rand.IntN(3) == 0 {
			sleep.For(ctx, between(s.rand, time.Second, 15*time.Second))
		}
		return s.visit(ctx, s)
	})
}

func subscribeTo(c *mqtt.Client, filter string, qos byte) error {
	if err := c.Subscribe(1, nil, qos, filter); err != nil {
		return err
	}

	ack, err := c.Next()
	if err == nil && !slices.Equal(ack.Codes, []byte{qos}) {
		return fmt.Errorf("the response to SUBSCRIBE is %+v", ack)
	}
	return err
}

func (s *subscriber) resume(*mqtt.Client) error {
	s.unanswered, s.inFlight = nil, 0
	return nil
}

func (s *subscriber) receive(_ *mqtt.Client, p mqtt.Packet) error {
	s.unanswered = append(s.unanswered, p)
	if p.Type == mqtt.PubRel {
		s.note(nil, "release id=%d", p.ID)
		delete(s.unreleased, p.ID)
		return nil
	}
	if p.Type != mqtt.Publish || p.QoS == 0 || p.QoS > s.qos {
		return s.violation("got the unexpected packet %+v", p)
	}

	s.inFlight++
	if s.receiveMaximum > 0 && s.inFlight > s.receiveMaximum {
		return s.violation("has %d unacknowledged messages, over its Receive Maximum", s.inFlight)
	}

	r := s.flow.parse(p.Message)
	s.note(nil, "receive %s: qos=%d id=%d dup=%t", r, p.QoS, p.ID, p.Dup)
	if !s.isShared() {
		s.checkArrival(r, p)
	}
	return nil
}

// checkArrival relies on publishers that never give up: a gap in their numbers is a loss, or a change of order.
func (s *subscriber) checkArrival(r reading, p mqtt.Packet) {
	earlier, isRepeat := s.unreleased[p.ID]
	last := s.last[r.publisher]
	switch {
	case isRepeat && (r != earlier || !p.Dup):
		s.w.Errorf("%s got %s with dup=%t and the packet ID of %s", s.name, r, p.Dup, earlier)
	case r.number > last+1:
		s.w.Errorf("%s got %s right after number %d", s.name, r, last)
	case r.number <= last && p.QoS == 2 && !isRepeat:
		s.w.Errorf("%s got %s twice with QoS 2", s.name, r)
	case r.number <= last:
		s.flow.duplicates.Add(1)
	default:
		s.record(nil, "%s is in order", r)
	}

	s.last[r.publisher] = max(last, r.number)
	if p.QoS == 2 {
		s.unreleased[p.ID] = r
	}
}

func (s *subscriber) pause() time.Duration { return between(s.rand, 0, 300*time.Millisecond) }

func (s *subscriber) act(c *mqtt.Client) error {
	for _, p := range s.unanswered {
		response := mqtt.PubComp
		if p.Type == mqtt.Publish {
			response = map[byte]byte{1: mqtt.PubAck, 2: mqtt.PubRec}[p.QoS]
			s.flow.handle(s.audience, s.flow.parse(p.Message))
		}
		if response != mqtt.PubRec {
			s.inFlight = max(s.inFlight-1, 0) // an earlier connection may have got the PUBLISH
		}

		if err := c.Ack(response, p.ID, 0); err != nil {
			return err
		}
	}
	s.unanswered = nil
	return nil
}

func (f *mqttFlow) handle(audience string, r reading) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.handled[audience][r] = true
}

// readRetained checks that a new session gets each retained value that was acknowledged before, or a later one.
func (f *mqttFlow) readRetained(ctx context.Context, a *actor) error {
	f.mu.Lock()
	missing := maps.Clone(f.retained)
	f.mu.Unlock()

	c, _, err := a.connectMQTT(ctx, mqtt.Options{Version: pick[byte](a.rand, v311, v5), ID: a.name})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := subscribeTo(c, allMeters, pick[byte](a.rand, 0, 1)); err != nil {
		return err
	}

	for len(missing) > 0 {
		p, err := c.Next()
		if err != nil {
			return fmt.Errorf("%v are missing: %w", missing, err)
		}
		if !p.Retain {
			continue
		}

		if r := f.parse(p.Message); r.number < missing[p.Topic].number {
			f.w.Errorf("%s retains %s, although %s was acknowledged", p.Topic, r, missing[p.Topic])
		}
		delete(missing, p.Topic)
	}
	return nil
}

func (f *mqttFlow) check() {
	wait.NoError(f.w, "every message is acknowledged and handled", f.findMissing)
	reader := f.w.newHost("mqtt-reader")
	wait.NoError(f.w, "all retained values arrive", func() error { return f.readRetained(f.w.Context(), reader) })
	wait.For(f.w, "the queue is empty", func() bool {
		queue, err := f.w.admin.MQ().GetQueue(f.w.Context(), meters)
		return err == nil && queue.Groups[0].Waiting+queue.Groups[0].Held+queue.Groups[0].Delayed == 0
	})

	f.mu.Lock()
	defer f.mu.Unlock()
	assert.NotEmpty(f.w, f.retained, "no value was retained")
	assert.Positive(f.w, f.resent.Load(), "no publisher had to repeat a packet")
	assert.Positive(f.w, f.duplicates.Load(), "no delivery was repeated")
	f.w.Logf("MQTT: %d acknowledged messages for each of %d audiences, %d retained topics, %d resumed sessions, %d packets repeated by publishers, %d repeated deliveries",
		len(f.sent), len(f.handled), len(f.retained), f.resumed.Load(), f.resent.Load(), f.duplicates.Load())
}

func (f *mqttFlow) findMissing() error {
	f.mu.Lock()
	defer f.mu.Unlock()

	for r, acknowledged := range f.sent {
		if !acknowledged {
			return fmt.Errorf("%s was never acknowledged", r)
		}
		for audience, handled := range f.handled {
			if !handled[r] {
				return fmt.Errorf("%s was acknowledged, but never handled by %s", r, audience)
			}
		}
	}
	return nil
}
