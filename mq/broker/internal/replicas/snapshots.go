package replicas

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/sleep"
)

// After a crash, nats-server cuts a replicated stream back to its last Raft snapshot, and replays the log.
// Messages that entered the stream outside the log are gone then: those of a restore, and those written
// while it had one replica. The server takes its next snapshot only after minutes.

// Snapshotter takes the snapshots of this server's new replicas.
type Snapshotter struct {
	left  map[string]int    // by Raft group, the snapshots still to take
	first map[string]uint64 // likewise, the first sequence at the previous round
}

// snapshotRounds is for how many rounds a new replica is snapshotted once it is current. One is not enough,
// because a follower is also current just before it learns what it lacks.
const snapshotRounds = 5

// SecureNewGroups takes the snapshots of one round, and returns the number of local streams.
func (s *Snapshotter) SecureNewGroups(srv *server.Server) (streams int) {
	local := LocalStreams(srv, server.JSzOptions{})
	left, first := map[string]int{}, map[string]uint64{}
	for _, stream := range local {
		group := stream.Cluster.RaftGroup
		rounds, known := s.left[group]
		first[group] = stream.State.FirstSeq
		hasPassedGap := first[group] > s.first[group]+maxWalk // so its last snapshot would strand a new replica
		if !known || stream.Cluster.Desired != nil || hasPassedGap {
			rounds = snapshotRounds
		}
		// Until its first message, a follower may be waiting for a restore or an election, however long that takes.
		isUnused := stream.State.LastSeq < max(stream.Config.FirstSeq, 1)
		if group != "" && rounds > 0 && !isUnused && Snapshot(srv, stream.Name, group) {
			rounds--
		}
		left[group] = rounds
	}
	s.left, s.first = left, first
	return len(local)
}

// Snapshot makes this server's replica of a stream independent of the Raft log so far. group is its Raft
// group, if it has one. It returns false if the replica is busy, or still catching up.
func Snapshot(srv *server.Server, stream, group string) bool {
	if !srv.JetStreamIsStreamCurrent(server.DEFAULT_GLOBAL_ACCOUNT, stream) {
		return false
	}
	if srv.JetStreamSnapshotStream(server.DEFAULT_GLOBAL_ACCOUNT, stream) == nil || group == "" {
		return true
	}

	// That also fails if the last snapshot already has everything.
	raft := (*srv.Raftz(&server.RaftzOptions{AccountFilter: server.DEFAULT_GLOBAL_ACCOUNT, GroupFilter: group}))[server.DEFAULT_GLOBAL_ACCOUNT][group]
	return raft.Applied > 0 && raft.WAL.FirstSeq > raft.Applied
}

// SnapshotSubject is where the leader of a stream is asked for a snapshot, in the system account.
const SnapshotSubject = "$NEKOQ.SNAPSHOT"

// ServeSnapshot handles a message on SnapshotSubject. It names a stream and its Raft group.
func ServeSnapshot(srv *server.Server, m *nats.Msg) {
	stream, group, _ := strings.Cut(string(m.Data), " ")
	if srv.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, stream) {
		_ = m.Respond(strconv.AppendBool(nil, Snapshot(srv, stream, group))) // fails only if the connection is closed
	}
}

// secure waits until the leader of a stream has the messages up to lastSeq, and a crash cannot take them.
func secure(ctx context.Context, srv *Server, stream string, lastSeq uint64) error {
	for sleep.For(ctx, holdPoll) {
		info, err := infoOf(ctx, srv, stream)
		if err != nil || info.Cluster.Leader == "" || info.State.LastSeq < lastSeq {
			continue
		}
		if info.Cluster.RaftGroup == "" {
			return nil
		}
		if m, err := srv.System.Request(SnapshotSubject, []byte(stream+" "+info.Cluster.RaftGroup), requestTimeout); err == nil && string(m.Data) == "true" {
			return nil
		}
	}
	return ctx.Err()
}

// AwaitRestored waits until a crash cannot undo the restore of a stream in a cluster. JetStream responds
// earlier: before it has a snapshot of the messages, and before it has assigned the consumers.
func AwaitRestored(ctx context.Context, srv *Server, stream string, want *server.StreamState) error {
	ctx, cancel := context.WithTimeout(ctx, maxHold)
	defer cancel()
	if err := secure(ctx, srv, stream, want.LastSeq); err != nil {
		return fmt.Errorf("its messages are not durable yet: %w", err)
	}

	for {
		var consumers server.JSApiConsumerNamesResponse
		if srv.API.Call(ctx, "CONSUMER.NAMES."+stream, nil, &consumers) == nil && consumers.Total >= want.Consumers {
			return nil
		}
		if !sleep.For(ctx, holdPoll) {
			return errors.New("its consumers have not been restored yet")
		}
	}
}
