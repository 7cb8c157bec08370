package binary_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/natsserver"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/peer/trust"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// chosenSeed is taken out of the environment, because nodes would reject it as an unknown setting.
var chosenSeed = func() string {
	defer os.Unsetenv("NEKOQ_SEED")
	return os.Getenv("NEKOQ_SEED")
}()

// A round is a fault or an operator's procedure, for clusters of a range of sizes.
type round struct {
	name               string
	minNodes, maxNodes int
	run                func(*streamCluster)
}

var (
	grow        = round{"grow", 1, 4, (*streamCluster).grow}
	killMoving  = round{"grow, and kill all nodes while streams move into the cluster", 1, 1, (*streamCluster).killMoving}
	killRaising = round{"grow, and kill all nodes while replicas are raised", 1, 1, (*streamCluster).killRaising}
	shrink      = round{"shrink", 2, 5, (*streamCluster).shrink}
	replaceDisk = round{"replace a node under its ID", 3, 5, (*streamCluster).replaceDisk}
	replaceNode = round{"replace a node under a new ID", 3, 5, (*streamCluster).replaceNode}
	restore     = round{"restore a backup", 2, 5, (*streamCluster).restore}
	killCopying = round{"restore a stream as a client, and kill all nodes at its response", 3, 5, (*streamCluster).killCopying}
	killOne     = round{"kill one node", 2, 5, (*streamCluster).killOne}
	killAll     = round{"kill all nodes", 1, 5, (*streamCluster).killAll}
	stopAll     = round{"stop all nodes cleanly", 1, 5, (*streamCluster).stopAll}

	// In a larger cluster, the survivor may hold no replica of a stream.
	recoverOne = round{"recover from one node", 2, 3, (*streamCluster).recoverOne}

	allRounds = []round{grow, killMoving, killRaising, shrink, replaceDisk, replaceNode, restore, killCopying, killOne, killAll, stopAll, recoverOne}
)

// Streams and event logs keep every acknowledged message, and regain their replicas, through each kind of round.
// The rounds mostly wait for elections, so two clusters share them.
func TestStreamLedger(t *testing.T) {
	t.Parallel()
	for name, rounds := range map[string][]round{
		"members":   {stopAll, grow, shrink, shrink, grow, replaceDisk, killOne, grow, replaceNode},
		"disasters": {killRaising, restore, killMoving, killCopying, shrink, recoverOne, grow},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startStreamCluster(t, 1)
			for _, r := range rounds {
				c.play(r)
			}
		})
	}
}

// minSoakRounds is how many random rounds a soak run plays even if its time is up.
const minSoakRounds = 30

func TestSoakStreamLedger(t *testing.T) {
	d := soak(t, 0)
	if d == 0 {
		t.Skip("runs only with NEKOQ_SOAK; TestStreamLedger plays each kind of round once")
	}

	c := startStreamCluster(t, rand.Uint64())
	for end := time.Now().Add(d); c.played < minSoakRounds || time.Now().Before(end); {
		r := allRounds[c.random.IntN(len(allRounds))]
		if r.minNodes <= len(c.Nodes) && len(c.Nodes) <= r.maxNodes {
			c.play(r)
		}
	}
}

// streamCluster is a secure cluster that changes while a ledger's clients use it.
type streamCluster struct {
	*cluster
	ledger *ledger
	random *rand.Rand

	first  *process.Nekoq // has the ID that init chooses; it may have left the cluster
	lastID int
	played int // rounds
}

var streamSettings = []string{harness.NoCatchUpHold, process.WithMQTT, process.WithGRPC}

// startStreamCluster starts a single node with a stream and an event log. NEKOQ_SEED replaces the seed.
func startStreamCluster(t *testing.T, seed uint64) *streamCluster {
	seed, err := strconv.ParseUint(cmp.Or(chosenSeed, fmt.Sprint(seed)), 10, 64)
	require.NoError(t, err, "NEKOQ_SEED")
	t.Logf("NEKOQ_SEED=%d", seed)

	c := &streamCluster{cluster: startCluster(t, 1, streamSettings...), random: rand.New(rand.NewPCG(seed, 1)), lastID: 1}
	c.first, c.ledger = c.Nodes[0], newLedger(c.cluster)
	c.ledger.open("early", 1)
	c.ledger.requireIntact()
	return c
}

func (c *streamCluster) play(r round) {
	c.played++
	c.T.Logf("round %d, on %v: %s", c.played, idsOf(c.Nodes), r.name)
	r.run(c)
	c.awaitMembers()
	c.WaitReady()

	if len(c.Nodes) >= fullReplicas && !c.ledger.has("late") {
		c.ledger.open("late", fullReplicas)
	}
	c.ledger.requireIntact()
}

