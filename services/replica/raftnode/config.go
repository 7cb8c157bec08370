package raftnode

import (
	"time"

	"nekoq/services/errs"
)

// Config tunes the Raft group. All nodes of a cluster should agree on it.
type Config struct {
	LogStore           string        `koanf:"log_store" doc:"Storage engine of the Raft log: wal (append-only segments) or bolt (one bbolt file)."`
	HeartbeatTimeout   time.Duration `koanf:"heartbeat_timeout" doc:"A follower starts an election after one to two times this duration without contact with the leader."`
	ElectionTimeout    time.Duration `koanf:"election_timeout" doc:"A candidate without a majority starts a new election after one to two times this duration. At least heartbeat_timeout."`
	LeaderLease        time.Duration `koanf:"leader_lease_timeout" doc:"A leader steps down after this long without contact with a majority. At most heartbeat_timeout."`
	CommitTimeout      time.Duration `koanf:"commit_timeout" doc:"An idle leader resends the commit index at intervals of one to two times this duration, for followers that missed the immediate notification. Once a follower has confirmed it, the interval is at least 3s."`
	MaxAppendEntries   int           `koanf:"max_append_entries" doc:"Maximum number of log entries in one message to a follower, 1 to 1024."`
	MaxAppendBytes     int64         `koanf:"max_append_bytes" doc:"Maximum size of the log entries in one message to a follower, in bytes. A single larger entry is sent alone."`
	MaxInflight        int           `koanf:"max_inflight_entries" doc:"Maximum number of log entries that the leader has in flight, 1 to 16. Further commands wait and are batched into the next entry."`
	EntryWait          time.Duration `koanf:"entry_wait" doc:"Maximum time that commands wait to be batched into the next log entry, 0 to 1s. The wait adapts to the load, and applies only to a service with at least three concurrent writes. 0 disables the wait."`
	MaxPending         int           `koanf:"max_pending_commands" doc:"Maximum number of commands waiting for a log entry; more are rejected with too_many_requests, unless their service holds less than a sixteenth of it."`
	MaxPendingBytes    int64         `koanf:"max_pending_bytes" doc:"Maximum total size of commands waiting for a log entry, in bytes; more are rejected with too_many_requests, unless their service holds less than a sixteenth of it."`
	LeaderPatience     time.Duration `koanf:"leader_patience" doc:"How long a request without an earlier deadline waits for a leader before it fails with no_leader."`
	CacheBytes         int64         `koanf:"log_cache_bytes" doc:"Size of the in-memory cache of recent log entries for followers, in bytes."`
	SegmentBytes       int64         `koanf:"wal_segment_bytes" doc:"Size of each preallocated segment file of the wal log store, in bytes."`
	SnapshotLogBytes   int64         `koanf:"snapshot_log_bytes" doc:"Bytes of Raft log after which a snapshot is taken and the log is compacted."`
	TrailingLogBytes   int64         `koanf:"trailing_log_bytes" doc:"Bytes of Raft log kept after compaction, so that a lagging follower can catch up without a full snapshot."`
	DiskReserveBytes   int64         `koanf:"disk_reserve_bytes" doc:"Minimum free space on the data directory's disk, in bytes. Below it, a cluster node rejects writes with storage_full, except those that free space. Free pages of the state file count for up to half of it. In both modes, queued messages, streams, packages, backups and telemetry stop earlier, at a headroom of half as much (8 MiB to 1 GiB). 0 disables the checks of writes and queued messages."`
	DiskCheckInterval  time.Duration `koanf:"disk_check_interval" doc:"How often free disk space is checked."`
	TransportTimeout   time.Duration `koanf:"transport_timeout" doc:"Timeout for one Raft message between nodes. A snapshot is allowed this much time per 256 KiB."`
	ShutdownTransfer   bool          `koanf:"transfer_on_shutdown" doc:"Transfer leadership to another voter before a leader shuts down."`
	ReadConfirmTimeout time.Duration `koanf:"read_confirm_timeout" doc:"Timeout for one round in which the leader confirms its leadership with a majority for linearizable reads."`
}

// The values of Config.LogStore.
const (
	LogStoreWAL  = "wal"
	LogStoreBolt = "bolt"
)

