package portal_test

import (
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/internal/backup/recovery"
	"nekoq/portal/portaltest"
	nekoq "nekoq/server"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
)

func statusOf(t *testing.T, n *portaltest.Node) (c api.Cluster) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(n.Do("GET", "/v1/system/cluster", "")), &c))
	return c
}

// From any node, an operator transfers leadership, compares data, gets the join command and removes a
// member. A cluster without a majority reports that, and explains how to recover.
func TestManageACluster(t *testing.T) {
	t.Parallel()
	stay, followers := rolesOf(t, portaltest.StartCluster(t))
	next, gone := followers[0], followers[1]
	page := stay.Open("/portal/cluster/" + next.ID)

	page.Click("Make leader …")
	page.Click("Transfer leadership")
	page.WaitText("leader, ready")
	require.Equal(t, next.ID, statusOf(t, next).LeaderID)

	page.Click("Maintenance …")
	page.Fill("Reason", "new disk")
	page.Click("Start maintenance")
	page.WaitText("follower, in maintenance")
	page.Click("End maintenance …")
	page.WaitText("Maintenance reason: new disk")
	page.Click("End maintenance")
	page.WaitText("follower, ready")

	page.Click("All nodes")
	page.WaitText("Automatic backups are off")
	page.Click("Run a full check")
	page.WaitText("Full check,")
	page.Click("Add a node …")
	page.Fill("Node address", "10.0.0.4")
	page.Click("Create join command")
	page.WaitText("--node-id n4")
	page.WaitText("cluster.listen=10.0.0.4:9311")
	page.Click("Close")

	page.Go("/portal/cluster/" + gone.ID)
	page.Expect("?node=" + gone.ID) // a poll can cross the removal
	page.Click("Remove …")
	page.WaitText("Remaining voters: 2. One failure would stop writes.")
	page.Fill("Type "+gone.ID+" to confirm", gone.ID)
	page.Click("Remove node")
	page.WaitText("Node " + gone.ID + " not found")
	require.Len(t, statusOf(t, stay).Nodes, 2)

	stay.Do("PUT", "/v1/mq/queues/mail", "{}")
	overview := stay.Open("/portal/")
	overview.WaitText("The cluster has two voters. One failure stops writes")
	overview.Expect("503") // requests that need a majority
	page.Expect("503")
	next.Stop()
	overview.WaitText("Quorum is lost: writes are rejected, stale reads still work")
	overview.WaitText("Restart the missing nodes with their data directories")
	overview.Click("Restart the missing nodes with their data directories")
	overview.WaitText("Consistency check")
	overview.Click(next.ID)
	overview.WaitText("The node is not responding.")

	// The node's local information is still readable.
	overview.Click("Messages")
	overview.WaitFor(`document.querySelector('main tbody')?.innerText.includes('mail')`)
	overview.WaitText("Not confirmed by the cluster")
}

// A stream with one replica is shown as an exception, and its node goes into maintenance only by force.
func TestStreamsAtRisk(t *testing.T) {
	t.Parallel()
	var natsAddr string
	nodes := portaltest.StartCluster(t, func(cfg *configs.Config) {
		natsAddr = loopback.Addr(t)
		cfg.NATS.Listen, cfg.NATS.Routes.Listen = natsAddr, "127.0.0.1:0"
	})
	conn, err := nats.Connect(natsAddr, nats.Timeout(wait.Timeout))
	require.NoError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	require.NoError(t, err)

	var holder string
	wait.NoError(t, "the stream is created", func() error {
		s, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS"})
		if err == nil {
			holder = s.CachedInfo().Cluster.Leader
		}
		return err
	})

	page := nodes[0].Open("/portal/cluster")
	page.WaitText("The cluster tolerates 1 failure. 1 stream does not.")
	page.WaitText("tolerates fewer failures than the cluster")
	page.Picture("streams-at-risk")

	page.Go("/portal/cluster/" + holder)
	page.Expect("412")
	page.Click("Maintenance …")
	page.Click("Start maintenance")
	page.WaitText("the last current copy of stream ORDERS")
	page.Picture("streams-force")
	page.Click("Start maintenance anyway")
	page.Click("Start maintenance")
	page.WaitText("in maintenance")
}

// The details of a node can be read through any other node.
func TestInspectAnotherNode(t *testing.T) {
	t.Parallel()
	nodes := portaltest.StartCluster(t)
	page := nodes[0].Open("/portal/cluster/n2/log")
	page.WaitText("node-to-node port is listening")
	page.Fill("Filter", "component -peer")
	page.WaitGone("node-to-node port is listening")
	page.WaitText("component=naming")

	page.Click("Settings")
	page.WaitText(`"n2"`)
	page.Fill("Filter", "key:numgen.max_batch")
	page.WaitText("10000")
	page.WaitGone("node.data_dir")

	page.Click("Components")
	page.Click("services.numgen")
	page.WaitText("Enable ID generators")
	page.Choose("Node", "n3")
	page.WaitFor(`location.pathname === "/portal/cluster/n3/settings"`)

	checkPages(t, nodes[0].Server, map[string]portaltest.Look{"-phone": {Width: 390, Height: 844}}, map[string]string{
		"node": "cluster/n2", "node-parts": "cluster/n2/parts", "node-settings": "cluster/n2/settings", "node-log": "cluster/n2/log",
	})

	// A queue's page lists the consumers of other nodes, too.
	nodes[0].Do("PUT", "/v1/mq/queues/mail", "{}")
	nodes[1].Do("GET", "/v1/mq/queues/mail", "") // n2 has applied it
	subscribe(t, nodes[1].Server, "mail", "mailer-1")
	page.Go("/portal/messages/queues/mail")
	page.WaitFor(`/mailer-1\s+HTTP\s+127\.0\.0\.1\S*\s+n2/.test(document.body.innerText)`)
}

func TestAHeldCopyIsResumedAndShowsItsBackups(t *testing.T) {
	t.Parallel()
	dir, file := t.TempDir(), strings.NewReader(portaltest.Start(t).Do("GET", "/v1/system/backup", ""))
	_, err := nekoq.Recovery(io.Discard, nil, t.Logf).RestoreFile(t.Context(), file, dir, recovery.Options{Hold: true})
	require.NoError(t, err)
	url := "file://" + t.TempDir()
	page := portaltest.StartNode(t, func(c *configs.Config) { c.Node.DataDir, c.Backup.URL = dir, url }).Open("/portal/cluster")

	page.WaitText("No uploaded backup is known.")
	page.Picture("cluster-held")
	page.Click("Resume the cluster …")
	page.Click("Start the held work")
	page.WaitGone("This restored cluster is held")
	page.WaitText("Restorable from")
	page.WaitFor(`document.querySelectorAll('.restorable line:not(.all)').length > 0`)
	page.Picture("cluster-backups")
	page.CheckAccess()
}

// A healthy node never has these states, so this test calls the functions that describe them.
func TestRareStatesOfANode(t *testing.T) {
	t.Parallel()
	page := portaltest.Start(t).Open("/portal/cluster")
	described := portaltest.Eval[[]string](page, `import('/portal/ui/health.js').then(({memberState, lagOf}) => [
		memberState({alive: true, ready: true, state_hash: 'diverged'}).join(' '),
		lagOf({alive: false, applied_index: 0, lag: 90}),
	])`)
	require.Equal(t, []string{"bad inconsistent", "–"}, described)
}
