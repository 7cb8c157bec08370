package replicas

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
)

const replayTimeout = time.Minute

// Replay applies the Raft logs of streams and their consumers on a server that has lost all its peers. A follower
// does not know whether its last entries were committed, and its files may lack all since its last snapshot. So
// Replay removes the peers, and waits until the server has applied all entries. It returns the streams with some left.
func Replay(ctx context.Context, srv *Server, streams []string) (left []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, replayTimeout)
	defer cancel()

	for left = slices.Clone(streams); sleep.For(ctx, 100*time.Millisecond); {
		// JetStream calls the only peer of a stream its leader even before the election that commits the last entries.
		groups := (*srv.Raftz(&server.RaftzOptions{AccountFilter: server.DEFAULT_GLOBAL_ACCOUNT}))[server.DEFAULT_GLOBAL_ACCOUNT]
		isBehind := func(group string) bool { return groups[group].Applied < groups[group].PIndex }
		for _, stream := range LocalStreams(srv.Server, server.JSzOptions{RaftGroups: true, Consumer: true}) {
			if !isBehind(stream.RaftGroup) && srv.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, stream.Name) &&
				!slices.ContainsFunc(stream.ConsumerRaftGroups, func(c *server.RaftGroupDetail) bool { return isBehind(c.RaftGroup) }) {
				left = slices.DeleteFunc(left, func(name string) bool { return name == stream.Name })
			}
		}
		if len(left) == 0 {
			return nil, nil
		}

		info, _ := srv.Jsz(nil) // it fails only for options that are not set here
		switch meta := info.Meta; {
		case meta == nil:
			return left, errors.New("JetStream has shut down")
		case meta.QuorumNeeded > 1:
			err = callSystem(srv, server.JSApiMetaRescue, server.JSApiMetaRescueRequest{QuorumNeeded: 1})
		case srv.JetStreamIsLeader() && len(meta.Replicas) > 0:
			err = callSystem(srv, server.JSApiRemoveServer, server.JSApiMetaServerRemoveRequest{Peer: meta.Replicas[0].Peer})
		}
	}
	return left, errors.Join(err, ctx.Err())
}
