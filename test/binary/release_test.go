package binary_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/peer/trust"
	"nekoq/services/state"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
	"nekoq/test/release"
)

func TestLocalSwitchOfVersion5(t *testing.T) {
	t.Parallel()
	testOlderLocalSwitch(t, release.Version5Commit)
}

func TestLocalSwitchOfVersion4(t *testing.T) {
	t.Parallel()
	testOlderLocalSwitch(t, release.Version4Commit)
}

func TestLocalSwitchOfVersion3(t *testing.T) {
	t.Parallel()
	testOlderLocalSwitch(t, release.Version3Commit)
}

func TestLocalSwitchOfVersion2(t *testing.T) {
	t.Parallel()
	testOlderLocalSwitch(t, release.Version2Commit)
}

func TestLocalSwitchOfVersion1(t *testing.T) {
	t.Parallel()
	testOlderLocalSwitch(t, release.Version1Commit)
}

func testOlderLocalSwitch(t *testing.T, commit string) {
	c, s := startRelease(t, commit, 0)
	n := c.Nodes[0]
	f := startFleet(c, s)
	s.fill(t, n)
	f.requireWork(n, "released")
	s.restoreBackup(t, n)

	before := s.run(t, n, "read.txt")
	c.upgrade(n)
	f.upgrade()
	c.awaitClusterVersion(state.MaxClusterVersion)
	s.requireSameData(t, n, before)

	f.requireWork(n, "upgraded")
	s.use(t, n)
	if s.version >= 2 {
		s.run(t, n, "owner.txt")
	}
}

func TestLocalSwitchOfTheRelease(t *testing.T) {
	t.Parallel()
	c, s := startRelease(t, release.Commit, 0)
	n := c.Nodes[0]
	f := startFleet(c, s)
	s.fill(t, n)
	f.requireWork(n, "released")
	s.restoreBackup(t, n)

	// Unlike in the cluster, the agent and the runtime are upgraded before their server.
	f.upgrade()
	finishLoad := c.startPipelineLoad(s.files)
	f.requireWork(n, "fleet-upgraded")

	s.upgradeNode(c, n)
	c.awaitClusterVersion(state.MaxClusterVersion)
	f.requireWork(n, "upgraded")
	finishLoad()

	s.use(t, n)
	s.run(t, n, "owner.txt")
}

func TestClusterOfTheRelease(t *testing.T) {
	t.Parallel()
	c, s := startRelease(t, release.Commit, 3)
	f := startFleet(c, s)
	s.fill(t, c.Nodes[0])
	f.requireWork(c.Nodes[0], "released")
	s.restoreBackup(t, c.Nodes[0])

	finishLoad := c.startPipelineLoad(s.files)
	s.upgradeCluster(c, func(leader *process.Nekoq) { f.requireWork(c.OtherThan(leader), "led-by-"+leader.ID) })
	f.requireWork(c.Follower(), "upgraded")
	f.upgrade()
	f.requireWork(c.Follower(), "fleet-upgraded")
	finishLoad()

	s.use(t, c.Follower())
	s.runBothCLIs(t, c.Follower())
	s.run(t, c.Leader(), "owner.txt")
	c.RequireEqualHashes()
}

// startRelease starts a release as a secure cluster, or with 0 nodes as a LocalSwitch with authentication.
func startRelease(t *testing.T, commit string, nodes int, settings ...string) (*cluster, *scripts) {
	testdata, err := filepath.Abs("testdata/release")
	require.NoError(t, err)
	s := &scripts{cli: binaryOf(t, commit), files: t.TempDir(), version: clusterVersionOf[commit]}
	s.vars = map[string]string{
		"earlier":  time.Now().Add(-10 * time.Minute).UTC().Format(time.RFC3339),
		"second":   strconv.FormatInt(time.Now().Unix()-1, 10),
		"tomorrow": time.Now().Add(24 * time.Hour).UTC().Format(time.RFC3339),
		"unused":   ports.Addr(t),
		"target":   startTarget(t),
		"testdata": testdata,
	}

	c := prepareCluster(t, nodes, append(s.settings(), settings...)...)
	c.startWith(s.cli)
	c.awaitClusterVersion(uint32(s.version))
	return c, s
}