func (c *streamCluster) grow() {
	size := fullReplicas
	if len(c.Nodes) >= fullReplicas {
		size = min(len(c.Nodes)+1+c.random.IntN(2), 5)
	}
	for len(c.Nodes) < size {
		c.add(c.newNode())
	}
}

func (c *streamCluster) killMoving() {
	c.grow()
	newest := c.Nodes[len(c.Nodes)-1] // the first node may still serve the originals
	wait.Within(c.T, *patience, "a stream begins to move", func() error {
		js, err := dialJetStream(newest)
		if err != nil {
			return err
		}
		defer js.Conn().Close()

		names := js.StreamNames(c.T.Context())
		if _, found := <-names.Name(); !found {
			if err := names.Err(); err != nil {
				return err
			}
			return errors.New("the cluster has no stream")
		}
		return nil
	})
	c.killAll()
}

func (c *streamCluster) killRaising() {
	c.grow()
	c.ledger.await("a stream begins to gain replicas", func(js jetstream.JetStream) error {
		for _, a := range c.ledger.accounts {
			if info, err := a.info(js); err == nil && info.Config.Replicas == fullReplicas {
				return nil
			}
		}
		return errors.New("all streams have fewer replicas, or do not respond")
	})

	pause(c.T.Context(), random(c.random, 300*time.Millisecond)) // to hit different stages of the copy
	c.killAll()
}

// killCopying does what `nats stream backup`, `rm` and `restore` do.
func (c *streamCluster) killCopying() {
	c.ledger.stopClients()
	const name = "early-stream"
	var request *server.JSApiStreamRestoreRequest
	var chunks [][]byte
	c.ledger.await("the stream is saved", func(js jetstream.JetStream) error {
		chunks = nil
		return natsserver.Snapshot{Conn: js.Conn(), Stream: name}.Take(c.T.Context(),
			func(r *server.JSApiStreamRestoreRequest) error { request = r; return nil },
			func(chunk []byte) error { chunks = append(chunks, chunk); return nil })
	})

	c.ledger.await("the stream is restored", func(js jetstream.JetStream) error {
		if err := js.DeleteStream(c.T.Context(), name); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		writeChunk, err := natsserver.Over(js.Conn()).BeginRestore(c.T.Context(), request)
		for _, chunk := range append(chunks, nil) {
			if err == nil {
				err = writeChunk(chunk)
			}
		}
		return err
	})
	c.killAll()
}

func (c *streamCluster) shrink() {
	n := c.pick()
	c.remove(n)
	n.Kill()
}

func (c *streamCluster) replaceDisk() {
	n := c.pick()
	c.destroy(n)
	c.remove(n)
	c.add(n)
}

func (c *streamCluster) replaceNode() {
	n := c.pick()
	c.destroy(n)
	c.remove(n)
	c.add(c.newNode())
}

func (c *streamCluster) killOne() {
	n := c.pick()
	n.Kill()
	if len(c.Nodes) >= fullReplicas {
		c.ledger.requireProgress() // so that the node has to catch up
	}
	require.NoError(c.T, n.Start())
}

func (c *streamCluster) killAll() {
	for _, n := range c.Nodes {
		require.NoError(c.T, n.Signal(os.Kill))
	}
	for _, n := range c.Nodes {
		wait.Receive(c.T, n.ID+" exits", n.Done())
	}
	for _, n := range c.Nodes {
		require.NoError(c.T, n.Start())
	}
}

func (c *streamCluster) stopAll() {
	for _, n := range c.Nodes {
		n.Terminate()
	}
	for _, n := range c.Nodes {
		require.NoError(c.T, n.Start())
	}
}

// restore replaces the cluster by a single node with its backup.
func (c *streamCluster) restore() {
	c.ledger.stopClients() // a backup lacks later writes
	from, file := c.pick(), filepath.Join(c.T.TempDir(), "cluster.nqb")
	c.operate(from, "backup", file)
	key := readFile(c.T, filepath.Join(from.Dir, trust.Folder, "cluster.key"))

	for _, n := range append(c.Nodes, c.first) {
		c.destroy(n)
	}
	c.Nodes = []*process.Nekoq{c.first}

	c.operate(c.first, "restore", file, "--data-dir", c.first.Dir)
	keyFile := filepath.Join(c.first.Dir, trust.Folder, "cluster.key")
	require.NoError(c.T, os.MkdirAll(filepath.Dir(keyFile), 0o700))
	require.NoError(c.T, os.WriteFile(keyFile, []byte(key), 0o600))
	c.Start()
	c.operate(c.first, "cluster", "resume")
}

