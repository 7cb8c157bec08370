package server_test

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"nekoq/client"
	"nekoq/internal/backup/site"
	mq "nekoq/mq/api"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	peer "nekoq/services/peer/api"
	"nekoq/services/peer/trust"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func setSite(t *testing.T, a *server.App, from, to state.SiteMode) {
	t.Helper()
	cmd := state.SetSite(from, to)
	_, err := replica.Submit(replica.AsNode(t.Context(), "test"), a.Replica(), cmd.Kind, cmd.Payload)
	require.NoError(t, err)
	if site.IsServing(to) {
		wait.For(t, "the node serves", func() bool { return a.Site().Mode() == to })
		return
	}
	require.NoError(t, a.Site().AwaitStopped(wait.Context(t)))
}

// expectStatus sends a request such as `PUT /path {}`, and returns the body of the response.
func expectStatus(t *testing.T, a *server.App, want int, request string) string {
	t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	rec := serveBody(a, parts[0], parts[1], strings.NewReader(parts[2]))
	require.Equal(t, want, rec.Code, "%s: %s", request, rec.Body)
	return rec.Body.String()
}

// addTickingJob creates a job that publishes every second, and would catch up on all missed times.
func addTickingJob(t *testing.T, a *server.App) {
	expectStatus(t, a, 201, `PUT /v1/mq/topics/ticks {"keep_messages":1}`)
	expectStatus(t, a, 201, `PUT /v1/scheduling/jobs/tick {"schedule":{"every":"1s"},"misfire":{"policy":"all"},"target":{"message":{"topic":"ticks"}}}`)
}

func countTicks(t *testing.T, a *server.App) int {
	return strings.Count(expectStatus(t, a, 200, "GET /v1/scheduling/runs?job=tick"), `"succeeded"`)
}

// restoreInPlace treats the state file in dir as a restored backup, and keeps its CA.
func restoreInPlace(t *testing.T, dir string, r state.Restoration, skip uint64) {
	m, err := state.Open(state.Options{Path: filepath.Join(dir, "state.db"), Registry: server.BuiltInRegistry(), Mode: state.Logged})
	require.NoError(t, err)
	defer m.Close()
	keys, err := seal.Load(filepath.Join(dir, trust.Folder, seal.FileName))
	require.NoError(t, err)

	view := m.View()
	_, err = trust.KeepAuthorities(view, dir, keys)
	r.Taken, r.Now = time.Unix(0, view.Time()), time.Now()
	view.Release()
	require.NoError(t, err)
	_, err = m.FinishRestore(r, skip)
	require.NoError(t, err)
	require.NoError(t, m.Flush(t.Context()))
}

// siteLog collects the lines of a log.
type siteLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *siteLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(b))
	return len(b), nil
}

// during returns the lines that are logged while it sleeps.
func (l *siteLog) during(d time.Duration) []string {
	l.mu.Lock()
	l.lines = nil
	l.mu.Unlock()
	time.Sleep(d)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines
}

func TestSiteHoldsTheLeaderLoopsThatActOnOtherSystems(t *testing.T) {
	held := slices.DeleteFunc(inProcess(t, nil).Site().Loops(), func(name string) bool { return site.LoopRuns(name, state.SiteHeld) })
	require.ElementsMatch(t, []string{
		"jobs", "job alerts", "job email", "job revisions", "webhooks", "pipelines", "alert rules", "scheduled configuration releases",
		"app rollouts", "hosts.liveness", "hosts.deadlines", "hosts.owners", "hosts.uplink",
	}, held, "add a new loop here, or to site.LoopRuns if the clients of a held cluster need it")
}

func TestSiteHoldsTheWritesThatActOnOtherSystems(t *testing.T) {
	a := inProcess(t, nil)
	setSite(t, a, state.SiteActive, state.SiteHeld)

	var held []string
	for _, o := range a.Operations() {
		isWrite := o.Effect == operation.Write || o.Effect == operation.Repeat
		if isWrite && a.Site().Admit(o) != nil {
			held = append(held, o.Name)
		}
	}
	require.ElementsMatch(t, []string{
		"scheduling.run", "scheduling.backfill", "scheduling.worker_register", "hosts.dispatch", "hosts.command_retry", "hosts.uplink_attach",
		"alerts.rule_test", "pipelines.check", "pipelines.verify", "pipelines.verify_after", "pipelines.schema", "pipelines.poll",
	}, held, "add a new write here if it acts on other systems, and otherwise to writesWhileHeld in internal/backup/site")
}

