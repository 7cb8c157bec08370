package naming

import (
	"context"
	"math"
	"sync"
	"time"

	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// An instance belongs to the client that registered it last. This file keeps the process that it has replaced
// from changing it.

const (
	// restoreWindow is how long after register_again a client's registration counts as its response.
	restoreWindow = time.Minute
	// recentCapacity is the number of entries that a recentMap keeps at least.
	recentCapacity = 20_000
	// nativeDoor is the listener's name in the principals of the client port.
	nativeDoor = "native"
)

// clockToRestore returns the value of Registration.Restores for a version that a client has sent.
func clockToRestore(v registry.Version) uint64 {
	if v.String() == withheldToken {
		return 0
	}
	return min(v.Clock, math.MaxInt64)
}

// restoreTokens sets Restores in registrations from the tokens of the earlier ones, if the client has sent them.
func restoreTokens(list []registry.Registration, tokens []string) error {
	for i, token := range tokens {
		v, ok := registry.ParseVersion(token)
		if !ok {
			return errs.Invalid("tokens", token, "the tokens that the registration returned")
		}
		list[i].Restores = clockToRestore(v)
	}
	return nil
}

// clientMemory holds what a request does not say about its client, but earlier requests to this node did.
type clientMemory struct {
	registry *registry.Registry
	clock    clock.Clock

	mu           sync.Mutex
	restores     recentMap[restore] // by client ID and user
	byConnection recentMap[string]  // the client ID that a connection to the client port has used last
}

// restore is a register_again that this node has returned.
type restore struct {
	latest uint64 // the clock of the client's latest registration
	at     time.Time
}

// expectRestore records that a client with the given versions was told to register again.
func (m *clientMemory) expectRestore(ctx context.Context, client string, versions []registry.Version) {
	asked := restore{at: m.clock.Now()}
	for _, v := range versions {
		asked.latest = max(asked.latest, clockToRestore(v))
	}
	if asked.latest == 0 {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.restores.put(registry.ClientKey(client, auth.FromContext(ctx).Name), asked)
}

// markRestores sets Restores in a client's registrations, if they are its response to register_again. Older
// SDKs need this, because they send no tokens with that response.
func (m *clientMemory) markRestores(ctx context.Context, client string, list []registry.Registration) {
	key := registry.ClientKey(client, auth.FromContext(ctx).Name)
	m.mu.Lock()
	asked, ok := m.restores.get(key)
	m.restores.delete(key)
	m.mu.Unlock()
	if !ok || m.clock.Now().Sub(asked.at).Abs() > restoreWindow {
		return
	}

	for i := range list {
		list[i].Restores = asked.latest
	}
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

func (m *recentMap[V]) delete(key string) {
	delete(m.current, key)
	delete(m.previous, key)
}
