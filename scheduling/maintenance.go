package scheduling

import (
	"context"
	"sync"
)

// maintenanceState records whether this node is in maintenance, during which it accepts no new runs.
type maintenanceState struct {
	mu   sync.Mutex
	on   bool
	stop context.CancelFunc // cancels the current acceptContext
}

// Rest turns maintenance mode on or off. In maintenance the node accepts no new runs, but finishes its
// active ones. Rest does not wait for them.
func (s *Service) Rest(on bool) { s.maintenance.set(on) }

func (m *maintenanceState) set(on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.on = on
	if on && m.stop != nil {
		m.stop()
	}
}

func (m *maintenanceState) isOn() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.on
}

// acceptContext returns a context that ends when this node must stop accepting runs, for maintenance or shutdown.
func (m *maintenanceState) acceptContext(draining context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := context.WithCancel(draining)

	m.mu.Lock()
	defer m.mu.Unlock()
	m.stop = stop
	if m.on {
		stop()
	}
	return ctx, stop
}