func TestSiteHeldSkipsJobsUntilItIsResumed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n, log := nodes.Local(t), &siteLog{}
		addTickingJob(t, n.App)
		n.Stop()
		restoreInPlace(t, n.Config.Node.DataDir, state.Restoration{Held: true}, 8e12)
		n.Deps.Log = log
		a := n.Start().WaitReady().App

		require.Empty(t, log.during(30*time.Second))
		require.Zero(t, countTicks(t, a))
		require.Equal(t, "held", get[peer.Cluster](t, a, "/v1/system/cluster").Site)
		require.Contains(t, expectStatus(t, a, 200, "GET /v1/system/attention"), "cluster_held")
		require.Contains(t, serveBody(a, "POST", "/v1/scheduling/jobs/tick/run", nil).Body.String(), "nekoq cluster resume")
		expectStatus(t, a, 200, "PUT /v1/warehouse/kv/a 1")
		expectStatus(t, a, 200, `PUT /v1/warehouse/locks/l {"holder": "first", "ttl": "1h"}`)

		// No read depends on a loop that is held.
		for _, o := range a.Operations() {
			if len(o.Routes) > 0 && o.Routes[0].Method == http.MethodGet && !o.Streams {
				req := httpRequest(t, o, o.Routes[0], filledRequest(o))
				assert.NotContains(t, serveBody(a, req.Method, req.URL.String(), nil).Body.String(), `"code":"no_leader"`, o.Name)
			}
		}

		require.True(t, call(t, n.Client(), &peer.Resume, &operation.Empty{}).WasHeld)
		require.False(t, call(t, n.Client(), &peer.Resume, &operation.Empty{}).WasHeld)
		time.Sleep(5 * time.Second)
		require.InDelta(t, 4, countTicks(t, a), 2)
		require.NotContains(t, expectStatus(t, a, 200, "GET /v1/system/attention"), "cluster_held")
		require.Contains(t, expectStatus(t, a, 200, "GET /v1/audit"), "held to active")
	})
}

func TestSiteHandedOverServesOnlyAdministration(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		log := &siteLog{}
		c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { n.Deps.Log = log }})
		leader, follower := c.Leader().App, c.Followers()[0]
		addTickingJob(t, leader)
		expectStatus(t, follower.App, 200, "GET /v1/numgen/orders/1")
		poll := make(chan string, 1)
		expectStatus(t, leader, 200, `PUT /v1/warehouse/locks/l {"holder": "first", "ttl": "1h"}`)
		go func() {
			poll <- serveBody(leader, "PUT", "/v1/warehouse/locks/l", strings.NewReader(`{"holder": "second", "wait": "1m"}`)).Body.String()
		}()
		time.Sleep(2 * time.Second)

		setSite(t, leader, state.SiteActive, state.SiteHandingOver)
		follower.Kill()
		follower.Start()
		for _, n := range c.Nodes {
			require.Contains(t, expectStatus(t, n.App, 503, "GET /v1/numgen/orders/1"), "handed over")
			expectStatus(t, n.App, 503, "GET /readyz")
			require.Equal(t, "handing_over", get[peer.Cluster](t, n.App, "/v1/system/cluster").Site)
		}
		require.Contains(t, wait.Receive(t, "the end of the wait", poll), "handed over")
		require.Contains(t, expectStatus(t, leader, 200, "GET /v1/system/attention"), "cluster_handed_over")
		time.Sleep(20 * time.Second) // until the killed node, which shuts down unobserved, has given up its runs
		require.Empty(t, log.during(20*time.Second))

		cfg := c.ClientConfig()
		cfg.FailFast = true
		_, err := client.Call(t.Context(), nodes.Connect(t, cfg), &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: "ticks"})
		require.ErrorContains(t, err, "handed over")
		_, err = client.Call(t.Context(), c.Client(), &peer.Resume, &operation.Empty{})
		require.Equal(t, errs.Unavailable, errs.CodeOf(err))

		follower.Kill()
		require.NoError(t, leader.Site().AwaitStopped(wait.Context(t)), "a node that is down does not block a handover")
		setSite(t, leader, state.SiteHandingOver, state.SiteActive)
		c.WaitReady()
		wait.For(t, "the job has caught up", func() bool { return countTicks(t, leader) > 8 })
	})
}

