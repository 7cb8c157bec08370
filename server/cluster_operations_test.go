package server_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/backup/recovery"
	"nekoq/server"
	"nekoq/services/access/credentials"
	"nekoq/services/peer/api"
	"nekoq/services/peer/trust"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// member is a node of a cluster with helpers for its REST API.
type member struct {
	*nodes.Node
	t *testing.T
}

// newMember returns a node that has not started. It joins the given node, or founds a cluster if that is nil.
func newMember(t *testing.T, id string, join *member) *member {
	cfg := nodes.Config(t)
	cfg.Mode, cfg.Insecure, cfg.Node.ID, cfg.Naming.ReadyAfter = configs.ModeCluster, true, id, time.Second
	cfg.Cluster.Peer.Listen = loopback.Addr(t)
	if join == nil {
		cfg.Cluster.Peer.Peers = []string{id + "=" + cfg.Cluster.Peer.Listen}
	} else {
		cfg.Cluster.Peer.Join = []string{join.Config.Cluster.Peer.Listen}
	}
	return &member{nodes.New(t, cfg, server.Deps{Log: testLog{t}}), t}
}

func (m *member) addr() string { return m.App.HTTPAddr().String() }

func (m *member) put(key, value string) (int, string) {
	m.t.Helper()
	return request(m.t, "PUT", m.addr(), "/v1/warehouse/kv/"+key, value)
}

func (m *member) read(key string) string {
	m.t.Helper()
	code, body := request(m.t, "GET", m.addr(), "/v1/warehouse/kv/"+key+"?raw=true", "")
	require.Equal(m.t, 200, code, body)
	return body
}

// stream makes one attempt to use JetStream on this node. JetStream drops requests while it has no leader.
func (m *member) stream(do func(ctx context.Context, js jetstream.JetStream) error) error {
	addr := m.App.NATSAddr()
	if addr == nil {
		return errors.New("the NATS door is not open yet")
	}
	nc, err := nats.Connect("nats://" + addr.String())
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), 5*time.Second)
	defer cancel()
	return do(ctx, js)
}

// nodes returns the cluster's members as this node sees them.
func (m *member) nodes() map[string]api.Node {
	m.t.Helper()
	all := map[string]api.Node{}
	for _, n := range get[api.Cluster](m.t, m.App, "/v1/system/cluster").Nodes {
		all[n.ID] = n
	}
	return all
}

func (m *member) clusterID() string {
	return get[api.Cluster](m.t, m.App, "/v1/system/cluster").ClusterID
}

// A node in maintenance rejects new work and names another node, transfers leadership, leaves discovery,
// and stays in maintenance after a restart. A new cluster that other nodes join can be started from a
// backup, or from the survivor of a lost majority.
func TestMaintenanceBackupAndRecovery(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *configs.Config) { cfg.Naming.ReadyAfter = time.Second })
		rests, other := &member{c.Leader(), t}, &member{c.Followers()[0], t}
		code, body := other.put("a", "1")
		require.Equal(t, 200, code, body)
		wait.For(t, "the status names the leader", func() bool { return other.nodes()[rests.ID()].Leader })
		checkMaintenance(t, rests, other)

		// The backup comes from a node that doesn't lead.
		code, file := request(t, "GET", rests.addr(), "/v1/system/backup", "")
		require.Equal(t, 200, code)
		oldID := other.clusterID()
		for _, n := range c.Nodes {
			n.Stop()
		}
		checkNewClusters(t, file, oldID)
	})
}

func checkMaintenance(t *testing.T, rests, other *member) {
	id := rests.ID()
	set := func(text string) {
		code, body := request(t, "PUT", other.addr(), "/v1/system/cluster/members/"+id+"/maintenance", text)
		require.Less(t, code, 300, body)
	}
	refuses := func() {
		t.Helper()
		wait.For(t, "new work is refused, and another node named", func() bool {
			code, body := rests.put("b", "1")
			return code == 503 && strings.Contains(body, id+" is in maintenance") && strings.Contains(body, other.ID()+" (")
		})
	}
	isOffered := func() bool {
		_, body := request(t, "GET", other.addr(), "/v1/naming/services/nekoq/instances", "")
		return strings.Contains(body, `"id":"`+id+`"`)
	}
	wait.For(t, "it is in discovery", isOffered)

	set(`{"on":true,"reason":"new disk"}`)
	refuses()
	wait.For(t, "another one leads", func() bool { n := other.nodes(); return !n[id].Leader && n[id].Maintenance != nil })
	require.Equal(t, "new disk", other.nodes()[id].Maintenance.Reason)
	wait.For(t, "it leaves discovery", func() bool { return !isOffered() })
	code, _ := request(t, "GET", rests.addr(), "/readyz", "")
	require.Equal(t, 503, code)

	// It goes on to replicate, also after a restart.
	code, body := other.put("a", "2")
	require.Equal(t, 200, code, body)
	rests.Stop()
	rests.Start()
	refuses()
	behind := func() bool { n := other.nodes(); return n[id].AppliedIndex < n[other.ID()].AppliedIndex }
	wait.For(t, "it has what was written", func() bool { return !behind() })

	set(`{"on":false}`)
	rests.WaitReady()
	require.Equal(t, "2", rests.read("a"))
	wait.For(t, "it is in discovery again", isOffered)
	require.Nil(t, other.nodes()[id].Maintenance)
}

