package raftnode

import (
	"context"
	"net"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

type unreachablePeers struct{ tcpPeers }

func (unreachablePeers) DialRaft(context.Context, string) (net.Conn, error) {
	return nil, net.ErrClosed
}

// raft sees a failed request only when a retry makes sense, so its backoff does not grow.
func TestFailureIsWithheldUntilFollowerIsReachable(t *testing.T) {
	for name, end := range map[string]func(a *reachability) (isFollower bool){
		"it answers a heartbeat": func(a *reachability) bool { a.noteHeartbeat("b"); return true },
		"it is to lead":          func(a *reachability) bool { a.status("b").transferTarget.Store(true); return true },
		"it was removed":         func(*reachability) bool { return false },
	} {
		t.Run(name, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			leader := newTransport(unreachablePeers{tcpPeers{Listener: ln}}, "a", DefaultConfig(), &hclogger{log: quiet()})
			defer leader.Close()

			looks := 0
			leader.reachability.isFollower = func(raft.ServerID, uint64) bool {
				looks++
				return looks < 3 || end(leader.reachability)
			}

			var resp raft.AppendEntriesResponse
			require.Error(t, leader.AppendEntries("b", "b", &raft.AppendEntriesRequest{Term: 9}, &resp))
			require.Zero(t, looks, "heartbeats fail at once")
			require.Error(t, leader.AppendEntries("b", "b", &raft.AppendEntriesRequest{Term: 9, PrevLogEntry: 4, PrevLogTerm: 9}, &resp))
			require.Equal(t, 3, looks)
		})
	}
}
