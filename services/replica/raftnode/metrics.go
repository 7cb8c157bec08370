package raftnode

import (
	"errors"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

// metrics holds a node's counters and histograms. Gauges are read from the node at scrape time.
type metrics struct {
	logSync       prometheus.Histogram
	commit        prometheus.Histogram
	perEntry      prometheus.Histogram
	entries       prometheus.Counter
	forwarded     prometheus.Counter
	piggybacked   *prometheus.CounterVec
	rounds        prometheus.Counter
	roundReads    prometheus.Histogram
	roundTime     prometheus.Histogram
	snapshots     prometheus.Histogram
	snapshotSends prometheus.Histogram
	installs      prometheus.Histogram
	trimmed       prometheus.Histogram
	transitions   prometheus.Counter
}

func newMetrics() *metrics {
	hist := func(name, help string, buckets []float64) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: "nekoq_raftnode_" + name, Help: help, Buckets: buckets})
	}
	count := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "nekoq_raftnode_" + name, Help: help})
	}

	short := prometheus.ExponentialBuckets(25e-6, 2, 16) // 25 µs to 0.8 s
	long := prometheus.ExponentialBuckets(1e-3, 4, 10)   // 1 ms to 4 min
	sizes := prometheus.ExponentialBuckets(1, 2, 11)     // 1 to 1,024

	piggybacked := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_raftnode_commands_piggybacked_total",
		Help: "Commands of this node that were sent to wait for another's log entry, and were applied. Optional ones are takes.",
	}, []string{"optional"})

	return &metrics{
		piggybacked:   piggybacked,
		logSync:       hist("log_sync_seconds", "Time to write and sync entries to the Raft log.", short),
		commit:        hist("commit_seconds", "Time on the leader from creating a log entry until it is committed and applied.", short),
		perEntry:      hist("commands_per_entry", "Commands per log entry.", sizes),
		entries:       count("entries_proposed_total", "Log entries proposed by this node as leader."),
		forwarded:     count("commands_forwarded_total", "Commands forwarded to the leader."),
		rounds:        count("read_rounds_total", "Rounds in which this node confirmed its leadership with the other nodes."),
		roundReads:    hist("reads_per_round", "Linearizable reads per leadership confirmation round.", sizes),
		roundTime:     hist("read_round_seconds", "Duration of a leadership confirmation round.", short),
		snapshots:     hist("snapshot_seconds", "Time to take a snapshot.", long),
		snapshotSends: hist("snapshot_send_seconds", "Time to send a snapshot to another node.", long),
		installs:      hist("snapshot_install_seconds", "Time to install a snapshot from another node.", long),
		trimmed:       hist("log_trim_seconds", "Duration of one log compaction step.", short),
		transitions:   count("leadership_changes_total", "Times that this node gained or lost leadership."),
	}
}

func (m *metrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{
		m.logSync, m.commit, m.perEntry, m.entries, m.forwarded, m.piggybacked, m.rounds, m.roundReads, m.roundTime,
		m.snapshots, m.snapshotSends, m.installs, m.trimmed, m.transitions,
	}
}

// register adds the metrics to reg; Shutdown removes them again.
func (n *Node) register(reg prometheus.Registerer) error {
	if reg == nil {
		return nil
	}

	gauge := func(name, help string, fn func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "nekoq_raftnode_" + name, Help: help}, fn)
	}

	withRaft := func(fn func(*raft.Raft) float64) func() float64 {
		return func() float64 {
			if r := n.raft.Load(); r != nil {
				return fn(r)
			}
			return 0
		}
	}

	n.collectors = append(n.m.collectors(),
		gauge("term", "Current Raft term.", withRaft(func(r *raft.Raft) float64 { return float64(r.CurrentTerm()) })),
		gauge("state", "0 follower, 1 candidate, 2 leader, 3 stopped.", withRaft(func(r *raft.Raft) float64 { return float64(r.State()) })),
		gauge("commit_index", "Last log index stored on a majority of the nodes.",
			withRaft(func(r *raft.Raft) float64 { return float64(r.CommitIndex()) })),
		gauge("first_log_index", "First index in the Raft log; earlier entries exist only in snapshots.", func() float64 {
			i, _ := n.logs.FirstIndex()
			return float64(i)
		}),
		gauge("last_log_index", "Last index in the Raft log.", func() float64 { return float64(n.logs.last.Load()) }),
		gauge("applied_index", "Last log index that is visible to reads.", func() float64 { i, _ := n.machine.Applied(); return float64(i) }),
		gauge("lag_seconds", "Time since this node last was known to have applied all committed entries.", func() float64 {
			return n.Lag().Age.Seconds()
		}),
		gauge("lag_entries", "Committed entries that this node is known to lack.", func() float64 { return float64(n.Lag().Entries) }),
		gauge("log_bytes_since_snapshot", "Bytes of log written since the last snapshot.", func() float64 {
			return float64(n.logs.sinceSnapshot())
		}),
		gauge("pending_commands", "Commands waiting for a log entry.", func() float64 { return float64(n.queue.Len()) }),
		gauge("disk_free_bytes", "Free space on the disk of the Raft log.", func() float64 { return float64(n.disk.lastFree.Load()) }),
		gauge("disk_low", "1 while writes are rejected because the disk is almost full.", func() float64 {
			if n.space.CheckWritable() != nil {
				return 1
			}
			return 0
		}),
		&lagCollector{
			n: n,
			desc: prometheus.NewDesc("nekoq_raftnode_peer_lag_entries",
				"Log entries by which a node lagged behind the leader at its last report.", []string{"node"}, nil),
		},
	)

	for _, c := range n.collectors {
		if err := reg.Register(c); err != nil {
			return err
		}
	}

	n.unregister = func() {
		for _, c := range n.collectors {
			reg.Unregister(c)
		}
	}
	return nil
}

// lagCollector exports, on the leader, each follower's lag based on the applied index from its last read
// round or progress call.
type lagCollector struct {
	n    *Node
	desc *prometheus.Desc
}

func (l *lagCollector) Describe(ch chan<- *prometheus.Desc) { ch <- l.desc }

func (l *lagCollector) Collect(ch chan<- prometheus.Metric) {
	if !l.n.IsLeader() {
		return
	}

	at, _ := l.n.machine.Applied()
	for k, v := range l.n.progress.Range {
		lag := float64(0)
		if applied := v.(uint64); applied < at {
			lag = float64(at - applied)
		}
		ch <- prometheus.MustNewConstMetric(l.desc, prometheus.GaugeValue, lag, k.(string))
	}
}

var errNoRaft = errors.New("the node has not been started")
