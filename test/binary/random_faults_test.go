package binary_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// tinyLogSettings makes snapshots, log truncations and snapshot transfers so frequent that kills interrupt them.
func tinyLogSettings(store string) []string {
	return []string{
		"cluster.log_store=" + store,
		"cluster.wal_segment_bytes=65536",
		"cluster.snapshot_log_bytes=131072",
		"cluster.trailing_log_bytes=0",
		"cluster.log_cache_bytes=65536",
	}
}

// Nodes are killed, frozen and stopped at random moments, also during startup. The logs are so short that
// a returning node needs a snapshot.
func TestSoakMixedFaults(t *testing.T) {
	parallelUnlessSoaking(t)
	for _, store := range []string{"wal", "bolt"} {
		t.Run(store, func(t *testing.T) {
			parallelUnlessSoaking(t)
			mixedFaults(t, store, soak(t, 8*time.Second))
		})
	}
}

// minFaults is how many random faults a test injects even if a busy machine has used up its time.
const minFaults = 3

func mixedFaults(t *testing.T, store string, d time.Duration) {
	c := startCluster(t, 3, append(tinyLogSettings(store), withProfiles)...)
	stop, h := c.writers(32), c.record("mixed", 6)
	log := c.newUsageLog(d) // only printed: restarts reset the memory, and the writers' keys fill the disk
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 1))
	faults := 0
	for end := time.Now().Add(d); faults < minFaults || time.Now().Before(end); faults++ {
		pause(t.Context(), random(r, 1500*time.Millisecond))
		c.injectFault(r)
		if r.IntN(3) > 0 {
			c.WaitReady()
			log.sampleIfDue()
		}
	}
	c.WaitReady()
	pause(t.Context(), time.Second)
	a := stop()
	h.requireLinearizable(t)
	a.requireOnAllNodes(c)
	c.RequireEqualHashes()
	t.Logf("%d faults, %d states taken over from another node", faults, c.logged("Installed remote snapshot"))
}

func random(r *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(most)))
}

// injectFault applies a random fault to a node, which is the leader two times in three.
func (c *cluster) injectFault(r *rand.Rand) {
	t := c.T
	t.Helper()
	n := c.Leader()
	if r.IntN(3) == 0 {
		n = c.Nodes[r.IntN(len(c.Nodes))]
	}
	switch kind := r.IntN(8); {
	case kind < 4:
		t.Logf("%s killed", n.ID)
		n.Kill()
		pause(t.Context(), random(r, 2*time.Second))
		require.NoError(t, n.Start())
		if r.IntN(2) == 0 { // and again while it starts
			pause(t.Context(), random(r, 500*time.Millisecond))
			n.Kill()
			require.NoError(t, n.Start())
		}
	case kind < 6:
		t.Logf("%s frozen", n.ID)
		require.NoError(t, n.Freeze())
		pause(t.Context(), random(r, 3*time.Second))
		require.NoError(t, n.Thaw())
	case kind == 6:
		t.Logf("%s stopped, and killed on the way", n.ID)
		require.NoError(t, n.Signal(syscall.SIGTERM))
		pause(t.Context(), random(r, 300*time.Millisecond))
		n.Kill()
		require.NoError(t, n.Start())
	default:
		other := c.Nodes[r.IntN(len(c.Nodes))]
		t.Logf("%s and %s killed", n.ID, other.ID)
		n.Kill()
		if other != n {
			other.Kill()
			require.NoError(t, other.Start())
		}
		require.NoError(t, n.Start())
	}
}

// logged counts the lines with these words in the logs of all nodes.
func (c *cluster) logged(words string) (lines int) {
	logs, err := filepath.Glob(filepath.Join(c.Dir, "*.log"))
	require.NoError(c.T, err)
	for _, l := range logs {
		b, err := os.ReadFile(l)
		require.NoError(c.T, err)
		lines += strings.Count(string(b), words)
	}
	return lines
}

