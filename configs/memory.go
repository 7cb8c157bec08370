package configs

import (
	"fmt"
	"math/bits"

	"nekoq/services/memory"
)

// The default budgets assume that the process may use fullMemory. With less, they shrink in proportion,
// but no further than for minMemory.
const (
	fullMemory = 2 << 30
	minMemory  = 256 << 20
)

// fitMemory lowers the budgets that no layer has set to what a process with this limit can afford.
func (l *Loaded) fitMemory(limit memory.Limit) {
	lower := func(key string, value *int64, to int64) {
		if _, set := l.origins[key]; !set && to < *value {
			*value, l.origins[key] = to, fmt.Sprintf("default for %d MiB of memory", limit.Bytes>>20)
		}
	}
	if limit.MapBytes > 0 { // the state file is mapped in powers of two
		lower("state.mmap_bytes", &l.State.MmapBytes, max(int64(1)<<(bits.Len64(uint64(limit.MapBytes))-1), 1<<20))
	}
	if limit.Bytes == 0 || limit.Usable() >= fullMemory {
		return
	}

	// scale shrinks a budget in proportion to the usable memory, but not below floor, which keeps the
	// budget consistent with the limits that depend on it.
	scale := func(key string, value *int64, floor int64) {
		lower(key, value, max((*value*max(limit.Usable(), minMemory)/fullMemory)>>20<<20, floor))
	}
	largestRequest := int64(0)
	for _, size := range l.requestSizes() {
		largestRequest = max(largestRequest, size)
	}

	scale("doors.memory_bytes", &l.Doors.MemoryBytes, 2*largestRequest)
	scale("warehouse.max_answer_bytes", &l.Warehouse.MaxAnswerBytes, 2*(l.Warehouse.MaxPageBytes+l.Warehouse.MaxValueBytes))
	scale("state.flush_bytes", &l.State.FlushBytes, 0)
	scale("state.max_lag_bytes", &l.State.MaxLagBytes, l.State.FlushBytes)
	scale("localswitch.max_pending_bytes", &l.LocalSwitch.MaxPendingBytes, 0)
	scale("cluster.max_pending_bytes", &l.Cluster.Raft.MaxPendingBytes, 0)
	scale("cluster.log_cache_bytes", &l.Cluster.Raft.CacheBytes, 0)
	scale("naming.answer_cache_bytes", &l.Naming.AnswerBytes, 0)
	scale("mq.nats.memory_bytes", &l.NATS.MemoryBytes, 0)

	dnsCache := int64(l.DNS.KeptBytes)
	scale("naming.dns.kept_bytes", &dnsCache, 0)
	l.DNS.KeptBytes = int(dnsCache)
}
