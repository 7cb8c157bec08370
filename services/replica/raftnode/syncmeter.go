package raftnode

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// syncSamples is the number of samples that a syncMeter keeps.
const syncSamples = 12

// syncMeter measures how long the writes to the log take. All nodes write the same entries, so their figures
// can be compared.
//
// A sample is the mean of the writes that end within one second, and a second without writes has none. So a
// stall or a frozen process spoils one sample, however long it lasts and however idle the node is afterwards.
type syncMeter struct {
	// snapshotSends counts the snapshots that are being sent. Only the leader reads its whole state for them,
	// so its disk would look slower than the others, and a change of leader would abort the snapshots.
	snapshotSends atomic.Int64

	mu      sync.Mutex
	samples []syncSample // oldest first
}

type syncSample struct {
	began  time.Time
	total  time.Duration
	writes int
}

// observe records a write that has just ended.
func (m *syncMeter) observe(took time.Duration, bytes int) {
	if m.snapshotSends.Load() > 0 {
		return
	}

	// A large write counts by the MiB, because the leader writes at once what a follower gets in several requests.
	took /= time.Duration(max(1, bytes>>20))

	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.samples) == 0 || time.Since(m.samples[len(m.samples)-1].began) >= time.Second {
		if len(m.samples) == syncSamples {
			m.samples = slices.Delete(m.samples, 0, 1)
		}
		m.samples = append(m.samples, syncSample{began: time.Now()})
	}
	newest := &m.samples[len(m.samples)-1]
	newest.total += took
	newest.writes++
}

// quartiles implements Node.SyncTimes.
func (m *syncMeter) quartiles() (low, high time.Duration, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.samples) == 0 {
		return 0, 0, false
	}

	var means []time.Duration
	for _, s := range m.samples {
		means = append(means, s.total/time.Duration(s.writes))
	}
	slices.Sort(means)

	// Missing samples count as fast for low, so that a few slow writes after the start prove nothing.
	if i := len(means) - syncSamples*3/4; i >= 0 {
		low = means[i]
	}
	return low, means[(len(means)-1)*3/4], true
}

// SyncTimes returns the lower and the upper quartile of the time that a write to the log took, over the last
// twelve seconds in which this node wrote. ok is false before its first write.
func (n *Node) SyncTimes() (low, high time.Duration, ok bool) { return n.logs.syncs.quartiles() }
