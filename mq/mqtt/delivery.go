package mqtt

import (
	"math"
	"sync"

	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// delivery is how far a connection has sent what the state has for its session.
type delivery struct {
	mu      sync.Mutex
	paused  bool // a CONNACK [MQTT-3.2.0-1] or SUBACK must come first
	stopped bool

	next    uint64 // the sequence of the next entry
	unsent  uint64 // the first one that no earlier connection has sent
	credit  int    // how many more messages the client takes without acknowledging one [MQTT-3.3.4-9]
	blocked bool   // a message waits for an acknowledgement
	flights map[uint16]*flight

	pending    pendingTopics
	superseded supersededTopics // nil unless a late scan waits

	// For the messages of queues.
	held        int
	lastQueueID uint16
	creditFreed wake.Broadcast
	settlements map[settlement][]string // receipts
	settled     chan struct{}           // wakes keepHolds; nil until that runs
}

// flight is a message whose packet ID is in use. For an entry, that lasts until its acknowledgement is stored.
type flight struct {
	sequence   uint64
	hold       *hold       // nil for an entry
	awaits     packet.Type // 0 while an acknowledgement is being stored
	isSent     bool        // on this connection
	usesCredit bool
}

func firstAck(e *mqtttable.Entry) packet.Type {
	switch {
	case e.Received:
		return packet.TypePubComp
	case e.QoS == 2:
		return packet.TypePubRec
	}
	return packet.TypePubAck
}

// loadFlights finds what earlier connections have sent, which the client may acknowledge before it is repeated.
// It is repeated with the same packet ID [MQTT-4.4.0-1].
func (c *connection) loadFlights(view *state.View, unsent uint64) error {
	d := &c.delivery
	d.mu.Lock()
	defer d.mu.Unlock()

	d.unsent = unsent
	d.flights = map[uint16]*flight{}
	return mqtttable.ScanEntries(view, c.backlog, 0, unsent, func(sequence uint64, e *mqtttable.Entry) bool {
		if id := e.PacketID(sequence); e.QoS > 0 && d.flights[id] == nil {
			d.flights[id] = &flight{sequence: sequence, awaits: firstAck(e)}
		}
		return true
	})
}

// setPaused stops or continues the deliveries. What is ready then precedes the response to the next packet.
func (c *connection) setPaused(paused bool) {
	c.delivery.mu.Lock()
	c.delivery.paused = paused
	c.delivery.mu.Unlock()
	c.pump()
}

// stop gives back the messages of queues, and returns the first sequence that no connection has sent.
func (d *delivery) stop() (unsent uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.stopped = true
	d.settleAll(api.Retry, queuetable.ReasonDisconnected)
	wake.Notify(d.settled)
	if d.flights == nil { // the handshake failed
		return math.MaxUint64
	}
	return max(d.next, d.unsent)
}

// sendEntry returns false if the entry has to wait.
func (s *sender) sendEntry(sequence uint64, e *mqtttable.Entry) (done bool) {
	d := &s.delivery
	id := e.PacketID(sequence)
	f := d.flights[id]
	isIDInUse := f != nil && (f.sequence != sequence || f.hold != nil) // [MQTT-2.2.1-4]
	isRepeat := sequence < d.unsent
	isExpired := !isRepeat && e.IsExpired(s.view, s.now)      // only an unsent message expires [MQTT-3.3.2-5] [MQTT-4.3.3-7]
	lacksCredit := !e.Received && !isExpired && d.credit == 0 // a PUBREL needs none [MQTT-4.9.0-2]
	switch {
	case e.QoS == 0:
	case isIDInUse || lacksCredit:
		d.blocked = true
		return false
	case f == nil:
		f = &flight{sequence: sequence, awaits: firstAck(e)}
	case f.isSent || f.awaits == 0: // the client has responded to an earlier connection's copy
		return true
	}

	if e.Received { // the PUBLISH is not sent again [MQTT-4.3.3-6]
		s.out.send(s.peer.Ack(packet.TypePubRel, id, packet.Reason{}))
		f.isSent = true
		d.flights[id] = f
		return true
	}

	result := skipped
	if !isExpired {
		result = s.send(e, id, isRepeat)
	}
	switch {
	case result == postponed:
		return false
	case result != sent || e.QoS == 0:
		if e.QoS > 0 {
			f.awaits = 0
			d.flights[id] = f
		}
		if result == declined {
			s.storeAck(mqtttable.Ack{Declined: []uint64{sequence}})
		} else {
			s.storeAck(mqtttable.Ack{Done: []uint64{sequence}})
		}
	default:
		f.isSent = true
		f.usesCredit = true
		d.flights[id] = f
		d.credit--
	}
	return true
}

// sendResult is what became of a stored message.
type sendResult int

const (
	sent      sendResult = iota
	skipped              // the client never gets it
	declined             // it is for another member of the shared subscription
	postponed            // the output lacks room
)

func (s *sender) send(e *mqtttable.Entry, id uint16, isRepeat bool) sendResult {
	service := s.listener.service
	content := &e.Content
	options := &e.Options
	m, err := content.Read(s.view)
	if err == nil {
		err = service.toRead(m.Topic).check(s.connection)
	}

	// A filter may match more than its user may read.
	if errs.Has(err, errs.Forbidden) && e.Loan == nil {
		return skipped
	}
	if errs.Has(err, errs.Forbidden) {
		return s.passOn(e, droppedForbidden, m.Topic, err)
	}
	if err != nil {
		s.err = err
		return postponed
	}

	expiry := secondsUntil(stored.DueAt(s.view, content.Since, content.Expires), s.now)
	p := &packet.Publish{
		Topic:      m.Topic,
		QoS:        options.QoS,
		Retain:     options.Retain,
		Dup:        isRepeat && options.QoS > 0, // [MQTT-3.3.1-1] [MQTT-3.3.1-2]
		ID:         id,
		Payload:    m.Payload,
		Properties: propertiesFor(m.Properties, expiry, options.IDs),
	}
	switch size := s.peer.PublishSize(p); {
	case !s.peer.Accepts(size): // [MQTT-3.1.2-25]
		return s.passOn(e, droppedTooLarge, p.Topic, errTooLarge)
	case !s.out.offerStored(p, size):
		return postponed
	}

	s.delivery.superseded.add(m.Topic, e)
	return sent
}

// passOn handles a message that the client cannot take. It is dropped unless another member can get it.
func (s *sender) passOn(e *mqtttable.Entry, reason, topic string, cause error) sendResult {
	mayDecline := e.Loan != nil
	if !mayDecline || !e.CanPassOn(s.view, s.backlog) {
		s.listener.service.metrics.drop(reason, topic, cause)
	}

	if mayDecline {
		return declined
	}
	return skipped
}