// startWith starts all nodes with another build, and enables authentication on a LocalSwitch.
func (c *cluster) startWith(build string) {
	for _, n := range c.Nodes {
		n.UseBinary(build)
	}
	c.Start()

	t, first := c.T, c.Nodes[0]
	if !c.Secure {
		c.write(first, "POST", "/v1/auth/enable", `{"password":"root's password"}`)
		_, login := harness.Call(t, first, "POST", "/v1/auth/login", `{"user":"root","password":"root's password"}`)
		first.Token = jsonField(t, login, "token")
		c.Client = c.ConnectTo(first.Native)
	}
}

var clusterVersionOf = map[string]int{
	release.Version1Commit: 1,
	release.Version2Commit: 2,
	release.Version3Commit: 3,
	release.Version4Commit: 4,
	release.Version5Commit: 5,
	release.Commit:         6,
}

// isSupported reports whether the programs of the release work with the current build.
func (s *scripts) isSupported() bool { return s.version >= clusterversion.Floor }

// supportedCLI returns the command line with which to use the current build.
func (s *scripts) supportedCLI() string {
	if s.isSupported() {
		return s.cli
	}
	return bin
}

func (s *scripts) settings() []string {
	if s.version == 1 {
		return process.StableLeader()
	}

	settings := process.StableLeader("alerts.interval=200ms", "naming.ready_after=1s", "pipelines.runtime_dir="+s.files)
	if s.version >= 3 {
		settings = append(settings, process.WithAMQP)
	}
	if s.version >= 4 {
		settings = append(settings, process.WithMQTT)
	}
	return settings
}

// fill stores every kind of data that the release has.
func (s *scripts) fill(t *testing.T, n *process.Nekoq) {
	s.run(t, n, "fill.txt")
	s.fillProtocols(t, n)
	s.vars["filled"] = time.Now().UTC().Format(time.RFC3339Nano)
}

// fillProtocols stores what only NATS, AMQP and MQTT can.
func (s *scripts) fillProtocols(t *testing.T, n *process.Nekoq) {
	if s.version >= 2 {
		fillStreams(t, n)
	}
	if s.version >= 3 {
		fillAMQP(t, n)
	}
	if s.version >= 4 {
		fillSessions(t, n, s.vars["devices"])
	}
}

// use continues what fill began.
func (s *scripts) use(t *testing.T, n *process.Nekoq) {
	s.run(t, n, "use.txt")
	s.useProtocols(t, n)
}

func (s *scripts) useProtocols(t *testing.T, n *process.Nekoq) {
	if s.version >= 2 {
		useStreams(t, n)
	}
	if s.version >= 3 {
		useAMQP(t, n)
	}
	if s.version >= 4 {
		useSessions(t, n, s.vars["devices"])
	}
}

func (s *scripts) runBothCLIs(t *testing.T, n *process.Nekoq) {
	for id, cli := range map[string]string{"released-cli": s.cli, "current-cli": bin} {
		s.vars["id"], s.cli = id, cli
		s.run(t, n, "cli.txt")
	}
}

// upgradeNode requires a node to return the same data after its upgrade as before.
func (s *scripts) upgradeNode(c *cluster, n *process.Nekoq) {
	before := s.run(c.T, n, "read.txt")
	c.upgrade(n)
	s.requireSameData(c.T, n, before)
}

