package replicas

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"nekoq/mq/broker/internal/table"
	"nekoq/services/peer/api"
)

var created = time.Unix(1_800_000_000, 0)

// threeNodes returns the evidence of a cluster without streams, in which the given servers respond.
func threeNodes(responding ...string) *evidence {
	responded := map[string]bool{}
	for _, name := range responding {
		responded[name] = true
	}
	return &evidence{
		survey: &survey{responded: responded, copies: map[string][]streamCopy{}, clocks: map[string]time.Time{}, meta: &server.MetaClusterInfo{Size: 3}},
		roster: roster{
			members: []api.Member{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}, responded: responded,
			wasRemoved: func(node string) bool { return node == "gone" },
		},
		inventory: map[string]table.Stream{}, logs: map[string]bool{}, store: "c1", now: created.Add(time.Hour),
	}
}

// place gives the stream "s" to servers, of which the first leads. It returns the leader's report.
func (e *evidence) place(sequence uint64, servers ...string) *server.StreamDetail {
	for _, name := range servers {
		cluster := &server.ClusterInfo{Leader: servers[0]}
		for _, peer := range servers {
			if peer != name {
				cluster.RaftGroup, cluster.Replicas = "group", append(cluster.Replicas, &server.PeerInfo{Name: peer})
			}
		}
		if e.survey.responded[name] {
			e.copies["s"] = append(e.copies["s"], streamCopy{name, &server.StreamDetail{
				Name: "s", Created: created, Cluster: cluster, State: server.StreamState{LastSeq: sequence},
				Config: &server.StreamConfig{Replicas: len(servers), Storage: server.FileStorage, Metadata: map[string]string{}},
			}})
		}
	}
	return e.copies["s"][0].StreamDetail
}

func (e *evidence) only(t *testing.T) *stream {
	t.Helper()
	streams := e.judge()
	require.Len(t, streams, 1)
	return &streams[0]
}

func row(servers ...string) table.Stream {
	return table.Stream{Created: created.UnixNano(), Store: "c1", Servers: servers, Sequence: 64}
}

func TestOnlyReplicasThatKeepUpAreCurrent(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(e *evidence, leader *server.StreamDetail)
		current []string
	}{
		"all keep up": {func(*evidence, *server.StreamDetail) {}, []string{"n1", "n2", "n3"}},
		"a busy stream": {func(e *evidence, l *server.StreamDetail) {
			l.State.LastSeq, e.earlier = 105, map[string]uint64{"s": 90}
		}, []string{"n1", "n2", "n3"}},
		"one is being copied": {func(e *evidence, _ *server.StreamDetail) { e.copies["s"][2].State.LastSeq = 10 }, []string{"n1", "n2"}},
		"one has not joined":  {func(_ *evidence, l *server.StreamDetail) { l.Cluster.Replicas[0].Pending = true }, []string{"n1", "n3"}},
		"one is cut off":      {func(_ *evidence, l *server.StreamDetail) { l.Cluster.Replicas[0].Active = time.Minute }, []string{"n1", "n3"}},
		"the leader's files are damaged": {func(e *evidence, _ *server.StreamDetail) {
			e.copies["s"][1].State.Msgs, e.copies["s"][2].State.Msgs, e.previous = 100, 100, e.survey
		}, []string{"n2", "n3"}},
		"one is down": {func(e *evidence, _ *server.StreamDetail) { e.copies["s"] = e.copies["s"][:2] }, []string{"n1", "n2"}},
	} {
		t.Run(name, func(t *testing.T) {
			e := threeNodes("n1", "n2", "n3")
			c.change(e, e.place(100, "n1", "n2", "n3"))

			s := e.only(t)
			require.Equal(t, c.current, s.Current)
			require.Equal(t, len(c.current)-2, s.MayFail)
			require.Equal(t, len(c.current) == 3, s.State == api.StreamHealthy)
		})
	}
}

func TestALeaderWithoutAQuorumDoesNotCount(t *testing.T) {
	e := threeNodes("n1")
	e.place(100, "n1", "n2", "n3")
	require.Equal(t, api.StreamNoLeader, e.only(t).State)
}