func TestSiteFenceConfirmsNoKeepAlive(t *testing.T) {
	a, ctx := inProcess(t, nil), wait.Context(t)
	conn, err := grpc.NewClient("passthrough:///in-process", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return a.DialEtcd(ctx) }))
	require.NoError(t, err)
	defer conn.Close()
	lease, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
	require.NoError(t, err)

	a.Site().Fence()
	require.Contains(t, expectStatus(t, a, 503, "PUT /v1/warehouse/kv/a 1"), "replaced by its standby")
	for range 2 { // the first may end with the old connection
		keepAlive, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		if err == nil {
			_ = keepAlive.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID})
			_, err = keepAlive.Recv()
		}
		require.Equal(t, codes.Unavailable, status.Code(err), err)
	}

	setSite(t, a, state.SiteActive, state.SiteReplaced)
	setSite(t, a, state.SiteReplaced, state.SiteActive)
	expectStatus(t, a, 200, "PUT /v1/warehouse/kv/a 1")
}

func TestSiteFenceOutlastsARestart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := nodes.NewCluster(t, nodes.Options{}).Followers()[0]
		n.App.Site().Fence()
		n.Kill()
		n.Start()
		require.Contains(t, expectStatus(t, n.App, 503, "GET /v1/warehouse/kv/a?stale=true"), "replaced by its standby")
	})
}

func TestSiteHandedOverClosesStreamsButBacksThemUp(t *testing.T) {
	a, ctx := nodes.Local(t, withNATS).WaitReady().App, wait.Context(t)
	connect := func() (*nats.Conn, error) {
		return nats.Connect(a.NATSAddr().String(), nats.Timeout(wait.Timeout), nats.NoReconnect())
	}
	nc, err := connect()
	require.NoError(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "orders"})
	require.NoError(t, err)

	setSite(t, a, state.SiteActive, state.SiteHandingOver)
	_, err = js.Publish(ctx, "orders", nil)
	require.Error(t, err)
	_, err = connect()
	require.Error(t, err)
	require.NotErrorIs(t, err, nats.ErrAuthorization, "clients would stop reconnecting")
	checked, err := server.Recovery(testLog{t}, nil, nil).Verify(ctx, strings.NewReader(expectStatus(t, a, 200, "GET /v1/system/backup")), t.TempDir())
	require.NoError(t, err)
	require.Len(t, checked.Streams, 1)

	setSite(t, a, state.SiteHandingOver, state.SiteActive)
	again, err := connect()
	require.NoError(t, err)
	again.Close()
}

func TestSiteSuccessorAcceptsTheOldCredentials(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old := nodes.NewCluster(t, nodes.Options{Nodes: 1, Secure: true})
		admin := old.Client()
		call(t, admin, &access.SetUser, &access.SetUserRequest{User: "ann", Password: new("a long secret"), Roles: &[]string{"root"}})
		setSite(t, old.Nodes[0].App, state.SiteActive, state.SiteHandedOver)
		login := call(t, admin, &access.LogIn, &access.LogInRequest{User: "ann", Password: "a long secret"})
		oldID := call(t, admin, &peer.GetCluster, &operation.Empty{}).ClusterID
		old.Nodes[0].Stop()

		successor := nodes.NewCluster(t, nodes.Options{Nodes: 1, Secure: true, Setup: func(n *nodes.Node) {
			dir := n.Config.Node.DataDir
			require.NoError(t, os.MkdirAll(filepath.Join(dir, trust.Folder), 0o700))
			for _, file := range []string{"state.db", filepath.Join(trust.Folder, seal.FileName)} {
				content, err := os.ReadFile(filepath.Join(old.Nodes[0].Config.Node.DataDir, file))
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(filepath.Join(dir, file), content, 0o600))
			}
			restoreInPlace(t, dir, state.Restoration{Lossless: true}, 0)
			n.Config.Node.ID = "m1" // a host of its own in the virtual network
		}})
		old.Nodes[0].Start()

		for _, token := range []string{old.Token, login.Token} {
			cfg := old.ClientConfig()
			cfg.Token, cfg.Endpoints = token, append(cfg.Endpoints, successor.ClientConfig().Endpoints...)
			both := nodes.Connect(t, cfg)
			call(t, both, &access.SetUser, &access.SetUserRequest{User: "bob"})
			require.NotEqual(t, oldID, call(t, both, &peer.GetCluster, &operation.Empty{}).ClusterID)
		}
	})
}
