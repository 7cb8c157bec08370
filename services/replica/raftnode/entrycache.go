package raftnode

import (
	"sync"

	"github.com/hashicorp/raft"
)

// cachedOverhead is the size of a raft.Log and of its share of the ring.
const cachedOverhead = 112

// entryCache is a ring buffer of the newest consecutive log entries, bounded in bytes.
type entryCache struct {
	maxBytes int64

	mu    sync.RWMutex
	ring  []*raft.Log
	head  int
	count int
	first uint64 // index of ring[head]
	bytes int64
}

func (c *entryCache) get(index uint64, l *raft.Log) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if index < c.first || index >= c.first+uint64(c.count) {
		return false
	}
	*l = *c.ring[(c.head+int(index-c.first))%len(c.ring)]
	return true
}

// put appends l and evicts the oldest entries above the limit. An entry that is not consecutive clears
// the cache first.
func (c *entryCache) put(l *raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.count > 0 && l.Index != c.first+uint64(c.count) {
		c.dropTail(0)
	}
	if c.count == 0 {
		c.first = l.Index
	}

	if c.count == len(c.ring) {
		grown := make([]*raft.Log, max(256, 2*len(c.ring)))
		for i := range c.count {
			grown[i] = c.ring[(c.head+i)%len(c.ring)]
		}
		c.ring, c.head = grown, 0
	}

	c.ring[(c.head+c.count)%len(c.ring)] = new(*l) // on the leader, l points into a future, which holds the results
	c.count++
	c.bytes += int64(cap(l.Data)) + cachedOverhead

	for c.bytes > c.maxBytes && c.count > 0 {
		c.bytes -= int64(cap(c.ring[c.head].Data)) + cachedOverhead
		c.ring[c.head] = nil
		c.head = (c.head + 1) % len(c.ring)
		c.first++
		c.count--
	}
}

// truncateFrom removes the entries at and after index.
func (c *entryCache) truncateFrom(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	keep := 0
	if index > c.first {
		keep = min(int(index-c.first), c.count)
	}

	c.dropTail(keep)
}

func (c *entryCache) dropTail(keep int) {
	for c.count > keep {
		c.count--
		i := (c.head + c.count) % len(c.ring)
		c.bytes -= int64(cap(c.ring[i].Data)) + cachedOverhead
		c.ring[i] = nil
	}
}
