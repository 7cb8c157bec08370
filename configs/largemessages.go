package configs

import (
	"time"

	"nekoq/mq"
	"nekoq/services/wire"
)

// largeMessageTimeout outlasts the log writes of large messages, behind which Raft's heartbeats wait.
const largeMessageTimeout = 2 * time.Second

// allowsLargeMessages reports whether messages may outgrow the client port's default frames.
func (c *Config) allowsLargeMessages() bool {
	return c.MQ.MaxMessageBytes > mq.LargeMessageBytes || c.MQ.MaxPublishBytes > 12<<20
}

// fitLargeMessages raises the settings that no layer has set, so that one setting allows large messages.
func (l *Loaded) fitLargeMessages() {
	if !l.allowsLargeMessages() {
		return
	}
	raiseDefault(l, "mq.max_publish_bytes", &l.MQ.MaxPublishBytes, l.MQ.MaxMessageBytes)
	raiseDefault(l, "native.max_frame_bytes", &l.Native.Limits.MaxFrameBytes, wire.LargeFrameBytes)

	raft := &l.Cluster.Raft
	if l.Mode == ModeCluster { // each timeout must be at most the one before
		raiseDefault(l, "cluster.election_timeout", &raft.ElectionTimeout, largeMessageTimeout)
		raiseDefault(l, "cluster.heartbeat_timeout", &raft.HeartbeatTimeout, min(largeMessageTimeout, raft.ElectionTimeout))
		raiseDefault(l, "cluster.leader_lease_timeout", &raft.LeaderLease, min(largeMessageTimeout, raft.HeartbeatTimeout))
	}
}

func raiseDefault[T ~int64](l *Loaded, key string, value *T, to T) {
	if _, set := l.origins[key]; !set && to > *value {
		*value = to
		l.origins[key] = "default for large messages"
	}
}
