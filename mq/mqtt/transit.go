package mqtt

import (
	"sync"

	"nekoq/mq/internal/buffers"
)

// maxTransitBytes limits the messages in transit.
const maxTransitBytes = 64 << 20

// transit is the memory of the messages of QoS 0 that wait for the log, and belong to no connection.
type transit struct {
	mu     sync.Mutex
	memory buffers.Reservation
}

// reserve charges a message until release is called, unless there is no room for it.
func (t *transit) reserve(m *message) (release func(), ok bool) {
	size := m.memoryBytes()
	return func() { t.add(-size) }, t.add(size)
}

func (t *transit) add(n int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	isFull := n > 0 && t.memory.Used >= maxTransitBytes
	return !isFull && t.memory.Add(n)
}

// memoryBytes estimates what a message takes while it waits.
func (m *message) memoryBytes() int {
	return len(m.Topic) + len(m.subject) + len(m.Properties) + len(m.Payload) + requestOverhead
}