func TestWhichStreamsGetReplicas(t *testing.T) {
	for name, c := range map[string]struct {
		change func(e *evidence, s *server.StreamDetail)
		target int
	}{
		"a user's choice": {func(*evidence, *server.StreamDetail) {}, 0},
		"an event log":    {func(e *evidence, _ *server.StreamDetail) { e.logs["s"] = true }, 3},
		"a moved stream":  {func(_ *evidence, s *server.StreamDetail) { s.Config.Metadata[MovedFromKey] = "x" }, 3},
		"recorded during its move": {func(e *evidence, s *server.StreamDetail) {
			e.inventory["s"], s.Config.Metadata[MovedFromKey] = row("n1"), "x"
		}, 3},
		"overwritten right after its move": {func(e *evidence, _ *server.StreamDetail) {
			e.inventory["s"] = table.Stream{Created: 1, Store: "c1/standalone"}
		}, 3},
		"new in a small cluster": {func(e *evidence, _ *server.StreamDetail) { e.members, e.small = e.members[:2], true }, 2},
		"older than a shrink": {func(e *evidence, _ *server.StreamDetail) {
			e.members, e.small, e.inventory["s"] = e.members[:2], true, row("n1")
		}, 0},
		"its metadata was overwritten": {func(e *evidence, _ *server.StreamDetail) {
			r := row("n1")
			r.Keep = 3
			e.inventory["s"] = r
		}, 3},
		"opted out": {func(e *evidence, s *server.StreamDetail) {
			e.logs["s"], s.Config.Metadata[optOutKey] = true, optOutValue
		}, 0},
		"already changing": {func(e *evidence, s *server.StreamDetail) {
			e.logs["s"], s.Cluster.Desired = true, &server.DesiredClusterInfo{}
		}, 0},
		"on the last node": {func(e *evidence, s *server.StreamDetail) {
			e.meta.Size, e.inventory["s"], s.Config.Replicas = 1, row("n1"), 3
		}, 1},
		"an interest stream on too few nodes": {func(e *evidence, s *server.StreamDetail) {
			e.meta.Size, e.inventory["s"], s.Config.Replicas, s.Config.Retention = 2, row("n1"), 3, server.InterestPolicy
		}, 2},
		"its interest is suspended": {func(_ *evidence, s *server.StreamDetail) { s.Config.Metadata[suspendedKey] = "true" }, 1},
		"asynchronous": {func(e *evidence, s *server.StreamDetail) {
			e.small, s.Config.PersistMode = true, server.AsyncPersistMode
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			e := threeNodes("n1", "n2", "n3")
			c.change(e, e.place(100, "n1"))
			require.Equal(t, c.target, e.targetOf(e.only(t)))
		})
	}
}

func TestAStreamWithoutACopy(t *testing.T) {
	restored, expired := row("n1"), row("gone")
	restored.Store, expired.Lost = "c0", created.Add(-lossReportedFor).UnixNano()
	listed, unlisted := map[string]bool{"s": true}, map[string]bool{}

	for name, c := range map[string]struct {
		row    table.Stream
		names  map[string]bool
		moving bool
		silent bool   // n3 is known to be down
		state  string // "" if it is gone
	}{
		"its node is down":         {row: row("n3"), names: listed, state: api.StreamNoLeader},
		"JetStream has no leader":  {row: row("n1"), state: api.StreamNoLeader},
		"its node was removed":     {row: row("gone"), names: listed, state: api.StreamLost},
		"it was deleted":           {row: row("n1", "n2", "n3"), names: unlisted},
		"it was not in the backup": {row: restored, names: unlisted, state: api.StreamLost},
		"it is being moved":        {row: restored, names: unlisted, moving: true, state: api.StreamNoLeader},
		"its mover is down":        {row: restored, names: unlisted, silent: true, state: api.StreamNoLeader},
		"it was lost long ago":     {row: expired, names: unlisted},
	} {
		t.Run(name, func(t *testing.T) {
			e := threeNodes("n1", "n2")
			e.inventory["s"], e.names, e.moving = c.row, c.names, c.moving
			e.previous = e.survey
			if c.silent {
				e.meta.Replicas = []*server.PeerInfo{{Name: "n3"}}
			}

			if c.state == "" {
				require.Empty(t, e.judge())
			} else {
				require.Equal(t, c.state, e.only(t).State)
			}
		})
	}
}

func TestAServerThatHasNotJoinedReportsNoLoss(t *testing.T) {
	e := threeNodes("n3")
	e.meta, e.store, e.names, e.previous = nil, "c1/standalone", map[string]bool{}, e.survey
	e.inventory["s"] = row("n1", "n2")
	require.Equal(t, row("n1", "n2"), e.only(t).row)

	e.members = e.members[2:] // as after a recovery
	require.Equal(t, api.StreamLost, e.only(t).State)
}

