package mqtt

import (
	"slices"
	"sync"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
)

// witness tells the log up to which position this node's clients were connected. A will replaces the messages
// that were retained until then, and no later one.
type witness struct {
	listener *Listener

	mu         sync.Mutex
	willTopics map[string]int // how many connections have a retained will on each

	// A node that was frozen or cut off learns late which of its connections have closed. Until absentUntil,
	// it vouches only for the position before that.
	absentFrom, absentUntil uint64
}

func (w *witness) now() uint64 { return uint64(w.listener.service.deps.Clock.Now().UnixMilli()) }

// count adds or removes a connection, given the topic of its retained will or "".
func (w *witness) count(topic string, delta int) {
	if topic == "" {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.willTopics[topic] += delta
	if w.willTopics[topic] == 0 {
		delete(w.willTopics, topic)
	}
}

// observe looks at a command before the node's position moves past it.
func (w *witness) observe(changes *mqtttable.Changes) {
	if w.now() > changes.Time+mqtttable.UsualLag {
		w.noteAbsence()
	}

	// If this node dies, its last batch shows that it has outlived the message.
	l := w.listener
	if changes.Mark.Source != l.bypass.source && w.hasWillOn(changes.Retained) {
		if c := l.anyClient(); c != nil {
			c.storeAck(mqtttable.Ack{})
		}
	}
}

func (w *witness) hasWillOn(topics []string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(topics, func(topic string) bool { return w.willTopics[topic] > 0 })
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
	if !c.keepWill || c.willTopic == "" {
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
