package order

import (
	"context"
	"sync"
	"time"

	"nekoq/internal/wake"
)

// MarkTimeout is how long the log waits for a mark.
const MarkTimeout = 2 * time.Second

// Marks records how far the messages of the other nodes have arrived over NATS. A node sends a numbered mark there
// before a command that must not overtake them. The zero value is ready to use, also concurrently.
type Marks struct {
	mu      sync.Mutex
	sources map[uint64]*source
	arrived wake.Broadcast
}

// source is another node's listener.
type source struct {
	arrived   uint64 // its latest mark that has
	overtaken uint64 // its latest mark that the log has not waited for
	isSilent  bool   // nothing has arrived since then
}

// source creates the entry if it is missing. The caller holds mu.
func (m *Marks) source(id uint64) *source {
	if m.sources == nil {
		m.sources = map[uint64]*source{}
	}
	if m.sources[id] == nil {
		m.sources[id] = &source{}
	}
	return m.sources[id]
}

// Arrive records a mark, or a message that follows it. It returns false for a message that the log has overtaken.
func (m *Marks) Arrive(from, mark uint64) (isInOrder bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	s := m.source(from)
	s.isSilent = false
	if mark > s.arrived {
		s.arrived = mark
		m.arrived.Notify()
	}
	return mark >= s.overtaken
}

// Await waits for a mark. A source that NATS does not reach delays the log only once.
func (m *Marks) Await(ctx context.Context, from, mark uint64) {
	ctx, cancel := context.WithTimeout(ctx, MarkTimeout)
	defer cancel()

	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.source(from)
	for s.arrived < mark {
		if s.isSilent || ctx.Err() != nil {
			s.overtaken = max(s.overtaken, mark)
			s.isSilent = true
			return
		}

		arrived := m.arrived.Next()
		m.mu.Unlock()
		wake.Wait(ctx, arrived)
		m.mu.Lock()
	}
}