// upgradeCluster upgrades three nodes in turn. While versions are mixed, first a new node leads and then an old one.
func (s *scripts) upgradeCluster(c *cluster, whileMixed func(leader *process.Nekoq)) {
	newAndOld := []*process.Nekoq{c.Nodes[0], c.Nodes[2]}
	for i, leader := range newAndOld {
		s.upgradeNode(c, c.Nodes[i])
		c.moveLeadership(leader)

		for _, through := range newAndOld {
			s.vars["id"] = "to-" + leader.ID + "-through-" + through.ID
			s.run(c.T, through, "mixed.txt")
		}
		c.RequireEqualHashes()
		require.Equal(c.T, s.version, c.clusterVersion(), "while a node of the release is a member")
		whileMixed(leader)
	}

	s.upgradeNode(c, c.Nodes[2])
	c.awaitClusterVersion(state.MaxClusterVersion)
}

// restoreBackup takes a backup with the release, and checks its restore by the current build.
func (s *scripts) restoreBackup(t *testing.T, from *process.Nekoq) {
	s.checkRestore(t, from, func(target *cluster) { target.restoreFrom(s.cli, from) })
}

// checkRestore requires the LocalSwitch that restore starts to have the data and the stored work of its origin.
func (s *scripts) checkRestore(t *testing.T, from *process.Nekoq, restore func(target *cluster)) {
	t.Run("backup", func(t *testing.T) {
		restored := &scripts{vars: maps.Clone(s.vars), cli: s.supportedCLI(), version: s.version, files: t.TempDir(), restored: true}
		require.NoError(t, os.CopyFS(restored.files, os.DirFS(s.files)))

		before := s.run(t, from, "read.txt")
		target := prepareCluster(t, 0, restored.settings()...)
		restore(target)
		n := target.Nodes[0]
		restored.requireSameData(t, n, before, changedByRestore...)

		if s.version >= 2 {
			restored.vars["id"] = "restored"
			restored.run(t, n, "work.txt")
		}
		restored.use(t, n)
	})
}

// restoreFrom starts a LocalSwitch from a backup that cli takes of another node, and ends its hold.
func (c *cluster) restoreFrom(cli string, from *process.Nekoq) {
	t, n, file := c.T, c.Nodes[0], filepath.Join(c.Dir, "release.nqb")
	run := func(bin string, args ...string) {
		out, err := runCLI(t, bin, from, args...)
		require.NoError(t, err, out)
	}
	run(cli, "backup", file)
	run(bin, "backup", "verify", file)
	run(bin, "restore", file, "--data-dir", n.Dir)

	key := filepath.Join(trust.Folder, "cluster.key")
	require.NoError(t, os.MkdirAll(filepath.Join(n.Dir, trust.Folder), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(n.Dir, key), []byte(readFile(t, filepath.Join(from.Dir, key))), 0o600))
	n.Token = from.Token
	c.Start()
	c.MustNekoq("cluster", "resume")
}

// upgrade restarts a node with the current build.
func (c *cluster) upgrade(n *process.Nekoq) {
	n.Terminate()
	n.UseBinary(bin)
	c.Restart(n)
}

func (c *cluster) moveLeadership(to *process.Nekoq) {
	wait.NoError(c.T, to.ID+" leads", func() error {
		if c.Leader() == to {
			return nil
		}
		_, body := harness.Call(c.T, to, "POST", "/v1/system/cluster/leader", `{"to":"`+to.ID+`"}`)
		return errors.New(body)
	})
}

func (c *cluster) clusterVersion() int {
	body, err := c.Nodes[0].Get(c.T.Context(), "/v1/system/node")
	require.NoError(c.T, err)
	version, err := strconv.Atoi(jsonField(c.T, string(body), "cluster_version"))
	require.NoError(c.T, err)
	return version
}

func (c *cluster) awaitClusterVersion(want uint32) {
	wait.NoError(c.T, "the cluster version rises", func() error {
		if is := c.clusterVersion(); is != int(want) {
			return fmt.Errorf("cluster version %d, want %d", is, want)
		}
		return nil
	})
}
