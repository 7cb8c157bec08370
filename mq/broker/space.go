package broker

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/custody"
	"nekoq/services/disk"
)

// JetStream cannot claim space from services/disk before it writes, so two of its own limits are adjusted
// to the free space.
//
// The server's storage limit bounds what it stores between two measurements, which is enough for a
// standalone server. In a cluster that limit also stops replication, and with it the consumers. There the
// limit of the NATS account takes effect first, which only makes a stream's leader reject publishes.
// The same holds for mq.nats.stream_bytes and memory_bytes: at the server's limit, no stream could elect a leader or be purged.
//
// A purge is replicated too, so a replica that has stopped cannot free its space. The limit of a full node
// therefore stays a little above what its streams hold, and rises while its replicas lack a purge.

const (
	// fullSubject is where a node periodically announces that it has no room for streams, in the system account.
	fullSubject = "$NEKOQ.FULL"
	fullExpiry  = time.Second

	// The disk is measured more often while streams change and less than lowSpaceBytes is available.
	spacePoll     = 200 * time.Millisecond
	lowSpacePoll  = 10 * time.Millisecond
	lowSpaceBytes = 1 << 30

	// inFlightBytes is how far a node of a cluster may exceed mq.nats.stream_bytes, with the publishes that
	// were accepted between two measurements.
	inFlightBytes = 256 << 20
	// inFlightMemoryBytes is the same for mq.nats.memory_bytes.
	inFlightMemoryBytes = 64 << 20
)

// streamSpace tracks the disk usage of local streams, and which nodes have full disks.
type streamSpace struct {
	used      atomic.Int64 // bytes in this node's streams at the last measurement
	rejecting atomic.Bool
	// lacksPurge says that the disk is full, and that the local replicas would shrink if they caught up.
	lacksPurge atomic.Bool
	account    accountLimit

	memoryUsed      atomic.Int64 // bytes in this node's in-memory streams at the last measurement
	rejectingMemory atomic.Bool

	mu   sync.Mutex
	full map[string]time.Time // when each node last reported a full disk
}

func (s *streamSpace) recordFull(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.full == nil {
		s.full = map[string]time.Time{}
	}
	s.full[node] = time.Now()
}

func (s *streamSpace) fullNodes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.full, func(_ string, at time.Time) bool { return time.Since(at) > fullExpiry })
	return len(s.full)
}

// limitStore makes the limit of a started server follow the disk account.
func (s *supervisor) limitStore(srv *server.Server, clustered bool) error {
	if s.readReplica.Load() {
		return nil
	}
	used, limit, err := natsserver.StoreCounters(srv)
	if err != nil {
		return err
	}
	memoryUsed, memoryLimit, err := natsserver.MemoryCounters(srv)
	if err != nil {
		return err
	}

	configured := s.cfg.StreamBytes
	if clustered {
		configured += inFlightBytes
		atomic.StoreInt64(memoryLimit, s.cfg.MemoryBytes+inFlightMemoryBytes)
	}

	limits := storeLimits{clustered: clustered, reserve: s.deps.Disk.Reserve(), usedWhenFull: atomic.LoadInt64(used)}
	s.deps.Disk.Follow(func(available func(disk.Class) int64) {
		bytes := atomic.LoadInt64(used)
		allowed := limits.next(bytes, available, s.deps.Disk.Overdraft(), s.space.lacksPurge.Load())
		atomic.StoreInt64(limit, min(allowed, configured))
		s.space.used.Store(bytes)
		s.space.memoryUsed.Store(atomic.LoadInt64(memoryUsed))
	})
	return nil
}

// storeLimits computes the storage limit of one server.
type storeLimits struct {
	clustered    bool
	reserve      int64
	usedWhenFull int64 // the least that the streams have held since the disk last had room for them
}

// noStorage is a limit that even a server without messages exceeds.
const noStorage = -1