// recoverOne destroys all nodes but one, and makes that the first of a new cluster.
func (c *streamCluster) recoverOne() {
	if len(c.Nodes) > 2 { // a write may not have reached the survivor
		c.ledger.stopClients()
	}
	c.ledger.requireReplicas()

	survivor := c.pick()
	survivor.Kill()
	for _, n := range c.Nodes {
		if n != survivor {
			c.destroy(n)
		}
	}
	c.Nodes = []*process.Nekoq{survivor}
	c.ledger.stopClients()

	c.operate(survivor, "cluster", "recover", "--data-dir", survivor.Dir, "--yes")
	c.TrustOwnCA()
	c.Restart(survivor)
}

// pick returns a node with a replica of a random stream, since a large cluster may have nodes without any.
func (c *streamCluster) pick() (n *process.Nekoq) {
	a, replica := c.ledger.accounts[c.random.IntN(len(c.ledger.accounts))], c.random.IntN(fullReplicas)
	c.ledger.await("the replicas of "+a.name+" are known", func(js jetstream.JetStream) error {
		info, err := a.info(js)
		if err != nil {
			return err
		}
		if err := c.ledger.checkGroup(info.Cluster); err != nil {
			return err
		}

		holders := []string{info.Cluster.Leader}
		for _, p := range info.Cluster.Replicas {
			holders = append(holders, p.Name)
		}
		n = c.Nodes[slices.Index(idsOf(c.Nodes), nodeOf(holders[replica%len(holders)]))]
		return nil
	})

	c.T.Logf("the seed picks %s", n.ID)
	return n
}

func (c *streamCluster) newNode() *process.Nekoq {
	c.lastID++
	n, err := process.JoinNekoq(process.Options{Bin: bin, Dir: c.Dir, Set: streamSettings}, fmt.Sprint("n", c.lastID), nil)
	require.NoError(c.T, err)
	return n
}

func (c *streamCluster) destroy(n *process.Nekoq) {
	n.Kill()
	require.NoError(c.T, os.RemoveAll(n.Dir))
}

// add joins a node that has no data directory, and returns when it votes.
func (c *streamCluster) add(n *process.Nekoq) {
	admin := c.ConnectTo(process.Endpoints(c.Nodes)...)
	defer admin.Close()
	var token string
	wait.NoError(c.T, n.ID+" is invited", func() error {
		invited, err := client.Call(c.T.Context(), admin, &peerapi.Invite, &peerapi.InviteRequest{ID: n.ID})
		if err == nil {
			token = invited.Token
		}
		return err
	})

	c.Join(n, token)
	c.Nodes = append(c.Nodes, n)
	c.awaitMembers()
}

// remove takes a node out of the cluster, without --force.
func (c *streamCluster) remove(n *process.Nekoq) {
	c.T.Cleanup(n.Kill)
	c.Nodes = slices.DeleteFunc(c.Nodes, func(other *process.Nekoq) bool { return other == n })
	wait.Within(c.T, *patience, n.ID+" is removed", func() error {
		out, err := runCLI(c.T, bin, c.Nodes[0], "cluster", "remove", n.ID)
		if err != nil && c.checkMembers() != nil { // an earlier attempt may have succeeded
			return errors.New(out)
		}
		return nil
	})
	c.awaitMembers()
}

// operate runs a command until it succeeds, since an election can fail it.
func (c *streamCluster) operate(n *process.Nekoq, args ...string) {
	wait.Within(c.T, *patience, fmt.Sprint(args), func() error {
		if out, err := runCLI(c.T, bin, n, args...); err != nil {
			return errors.New(out)
		}
		return nil
	})
}

func (c *streamCluster) awaitMembers() {
	wait.Within(c.T, *patience, "the nodes are the cluster's voters", c.checkMembers)
}

func (c *streamCluster) checkMembers() error {
	var status peerapi.Cluster
	if err := getJSON(c.Nodes[0], "/v1/system/cluster", &status); err != nil {
		return err
	}

	isWrong := func(n peerapi.Node) bool { return n.Role != "voter" || !slices.Contains(idsOf(c.Nodes), n.ID) }
	if len(status.Nodes) != len(c.Nodes) || slices.ContainsFunc(status.Nodes, isWrong) {
		return fmt.Errorf("want %v, have %+v", idsOf(c.Nodes), status.Nodes)
	}
	return nil
}

func idsOf(nodes []*process.Nekoq) (ids []string) {
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	return ids
}
