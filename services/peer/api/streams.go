package api

import (
	"fmt"
	"strings"
)

// Streams summarizes the JetStream streams, which include event logs. They are replicated apart from the
// state, so the quorum says nothing about them.
type Streams struct {
	Total           int      `json:"total" doc:"Number of streams and event logs."`
	UnderReplicated int      `json:"under_replicated" doc:"Streams that lack a current replica."`
	NoLeader        int      `json:"no_leader" doc:"Streams without a leader, which cannot be written or read."`
	Lost            int      `json:"lost" doc:"Streams whose messages were lost."`
	Exceptions      int      `json:"exceptions" doc:"Streams that tolerate fewer failures than quorum.may_fail."`
	Affected        []Stream `json:"affected" doc:"Up to 100 of the streams that are unhealthy or exceptions, the worst first."`
}

// Stream is the replication status of one JetStream stream.
type Stream struct {
	Name     string   `json:"name" doc:"Name of the stream or event log."`
	State    string   `json:"state" enum:"healthy,under_replicated,no_leader,lost" doc:"Replication state."`
	Wanted   int      `json:"wanted" doc:"Number of replicas that the stream should have."`
	Replicas []string `json:"replicas" doc:"Nodes to which the stream is assigned; empty if they are unknown."`
	Current  []string `json:"current" doc:"Nodes that respond and have an up-to-date copy."`
	MayFail  int      `json:"may_fail" doc:"How many more of its nodes may fail before the stream or one of its consumers stops."`

	SingleConsumers []SingleConsumer `json:"single_consumers,omitempty" doc:"Durable consumers with one replica, although the stream has more; at most one for each node."`
}

// SingleConsumer is a durable consumer whose position is stored on only one node.
type SingleConsumer struct {
	Name string `json:"name" doc:"Name of the consumer."`
	Node string `json:"node" doc:"Node that stores its position."`
}

// Values of Stream.State.
const (
	StreamHealthy         = "healthy"
	StreamUnderReplicated = "under_replicated"
	StreamNoLeader        = "no_leader"
	StreamLost            = "lost"
)

// Names returns the names of the affected streams that match.
func (s *Streams) Names(match func(*Stream) bool) (names []string) {
	for i := range s.Affected {
		if match(&s.Affected[i]) {
			names = append(names, s.Affected[i].Name)
		}
	}
	return names
}

// NameStreams describes total streams for a sentence, by the first few of names: "7 streams (a, b, c, …)".
func NameStreams(names []string, total int) string {
	const maxNames = 5
	shown := names[:min(len(names), maxNames)]
	switch {
	case len(shown) == 0:
		return fmt.Sprintf("%d of the streams", total)
	case total == 1:
		return "stream " + shown[0]
	case total > len(shown):
		return fmt.Sprintf("%d streams (%s, …)", total, strings.Join(shown, ", "))
	}
	return fmt.Sprintf("%d streams (%s)", total, strings.Join(shown, ", "))
}
