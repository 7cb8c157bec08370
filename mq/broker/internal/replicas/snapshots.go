package replicas

import (
	"context"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
)

// After a crash, nats-server cuts a replicated stream back to its last Raft snapshot, and replays the log.
// Messages that entered the stream outside the log are gone then: those of a restore, and those written
// while it had one replica. The server takes its next snapshot only after minutes.

// snapshotter takes the snapshots of this server's new replicas.
type snapshotter struct {
	left map[string]int // by Raft group, the snapshots still to take
}

// snapshotRounds is for how many rounds a new replica is snapshotted once it is current. One is not enough,
// because a follower is also current just before it learns what it lacks.
const snapshotRounds = 5

// secureNewGroups takes the snapshots of one round, and returns the number of local streams.
func (s *snapshotter) secureNewGroups(srv *server.Server) (streams int) {
	account, err := srv.JszAccount(&server.JSzOptions{Account: server.DEFAULT_GLOBAL_ACCOUNT, Streams: true})
	if err != nil {
		return 0
	}

	left := map[string]int{}
	for _, stream := range account.Streams {
		group := stream.Cluster.RaftGroup
		rounds, known := s.left[group]
		if !known || stream.Cluster.Desired != nil {
			rounds = snapshotRounds
		}
		if group != "" && rounds > 0 && Snapshot(srv, stream.Name) {
			rounds--
		}
		left[group] = rounds
	}
	s.left = left
	return len(account.Streams)
}

// SnapshotRestored takes the snapshots of a stream whose restore has just ended, ahead of the next round.
func SnapshotRestored(ctx context.Context, srv *server.Server, stream string) {
	pauses := backoff.Backoff{Min: time.Millisecond, Max: time.Second}
	for pauses.Next() < pauses.Max && sleep.For(ctx, pauses.Last()) {
		Snapshot(srv, stream)
	}
}

// Snapshot makes this server's replica of a stream independent of the Raft log so far. It returns false if
// the replica is still catching up.
func Snapshot(srv *server.Server, stream string) bool {
	if !srv.JetStreamIsStreamCurrent(server.DEFAULT_GLOBAL_ACCOUNT, stream) {
		return false
	}
	_ = srv.JetStreamSnapshotStream(server.DEFAULT_GLOBAL_ACCOUNT, stream) // it also fails if there is nothing new
	return true
}