// DefaultConfig returns the configuration for nodes in one data centre. Failover takes under 2 s. With
// pre-vote, both followers of a dead leader must time out (up to twice heartbeat_timeout). If the first
// candidate has the shorter log, the other one campaigns up to twice election_timeout later.
//
// raft-wal is the default log store because an append costs a third less CPU than a bbolt commit, and its
// latency varies less. Four entries in flight measured best; eight gained nothing. An entry costs each
// node about 20 thread switches regardless of its size, so EntryWait lets small entries fill.
func DefaultConfig() Config {
	return Config{
		LogStore:           LogStoreWAL,
		HeartbeatTimeout:   450 * time.Millisecond,
		ElectionTimeout:    450 * time.Millisecond,
		LeaderLease:        400 * time.Millisecond,
		CommitTimeout:      200 * time.Millisecond,
		MaxAppendEntries:   128,
		MaxAppendBytes:     4 << 20,
		MaxInflight:        4,
		EntryWait:          3 * time.Millisecond,
		MaxPending:         16384,
		MaxPendingBytes:    64 << 20,
		LeaderPatience:     10 * time.Second,
		CacheBytes:         16 << 20,
		SegmentBytes:       32 << 20,
		SnapshotLogBytes:   32 << 20,
		TrailingLogBytes:   64 << 20,
		DiskReserveBytes:   128 << 20,
		DiskCheckInterval:  200 * time.Millisecond,
		TransportTimeout:   10 * time.Second,
		ShutdownTransfer:   true,
		ReadConfirmTimeout: time.Second,
	}
}

// maxTimeout bounds the timeouts, so that they cannot overflow when raft adds and doubles them.
const maxTimeout = 24 * time.Hour

// Validate reports every field that is out of bounds.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Want(c.LogStore == LogStoreWAL || c.LogStore == LogStoreBolt, "log_store", c.LogStore, "wal or bolt")
	bad.Time("heartbeat_timeout", c.HeartbeatTimeout, 20*time.Millisecond, maxTimeout)
	bad.Time("election_timeout", c.ElectionTimeout, 20*time.Millisecond, maxTimeout)
	bad.Time("leader_lease_timeout", c.LeaderLease, 10*time.Millisecond, maxTimeout)
	bad.Want(c.ElectionTimeout >= c.HeartbeatTimeout, "election_timeout",
		c.ElectionTimeout, "at least heartbeat_timeout = "+c.HeartbeatTimeout.String())
	bad.Want(c.LeaderLease <= c.HeartbeatTimeout, "leader_lease_timeout",
		c.LeaderLease, "at most heartbeat_timeout = "+c.HeartbeatTimeout.String())
	bad.Time("commit_timeout", c.CommitTimeout, time.Millisecond, maxTimeout)
	bad.Time("leader_patience", c.LeaderPatience, 10*time.Millisecond, maxTimeout)
	bad.Time("transport_timeout", c.TransportTimeout, 100*time.Millisecond, maxTimeout)
	bad.Time("disk_check_interval", c.DiskCheckInterval, 10*time.Millisecond, maxTimeout)
	bad.Time("read_confirm_timeout", c.ReadConfirmTimeout, 10*time.Millisecond, maxTimeout)

	bad.Number("max_append_entries", int64(c.MaxAppendEntries), 1, 1024, "")
	bad.Number("max_append_bytes", c.MaxAppendBytes, 64<<10, 256<<20, "")
	bad.Number("max_inflight_entries", int64(c.MaxInflight), 1, 16, "")
	bad.Time("entry_wait", c.EntryWait, 0, time.Second)
	bad.Number("max_pending_commands", int64(c.MaxPending), 1, 1<<24, "")
	bad.Number("max_pending_bytes", c.MaxPendingBytes, 1<<20, 1<<40, "")

	bad.Number("log_cache_bytes", c.CacheBytes, 0, 1<<40, "")
	bad.Number("wal_segment_bytes", c.SegmentBytes, 64<<10, 1<<30, "")
	bad.Number("snapshot_log_bytes", c.SnapshotLogBytes, 64<<10, 1<<40, "")
	bad.Number("trailing_log_bytes", c.TrailingLogBytes, 0, 1<<40, "")
	bad.Number("disk_reserve_bytes", c.DiskReserveBytes, 0, 1<<50, "")
	return bad
}
