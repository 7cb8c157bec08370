package replicas

import (
	"context"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// A replica fetches the messages of a Raft snapshot from the leader, starting after its own last sequence. The leader
// skips deleted sequences only if many lie between its messages. If it has removed all messages before a gap since
// that snapshot, it tries each sequence of the gap. The replica times out, and retries the same snapshot forever.
// Such a replica is stranded. Only a new one can start from a later snapshot, which begins after the gap.

const (
	// maxWalk is how many missing sequences a leader tries well within a replica's timeout of five seconds.
	maxWalk = 10_000_000
	// strandedRounds is for how many rounds a replica must have stood still before it is replaced.
	strandedRounds = 8
)

// standstill identifies a replica at one sequence.
type standstill struct {
	stream, server string
	last           uint64
}

// isBeforeGap reports whether a replica ends far before the leader's first message. One without a first sequence
// has yet to receive its snapshot.
func isBeforeGap(c streamCopy, leader *server.StreamDetail) bool {
	return c.State.FirstSeq > 0 && c.State.LastSeq+maxWalk < leader.State.FirstSeq
}

// renewSnapshot keeps a new replica from being stranded by an earlier snapshot of the leader.
func renewSnapshot(ctx context.Context, srv *Server, info *server.StreamInfo) error {
	if info.Config.Replicas <= 1 || info.State.FirstSeq <= maxWalk {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*requestTimeout)
	defer cancel()
	return secure(ctx, srv, info.Config.Name, 0)
}

// findStranded returns the servers of the stranded replicas, by stream. Call it once in each round.
func (k *Keeper) findStranded(e *evidence, streams []stream) map[string][]string {
	stranded := map[string][]string{}
	rounds := map[standstill]int{}
	for _, s := range streams {
		if s.detail == nil || s.detail.Cluster.Leader == "" {
			continue
		}

		for _, c := range e.copies[s.Name] {
			if !isBeforeGap(c, s.detail) || !slices.Contains(s.row.Servers, c.server) {
				continue
			}
			at := standstill{s.Name, c.server, c.State.LastSeq}
			if rounds[at] = k.standstills[at] + 1; rounds[at] >= strandedRounds {
				stranded[s.Name] = append(stranded[s.Name], c.server)
			}
		}
	}
	k.standstills = rounds
	return stranded
}

// planReplacement returns the next step that takes stranded replicas from a stream: a lower replica count, or else a
// server to evacuate. JetStream rejects an evacuation unless another server can take the replica, and it may keep
// the stranded one when it lowers the count. It then waits, and the evacuation corrects its choice.
func planReplacement(s *stream, stranded []string) (count int, evacuate string) {
	if len(s.Current)+len(stranded) < len(s.row.Servers) {
		return 0, "" // another replica is down or being copied
	}
	if s.supervised && s.detail.Config.Replicas > len(s.Current) {
		return len(s.Current), ""
	}

	for _, name := range stranded {
		if isDesired(s.detail, name) {
			return 0, name
		}
	}
	return 0, ""
}

// replaceStranded takes one step for each stream with stranded replicas. A later resize restores the replica count.
func (k *Keeper) replaceStranded(ctx context.Context, srv *Server, e *evidence, streams []stream) {
	stranded := k.findStranded(e, streams)
	for i := range streams {
		s := &streams[i]
		if len(stranded[s.Name]) == 0 {
			continue
		}

		var err error
		switch count, name := planReplacement(s, stranded[s.Name]); {
		case count > 0:
			err = k.Holds.setReplicas(ctx, srv, e.survey, s.Name, count)
		case name != "":
			err = evacuate(ctx, srv, s.Name, name)
		default:
			continue
		}

		log := k.Log.With("stream", s.Name, "servers", stranded[s.Name])
		if err != nil {
			log.Debug("nats: cannot replace the replicas that cannot catch up", "error", err)
		} else {
			log.Warn("nats: replacing the replicas of a stream that cannot catch up")
		}
	}
}

func evacuate(ctx context.Context, srv *Server, stream, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return srv.API.Call(ctx, "STREAM.PEER.EVACUATE."+stream, server.JSApiStreamEvacuatePeerRequest{Peer: name}, nil)
}
