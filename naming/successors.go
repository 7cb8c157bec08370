package naming

import (
	"context"
	"sync"

	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
)

// An instance belongs to the client that registered it last. This file keeps the process that it has replaced
// from changing it.

const (
	// recentCapacity is the number of entries that a recentMap keeps at least.
	recentCapacity = 20_000
	// nativeDoor is the listener's name in the principals of the client port.
	nativeDoor = "native"
)

// clientMemory holds what a request does not say about its client, but earlier requests to this node did.
type clientMemory struct {
	registry *registry.Registry

	mu           sync.Mutex
	byConnection recentMap[string] // the client ID that a connection to the client port has used last
}

// recordConnection remembers the client of a connection to the client port. Proxies share HTTP connections.
func (m *clientMemory) recordConnection(ctx context.Context, client string) {
	if p := auth.FromContext(ctx); p.Door == nativeDoor && client != "" {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.byConnection.put(p.Addr, client)
	}
}

// clientOfConnection returns the client ID that the caller's connection has used, or "".
func (m *clientMemory) clientOfConnection(ctx context.Context) string {
	p := auth.FromContext(ctx)
	if p.Door != nativeDoor {
		return ""
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	client, _ := m.byConnection.get(p.Addr)
	return client
}

// actingClient returns the client on whose behalf a request changes an instance, or "" if it is an operator's.
// Older Go SDKs name no client, so their connection identifies a process whose instance was replaced.
func (m *clientMemory) actingClient(ctx context.Context, host hostName, named, area, lower, id string) string {
	if named != "" {
		return host.client(named)
	}

	if client := m.clientOfConnection(ctx); client != "" && m.registry.WasReplaced(client, area, lower, id) {
		return client
	}
	return ""
}

// rejectReplaced returns a conflict if an instance exists, and belongs to another client than the given one.
func (c *catalog) rejectReplaced(client, area, lower, id string) error {
	if client == "" {
		return nil
	}

	holder := c.registry.ClientOf(area, lower, id)
	exists := holder != ""
	if x := c.directory().Instance(area, lower, id); x != nil {
		holder, exists = x.Client, true
	}
	if !exists || holder == client {
		return nil
	}
	return table.ErrReplaced(client, lower, id)
}

// recentMap is a map of bounded size, which forgets the entries that were not stored for longest.
type recentMap[V any] struct{ current, previous map[string]V }

func (m *recentMap[V]) put(key string, value V) {
	if m.current == nil || len(m.current) >= recentCapacity {
		m.previous, m.current = m.current, map[string]V{}
	}
	m.current[key] = value
}

func (m *recentMap[V]) get(key string) (V, bool) {
	if value, ok := m.current[key]; ok {
		return value, true
	}
	value, ok := m.previous[key]
	return value, ok
}
