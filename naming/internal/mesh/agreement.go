package mesh

import (
	"slices"
	"sync"
	"time"

	"nekoq/naming/internal/registry"
)

// agreement records when a peer last had the same live entries as this node. Under load the whole digests are never
// equal, but each bucket is now and then. It is safe for concurrent use.
type agreement struct {
	mu       sync.Mutex
	byBucket [registry.Buckets]time.Duration // as uptime of this node
	oldest   time.Duration                   // the minimum of byBucket
}

// record notes the equal buckets of two digests, which were both read after the given uptime.
func (a *agreement) record(d *digests, uptime time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.byBucket {
		if d.local[i] == d.remote[i] {
			a.byBucket[i] = uptime
		}
	}
	a.oldest = slices.Min(a.byBucket[:])
}

// last returns the uptime before which the peer knows of all removals.
func (a *agreement) last() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.oldest
}

func (m *Mesh) uptime() time.Duration { return m.opts.Clock.Now().Sub(m.started) }

// sinceAgreement returns the value of registry.ClusterView.SinceAgreement.
func (m *Mesh) sinceAgreement() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()

	uptime := m.uptime()
	oldest := uptime
	for _, id := range m.opts.Peers.Others() {
		l := m.links[id]
		if l == nil {
			return uptime
		}
		oldest = min(oldest, l.agreement.last())
	}
	return uptime - oldest
}
