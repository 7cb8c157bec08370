package mqtt

import (
	"slices"
	"sync"
	"sync/atomic"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
)

// witness tells the log up to which position this node's clients were connected. A will replaces the messages
// that were retained until then, and no later one.
type witness struct {
	listener *Listener

	mu         sync.Mutex
	willTopics map[string]*willTopic

	// A node that was frozen or cut off learns late which of its connections have closed. Until absentUntil,
	// it vouches only for the position before that.
	absentFrom, absentUntil uint64
}

func (w *witness) now() uint64 { return uint64(w.listener.service.deps.Clock.Now().UnixMilli()) }

// willTopic is a topic on which connections of this node have a retained will.
type willTopic struct {
	name        string
	connections int
	succeeded   atomic.Uint64 // the position after a successor's latest message
}

// add records a connection that has a retained will on a topic.
func (w *witness) add(name string) *willTopic {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.willTopics[name] == nil {
		w.willTopics[name] = &willTopic{name: name}
	}
	w.willTopics[name].connections++
	return w.willTopics[name]
}

// remove undoes add. The topic may be nil.
func (w *witness) remove(topic *willTopic) {
	if topic == nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	topic.connections--
	if topic.connections == 0 {
		delete(w.willTopics, topic.name)
	}
}

// notePacket records that a client was heard. The first packet after the message of a successor goes into the log,
// since that learns nothing else of a connection that ends by a takeover or with its node.
func (w *witness) notePacket(c *connection) {
	before := max(c.heard, c.connected)
	c.heard = w.listener.progress.Position()
	if c.willTopic == nil {
		return
	}

	if succeeded := c.willTopic.succeeded.Load(); before < succeeded && succeeded <= c.heard {
		if w.isAbsent() { // the packet may be old, so the next one must tell
			c.heard = before
		} else {
			c.storeAck(mqtttable.Ack{Heard: c.heard})
		}
	}
}

func (w *witness) isAbsent() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now() <= w.absentUntil
}

// observe looks at a command before the node's position moves past it.
func (w *witness) observe(changes *mqtttable.Changes) {
	if w.now() > changes.Time+mqtttable.UsualLag {
		w.noteAbsence()
	}

	w.noteSuccessors(changes)

	// If this node dies, its last batch shows that it has outlived the message.
	l := w.listener
	if changes.Mark.Source != l.bypass.source && w.hasWillOn(changes.Retained) {
		if c := l.anyClient(); c != nil {
			c.storeAck(mqtttable.Ack{})
		}
	}
}

func (w *witness) noteSuccessors(changes *mqtttable.Changes) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range changes.Succeeded {
		if topic := w.willTopics[name]; topic != nil {
			topic.succeeded.Store(changes.Position)
		}
	}
}

func (w *witness) hasWillOn(topics []string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(topics, func(topic string) bool { return w.willTopics[topic] != nil })
}

func (w *witness) noteAbsence() {
	w.mu.Lock()
	defer w.mu.Unlock()

	now := w.now()
	if now > w.absentUntil {
		w.absentFrom = w.listener.progress.Position()
	}
	w.absentUntil = now + mqtttable.UsualLag
}

// lastSeen returns how long a connection has lasted that ends now, or nil if no retained will depends on that.
func (w *witness) lastSeen(c *connection, cause error) *mqtttable.LastSeen {
	if !c.keepWill || c.willTopic == nil {
		return nil
	}

	now := w.now()
	seen := &mqtttable.LastSeen{Position: w.listener.progress.Position(), ClosedAt: now}
	if c.in.hasTimedOut || reasonOf(cause).Code == packet.KeepAliveTimeout { // the client may have been gone since its last packet
		seen = &mqtttable.LastSeen{Position: c.heard}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if now <= w.absentUntil {
		seen.Position = min(seen.Position, max(w.absentFrom, c.connected))
		seen.ClosedAt = 0
	}
	seen.Heard = min(c.heard, seen.Position)
	return seen
}
