package replicas

import (
	"context"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/replica"
)

// Size describes the content of a stream.
type Size struct {
	// State is that of the leader, or else of the most advanced copy.
	State server.StreamState
	// OnDisk says that this node has a copy in files. LocalBytes is the size of that copy.
	OnDisk     bool
	LocalBytes int64
}

// Sizes returns the sizes of the streams that respond, by name. They may be a few seconds old.
func (m *Monitor) Sizes(ctx context.Context) map[string]Size {
	srv := m.Server()
	if srv == nil || m.isStillUnused(srv) {
		return nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isOutdated() && m.refresh(ctx, srv, replica.Stale) != nil {
		return nil
	}

	sizes := make(map[string]Size, len(m.last.copies))
	for name, copies := range m.last.copies {
		size := Size{State: bestCopy(copies).State}
		for _, c := range copies {
			if c.server == srv.Name() && c.Config.Storage == server.FileStorage {
				size.OnDisk = true
				size.LocalBytes = int64(c.State.Bytes)
			}
		}
		sizes[name] = size
	}
	return sizes
}

// BytesBehind returns by how much this node's copies would grow if they all caught up with their leaders. It is
// negative if they have missed a purge.
func (m *Monitor) BytesBehind(ctx context.Context) (bytes int64) {
	for _, size := range m.Sizes(ctx) {
		if size.OnDisk {
			bytes += int64(size.State.Bytes) - size.LocalBytes
		}
	}
	return bytes
}