// A follower is down until the log entries that it needs are truncated, and is then killed while it
// receives a snapshot.
func TestKillDuringSnapshotTransfer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, tinyLogSettings("wal")...)
	r := rand.New(rand.NewPCG(1, 2))
	stop := c.writers(16)
	for range 3 {
		f := c.Follower()
		f.Kill()
		was := c.firstLog()
		wait.NoError(t, "the leader trims its log", func() error {
			if now := c.firstLog(); now < was+100 {
				return errs.New(errs.Conflict, "the log still begins at %.0f", now)
			}
			return nil
		})
		for range 3 {
			require.NoError(t, f.Start())
			pause(t.Context(), random(r, 400*time.Millisecond))
			f.Kill()
		}
		c.Restart(f)
	}
	a := stop()
	a.requireOnAllNodes(c)
	c.RequireEqualHashes()
	require.Positive(t, c.logged("Installed remote snapshot"), "no state was sent, so nothing was tested")
}

// firstLog is where the leader's log begins.
func (c *cluster) firstLog() float64 {
	c.T.Helper()
	return c.metric(c.Leader(), "nekoq_raftnode_first_log_index")
}

func (c *cluster) metric(n *process.Nekoq, name string) float64 {
	c.T.Helper()
	code, body := harness.Call(c.T, n, "GET", "/metrics", "")
	require.Equal(c.T, 200, code)
	found := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(body)
	require.NotNil(c.T, found, "no metric %s on %s", name, n.ID)
	v, err := strconv.ParseFloat(found[1], 64)
	require.NoError(c.T, err)
	return v
}

// A leader that is stopped under load completes the accepted requests, transfers leadership, and loses no
// acknowledged write.
func TestStoppedLeaderLosesNothing(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	stop, h := c.writers(32), c.record("stopped", 6)
	for range 3 {
		pause(t.Context(), time.Second)
		l := c.Leader()
		require.NoError(t, l.Signal(syscall.SIGTERM))
		wait.Receive(t, l.ID+" exits", l.Done())
		require.Zero(t, l.ExitCode(), l.Logs())
		c.Restart(l)
	}
	pause(t.Context(), time.Second)
	a := stop()
	h.requireLinearizable(t)
	a.requireOnAllNodes(c)
	c.RequireEqualHashes()
}

// A follower forwards a write directly to the leader, in one hop.
func TestFollowersForwardToTheLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, process.StableLeader()...)
	const writes = 50
	forwarded := func() (all []float64) {
		for _, n := range c.Nodes {
			all = append(all, c.metric(n, "nekoq_raftnode_commands_forwarded_total"))
		}
		return all
	}
	leader := c.Leader()
	for i, n := range c.Nodes {
		cl := c.ConnectTo(n.Native)
		_, err := cl.KV().Put(t.Context(), "warm", nil) // opens the session
		require.NoError(t, err)
		before := forwarded()
		for w := range writes {
			_, err := cl.KV().Put(t.Context(), fmt.Sprintf("f/%s/%d", n.ID, w), []byte("x"))
			require.NoError(t, err)
		}
		require.Equal(t, leader.ID, c.Leader().ID)
		for j, after := range forwarded() {
			switch {
			case j != i:
				require.Less(t, after-before[j], float64(writes), "%s forwarded what came to %s", c.Nodes[j].ID, n.ID)
			case n == leader:
				require.Less(t, after-before[j], float64(writes), "the leader forwards nothing")
			default:
				require.GreaterOrEqual(t, after-before[j], float64(writes), "what comes to %s goes to the leader", n.ID)
			}
		}
	}
	for _, n := range c.Nodes {
		for _, of := range c.Nodes {
			got, err := c.ConnectTo(n.Native).KV().Get(t.Context(), fmt.Sprintf("f/%s/%d", of.ID, writes-1))
			require.NoError(t, err)
			require.Equal(t, "x", string(got.Value))
		}
	}
}