// next returns the limit after a measurement. It allows half of the free space, since a replica writes each message twice.
func (l *storeLimits) next(used int64, available func(disk.Class) int64, overdraft int64, lacksPurge bool) int64 {
	room := available(disk.Durable) + overdraft
	if l.clustered {
		room = available(disk.Accepted)
	}
	if room >= custody.MinFreeBytes {
		l.usedWhenFull = used
		return used + room/2
	}
	l.usedWhenFull = min(l.usedWhenFull, used)

	// As for the cluster's own log, what frees space may use all but a quarter of the reserve.
	free := available(disk.Reserved) + l.reserve*3/4
	if !l.clustered || free < custody.MinFreeBytes {
		return noStorage
	}
	if lacksPurge {
		return used + free/2
	}

	inFlight := disk.Headroom(l.reserve) / 8 // for the publishes that were accepted before the leaders knew
	return min(l.usedWhenFull+inFlight, used+free/2)
}

// watchForPurges finds out whether a full node has missed a purge. That needs a survey, for which followDisk cannot wait.
func (s *supervisor) watchForPurges() {
	for sleep.UntilTick(s.ctx, s.deps.Clock, time.Second) {
		isFull := s.space.rejecting.Load()
		s.space.lacksPurge.Store(isFull && s.monitor.BytesBehind() < -custody.MinFreeBytes)
	}
}

// followDisk periodically measures the disk, which updates the server's limit, and sets the limit of the
// NATS account.
func (s *supervisor) followDisk() {
	var used, memoryUsed int64
	var changed time.Time
	for interval := lowSpacePoll; sleep.UntilTick(s.ctx, s.deps.Clock, interval); {
		s.deps.Disk.Reclaim()
		available := s.deps.Disk.Room(disk.Durable) + s.deps.Disk.Overdraft()
		s.setFull(available < custody.MinFreeBytes)

		if current, currentMemory := s.space.used.Load(), s.space.memoryUsed.Load(); current != used || currentMemory != memoryUsed {
			used, memoryUsed = current, currentMemory
			changed = time.Now()
		}
		isLow := min(available, s.cfg.StreamBytes-used) < lowSpaceBytes || memoryUsed > s.cfg.MemoryBytes/2
		if isLow && time.Since(changed) < time.Second {
			interval = lowSpacePoll
		} else {
			interval = spacePoll
		}
	}
}

// setFull rejects publishes while this node's disk is full, or those of enough nodes to cost a stream its quorum.
// In a cluster, a node whose streams exceed mq.nats.stream_bytes is full too. Beyond mq.nats.memory_bytes,
// only the streams in memory reject publishes.
func (s *supervisor) setFull(full bool) {
	current := s.running.CurrentInstance()
	if current == nil || current.SystemConn == nil || !current.Server.JetStreamIsClustered() {
		s.space.rejecting.Store(full && !s.readReplica.Load())
		return
	}

	full = full || s.space.used.Load() > s.cfg.StreamBytes
	if full {
		_ = current.SystemConn.Publish(fullSubject, []byte(s.deps.NodeID)) // fails only if the connection is closed
	}
	full = full || s.isQuorumFull()
	memoryFull := s.space.memoryUsed.Load() > s.cfg.MemoryBytes
	wasFull := s.space.rejecting.Swap(full)
	wasMemoryFull := s.space.rejectingMemory.Swap(memoryFull)
	if !full && !wasFull && !memoryFull && !wasMemoryFull {
		return
	}

	// The limit is set each time, since the server forgets it when it is reloaded or restarted.
	s.space.account.set(current.Server, full, memoryFull)
}

// isQuorumFull reports whether so many disks are full that a stream could not replicate a message.
func (s *supervisor) isQuorumFull() bool {
	nodes := s.space.fullNodes()
	return nodes > 0 && 2*nodes >= replicasFor(s.deps.Cluster)
}

// roomForLog returns how many bytes one event log may reserve, if the other reservations grow by othersGrowth.
func (s *supervisor) roomForLog(srv *server.Server, othersGrowth int64) int64 {
	limit := s.cfg.StreamBytes
	hasEveryLog := countVoters(s.deps.Cluster) == replicasFor(s.deps.Cluster)
	if !hasEveryLog {
		return limit // this node's reservations say nothing about the nodes that get the log
	}

	info, _ := srv.Jsz(nil) // it fails only for options
	reserved := int64(info.ReservedStore) + othersGrowth
	return min(limit, limit-reserved)
}