func TestAnEventLogWithoutAStreamIsLostAtTheSecondLook(t *testing.T) {
	e := threeNodes("n1", "n2", "n3")
	e.names, e.logs["s"] = map[string]bool{}, true
	require.Equal(t, api.StreamNoLeader, e.only(t).State)

	e.previous = e.survey
	require.Equal(t, api.StreamLost, e.only(t).State)
}

func TestTheStreamOfADeletedEventLogIsNotLostInARestore(t *testing.T) {
	e := threeNodes("n1", "n2", "n3")
	e.logs["s"] = true
	e.place(100, "n1", "n2", "n3")
	e.inventory["s"] = e.only(t).row

	delete(e.logs, "s")
	e.inventory["s"] = e.only(t).row

	e.store, e.copies, e.names, e.previous = "restored", nil, map[string]bool{}, e.survey
	require.Empty(t, e.judge())
}

func TestAMemoryStreamThatAllReplicasForgotIsLost(t *testing.T) {
	for _, servers := range [][]string{{"n1"}, {"n1", "n2", "n3"}} {
		e := threeNodes("n1", "n2", "n3")
		e.inventory["s"] = row(servers...)
		leader := e.place(0, servers...)
		for _, c := range e.copies["s"] {
			c.Config.Storage, c.Cluster.Leader = server.MemoryStorage, ""
		}
		require.Equal(t, api.StreamNoLeader, e.only(t).State)

		e.inventory["s"] = e.only(t).row
		leader.Cluster.Leader = "n1"
		require.Equal(t, api.StreamLost, e.only(t).State)
		leader.State.LastSeq = 100
		require.NotEqual(t, api.StreamLost, e.only(t).State)
	}
}

func TestAStreamThatStartedAgainIsLostUntilItIsCreatedAgain(t *testing.T) {
	e := threeNodes("n1", "n2", "n3")
	e.inventory["s"] = row("n1")
	detail := e.place(3, "n1")
	require.Equal(t, api.StreamLost, e.only(t).State)

	e.inventory["s"], detail.State.LastSeq = e.only(t).row, 1000
	require.Equal(t, api.StreamLost, e.only(t).State)

	detail.Created = e.now
	require.Equal(t, api.StreamHealthy, e.only(t).State)
}

func TestAStreamThatWasNeverRecordedIsLostWithItsNode(t *testing.T) {
	e := threeNodes("n1", "n2")
	e.names, e.meta.Replicas = map[string]bool{"s": true}, []*server.PeerInfo{{Name: "n2"}, {Name: "n3"}, {Name: "gone"}}
	require.Equal(t, api.StreamNoLeader, e.only(t).State, "it may be on n3")

	e.survey.responded["n3"] = true
	require.Equal(t, api.StreamLost, e.only(t).State)

	e.inventory["s"] = e.only(t).row
	e.place(0, "n1") // by JetStream
	require.Equal(t, api.StreamLost, e.only(t).State)
}

func TestFormerPeers(t *testing.T) {
	former := func(e *evidence, peers ...string) (names []string) {
		var infos []*server.PeerInfo
		for _, name := range peers {
			infos = append(infos, &server.PeerInfo{Name: name})
		}
		for _, p := range e.formerPeers(infos) {
			names = append(names, p.Name)
		}
		return names
	}
	replaced := func(e *evidence) *evidence {
		e.members[1] = api.Member{ID: "n2", Joined: 9, Replaces: true}
		return e
	}

	require.Equal(t, []string{"gone"}, former(threeNodes("n1"), "n2", "n3", "gone"))
	require.Equal(t, []string{"n2", "n2~4"}, former(replaced(threeNodes("n1", "n2~9")), "n2", "n2~4", "n2~9", "n3"))
	require.Empty(t, former(replaced(threeNodes("n1", "n2")), "n2", "n3"), "a replacement from an earlier release has a plain name")

	require.Empty(t, former(threeNodes("n1", "n2"), "n2", "nameless"), "it may be n3")
	require.Equal(t, []string{"nameless"}, former(threeNodes("n1", "n2"), "n2", "n3", "nameless"))

	n2 := &server.PeerInfo{Name: "nameless", Peer: "44jzkV9D"} // the ID that nats-server gives it
	require.Empty(t, threeNodes("n1", "n2", "n3").formerPeers([]*server.PeerInfo{n2}), "it has just joined")
}
