package replicas

import (
	"fmt"
	"log/slog"
	"net/netip"
	"net/url"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

const afterGap = 9_000_000_000_000

func TestPlanReplacement(t *testing.T) {
	lowerTo := func(names ...string) func(*evidence, *server.StreamDetail) {
		return func(_ *evidence, leader *server.StreamDetail) {
			leader.Config.Replicas = len(names)
			leader.Cluster.Desired = &server.DesiredClusterInfo{}
			for _, name := range names {
				leader.Cluster.Desired.Replicas = append(leader.Cluster.Desired.Replicas, &server.DesiredPeerInfo{Name: name})
			}
		}
	}

	for name, c := range map[string]struct {
		change   func(e *evidence, leader *server.StreamDetail)
		count    int
		evacuate string
	}{
		"one is stranded":        {change: func(*evidence, *server.StreamDetail) {}, count: 2},
		"two are stranded":       {change: func(e *evidence, _ *server.StreamDetail) { e.copies["s"][1].State = e.copies["s"][2].State }, count: 1},
		"another one is down":    {change: func(e *evidence, _ *server.StreamDetail) { e.copies["s"] = append(e.copies["s"][:1], e.copies["s"][2]) }},
		"it has no snapshot yet": {change: func(e *evidence, _ *server.StreamDetail) { e.copies["s"][2].State = server.StreamState{} }},
		"the gap is inside":      {change: func(_ *evidence, leader *server.StreamDetail) { leader.State.FirstSeq = 1 }},
		"JetStream drops it":     {change: lowerTo("n1", "n2")},
		"JetStream keeps it":     {change: lowerTo("n1", "n3"), evacuate: "n3"},
		"a user's count":         {change: func(e *evidence, _ *server.StreamDetail) { e.logs = nil }, evacuate: "n3"},
	} {
		e := threeNodes("n1", "n2", "n3")
		e.logs["s"] = true
		leader := e.place(afterGap, "n1", "n2", "n3")
		leader.State.FirstSeq = afterGap
		e.copies["s"][2].State = server.StreamState{FirstSeq: 1, LastSeq: 2}
		c.change(e, leader)

		var k Keeper
		for range strandedRounds - 1 {
			require.Empty(t, k.findStranded(e, e.judge()), name)
		}
		count, evacuate := 0, ""
		if stranded := k.findStranded(e, e.judge())["s"]; len(stranded) > 0 {
			count, evacuate = planReplacement(e.only(t), stranded)
		}
		require.Equal(t, c.count, count, name)
		require.Equal(t, c.evacuate, evacuate, name)
	}
}

// trio is three clustered servers, by name.
type trio struct {
	t       *testing.T
	options map[string]*server.Options
	servers map[string]*server.Server
}

func startTrio(t *testing.T) *trio {
	c := &trio{t: t, options: map[string]*server.Options{}, servers: map[string]*server.Server{}}
	var routes []*url.URL
	for range 3 {
		routes = append(routes, &url.URL{Scheme: "nats", Host: loopback.Addr(t)})
	}

	for i, route := range routes {
		name, addr := fmt.Sprint("n", i+1), netip.MustParseAddrPort(route.Host)
		c.options[name] = &server.Options{
			ServerName: name, Host: addr.Addr().String(), Port: -1, NoSigs: true, JetStream: true, StoreDir: t.TempDir(),
			Cluster: server.ClusterOpts{Name: "trio", Host: addr.Addr().String(), Port: int(addr.Port())}, Routes: routes,
		}
		c.start(name)
	}
	return c
}

func (c *trio) start(name string) {
	srv, err := server.NewServer(c.options[name].Clone())
	require.NoError(c.t, err)
	srv.Start()
	c.t.Cleanup(srv.Shutdown)
	require.True(c.t, srv.ReadyForConnections(wait.Timeout))
	c.servers[name] = srv

	_, err = c.connect(name).System.Subscribe(SnapshotSubject, func(m *nats.Msg) { ServeSnapshot(srv, m) })
	require.NoError(c.t, err)
}

// survey returns the evidence about the event log "s", and the verdict on it.
func (c *trio) survey() (*evidence, []stream) {
	e := threeNodes()
	e.logs["s"] = true
	for name, srv := range c.servers {
		if report, err := srv.Jsz(new(surveyOptions)); err == nil {
			e.add(name, report)
		}
	}
	delete(e.copies, "origin")
	return e, e.judge()
}

// A mirror gets its gap while it runs, so the test can choose the replica that misses it.
func TestAStrandedReplicaIsReplaced(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	for follower := range 2 { // their order matters when JetStream lowers the count
		t.Run(fmt.Sprint(follower), func(t *testing.T) {
			t.Parallel()
			c := startTrio(t)
			srv := c.strand(follower)

			k := Keeper{Holds: &Holds{}, Log: slog.New(slog.DiscardHandler)}
			wait.For(t, "all replicas have the last message", func() bool {
				e, streams := c.survey()
				k.replaceStranded(t.Context(), srv, e, streams)
				k.resize(t.Context(), srv, e, streams)
				return len(streams[0].Current) == 3 && streams[0].detail.Cluster.Desired == nil
			})
		})
	}
}

// strand strands a follower of the stream "s", and returns a connection to its leader.
func (c *trio) strand(follower int) *Server {
	t, ctx := c.t, c.t.Context()
	js := c.connect("n1").JetStream
	wait.NoError(t, "the mirror is created", func() error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "s", Replicas: 3, Mirror: &jetstream.StreamSource{Name: "origin"}})
		return err
	})
	var group *server.ClusterInfo
	wait.For(t, "it has a leader", func() bool {
		_, streams := c.survey()
		if streams[0].detail != nil {
			group = streams[0].detail.Cluster
		}
		return group != nil && group.Leader != "" && len(group.Replicas) == 2
	})

	srv := c.connect(group.Leader)
	wait.NoError(t, "the origin is created", func() error {
		_, err := srv.JetStream.CreateStream(ctx, jetstream.StreamConfig{Name: "origin", Replicas: 3})
		return err
	})
	publish := func(sequence uint64, replicas int) {
		wait.NoError(t, "the message is acknowledged", func() error {
			_, err := srv.JetStream.Publish(ctx, "origin", nil, jetstream.WithMsgID(fmt.Sprint(sequence)))
			return err
		})
		wait.For(t, "the mirror has it", func() bool {
			_, streams := c.survey()
			return streams[0].detail.State.LastSeq == sequence && len(streams[0].Current) == replicas
		})
	}
	purge := func(stream string) {
		wait.NoError(t, "the stream is purged", func() error {
			s, err := srv.JetStream.Stream(ctx, stream)
			if err != nil {
				return err
			}
			return s.Purge(ctx, jetstream.WithPurgeSequence(afterGap))
		})
	}

	publish(1, 3)
	name := group.Replicas[follower].Name
	c.servers[name].Shutdown()
	c.servers[name].WaitForShutdown()
	delete(c.servers, name)

	purge("origin")
	publish(afterGap, 2)
	for _, s := range c.servers {
		wait.For(t, "the snapshot has the gap", func() bool { return Snapshot(s, "s", group.RaftGroup) })
	}
	purge("s")
	c.start(name)

	wait.For(t, "the follower has the log, but cannot apply it", func() bool {
		own := raftOf(c.servers[name], group.RaftGroup)
		return own.Paused && own.PIndex == raftOf(srv.Server, group.RaftGroup).PIndex
	})
	return srv
}

func (c *trio) connect(name string) *Server {
	conn, err := nats.Connect("", nats.InProcessServer(c.servers[name]))
	require.NoError(c.t, err)
	c.t.Cleanup(conn.Close)
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Second))
	require.NoError(c.t, err)
	return &Server{Server: c.servers[name], JetStream: js, API: natsserver.Over(conn), System: conn}
}

func raftOf(srv *server.Server, group string) server.RaftzGroup {
	return (*srv.Raftz(&server.RaftzOptions{AccountFilter: server.DEFAULT_GLOBAL_ACCOUNT}))[server.DEFAULT_GLOBAL_ACCOUNT][group]
}
