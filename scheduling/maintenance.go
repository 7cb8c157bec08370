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
func (s *Service) Rest(on bool) {
	m := &s.maintenance
	m.mu.Lock()
	defer m.mu.Unlock()
	m.on = on
	if on && m.stop != nil {
		m.stop()
	}
}

func (s *Service) inMaintenance() bool {
	s.maintenance.mu.Lock()
	defer s.maintenance.mu.Unlock()
	return s.maintenance.on
}

// acceptContext returns a context that ends when this node must stop accepting runs, for maintenance or shutdown.
func (s *Service) acceptContext() (context.Context, context.CancelFunc) {
	ctx, stop := context.WithCancel(s.draining)
	m := &s.maintenance
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stop = stop
	if m.on {
		stop()
	}
	return ctx, stop
}
