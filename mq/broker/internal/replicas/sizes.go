package replicas

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Size describes the content of a stream.
type Size struct {
	// State is that of the leader, or else of the most advanced copy.
	State server.StreamState
	// OnDisk says that this node has a copy in files. LocalBytes is the size of that copy.
	OnDisk     bool
	LocalBytes int64
}

// A survey of sizes is used for a multiple of the time that it took, so that callers who poll cost little, and
// a list that follows a purge shows its effect.
const (
	sizesPauseFactor = 5
	maxSizesAge      = 5 * time.Second
)

// Sizes returns the sizes of the streams that respond, by name. The caller must not modify them.
func (m *Monitor) Sizes() map[string]Size {
	srv := m.Server()
	if srv == nil || m.isStillUnused(srv) {
		return nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	began := time.Now()
	if began.Before(m.sizesExpire) {
		return m.sizes
	}

	var all *survey
	if m.Stuck.Load() || !m.responds("", StuckAfter, func() { all = takeSurvey(srv) }) {
		return nil
	}
	m.sizes = all.sizes(srv.Name())
	m.sizesExpire = began.Add(min(sizesPauseFactor*time.Since(began), maxSizesAge))
	return m.sizes
}

func (s *survey) sizes(localServer string) map[string]Size {
	sizes := make(map[string]Size, len(s.copies))
	for name, copies := range s.copies {
		size := Size{State: bestCopy(copies).State}
		for _, c := range copies {
			if c.server == localServer && c.Config.Storage == server.FileStorage {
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
func (m *Monitor) BytesBehind() (bytes int64) {
	for _, size := range m.Sizes() {
		if size.OnDisk {
			bytes += int64(size.State.Bytes) - size.LocalBytes
		}
	}
	return bytes
}