func checkNewClusters(t *testing.T, file, oldID string) {
	first := newMember(t, "m1", nil)
	_, err := server.Recovery(io.Discard, nil, nil).RestoreFile(t.Context(), bytes.NewReader([]byte(file)), first.Config.Node.DataDir, recovery.Options{Hold: true})
	require.NoError(t, err)
	first.Start().WaitReady()
	require.Equal(t, "2", first.read("a"))
	newID := first.clusterID()
	require.NotEqual(t, oldID, newID)

	second := newMember(t, "m2", first)
	second.Start().WaitReady()
	code, body := second.put("a", "3")
	require.Equal(t, 200, code, body)
	require.Equal(t, "3", first.read("a"))
	isVoter := func() bool { return first.nodes()["m2"].Role == "voter" }
	wait.For(t, "it votes", isVoter)

	// One of two is lost, and with it the majority.
	second.Stop()
	first.Stop()
	require.NoError(t, os.RemoveAll(second.Config.Node.DataDir))
	found, err := server.LookAtSurvivor(first.Config, io.Discard)
	require.NoError(t, err)
	require.Equal(t, newID, found.ClusterID)
	require.ElementsMatch(t, []string{"m1", "m2"}, found.Members)
	revision, err := server.Recover(t.Context(), first.Config, io.Discard)
	require.NoError(t, err)
	require.Greater(t, revision, found.Revision)

	first.Start().WaitReady()
	require.Equal(t, "3", first.read("a"))
	require.NotEqual(t, newID, first.clusterID())
	second.Start().WaitReady()
	require.Equal(t, "3", second.read("a"))
	wait.For(t, "it votes", isVoter)
}

// A restored cluster replicates a JetStream stream, and its survivor keeps it.
func TestStreamsSurviveRecovery(t *testing.T) {
	t.Parallel()
	first := newMember(t, "m1", nil)
	second := newMember(t, "m2", first)
	_, err := restoreBackup(t, takeBackup(t, dial(t, inProcess(t, nil), "")), first.Config.Node.DataDir)
	require.NoError(t, err)
	for _, m := range []*member{first, second} {
		m.Config.NATS.Listen, m.Config.NATS.Routes.Listen = "127.0.0.1:0", "127.0.0.1:0"
		m.Start().WaitReady()
	}
	isVoter := func() bool { return first.nodes()["m2"].Role == "voter" }
	wait.For(t, "it votes", isVoter)
	wait.NoError(t, "a stream with two copies can be made", func() error {
		return first.stream(func(ctx context.Context, js jetstream.JetStream) error {
			_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "own", Subjects: []string{"own"}, Replicas: 2})
			if err == nil {
				_, err = js.Publish(ctx, "own", []byte("x"))
			}
			return err
		})
	})

	second.Stop()
	first.Stop()
	require.NoError(t, os.RemoveAll(second.Config.Node.DataDir))
	_, err = server.Recover(t.Context(), first.Config, io.Discard)
	require.NoError(t, err)

	first.Start().WaitReady()
	wait.NoError(t, "the stream is there", func() error {
		return first.stream(func(ctx context.Context, js jetstream.JetStream) error {
			own, err := js.Stream(ctx, "own")
			if err == nil {
				_, err = own.GetMsg(ctx, 1)
			}
			return err
		})
	})
	second.Start().WaitReady()
	wait.For(t, "it votes", isVoter)
}

// `nekoq cluster init` turns a restored data directory into a secure cluster. The token that it returns
// is valid whether or not the backup had users. Recovering such a cluster replaces its CA.
func TestRestoredAndRecoveredClustersAreSecure(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old := inProcess(t, nil)
		ask := func(method, path, body string) io.Reader {
			w := httptest.NewRecorder()
			old.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body)))
			require.Equal(t, 200, w.Code, w.Body)
			return w.Body
		}
		ask("PUT", "/v1/warehouse/kv/a", "1")
		file := ask("GET", "/v1/system/backup", "")

		var m *member
		var dir, token string
		check := func() (next io.Reader) {
			m.Start().WaitReady()
			defer m.Stop()
			c := dial(t, m.App, token)
			defer c.Close()
			wait.For(t, "root is let in, and the cluster has the id of its certificates", func() bool {
				v, err := c.KV().Get(t.Context(), "a")
				if err != nil || string(v.Value) != "1" {
					return false
				}
				status, err := c.ClusterStatus(t.Context())
				return err == nil && status.ClusterID == trust.ClusterOf(dir)
			})
			b, err := c.TakeBackup(t.Context(), client.BackupRequest{})
			require.NoError(t, err)
			defer b.Close()
			all, err := io.ReadAll(b)
			require.NoError(t, err)
			return bytes.NewReader(all)
		}
		for range 2 {
			m = newMember(t, "m1", nil)
			dir = m.Config.Node.DataDir
			_, err := server.Recovery(io.Discard, nil, nil).RestoreFile(t.Context(), file, dir, recovery.Options{Hold: true})
			require.NoError(t, err)
			f := trust.Founder{DataDir: dir, NodeID: "m1", Address: m.Config.Cluster.Peer.Listen, Now: time.Now()}
			token, f.RootToken, f.RootHash = credentials.NewToken()
			_, _, err = f.Found()
			require.NoError(t, err)
			file = check()
		}

		before := trust.ClusterOf(dir)
		_, err := server.Recover(t.Context(), m.Config, io.Discard)
		require.NoError(t, err)
		require.NotEqual(t, before, trust.ClusterOf(dir))
		check()
	})
}
