package binary_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/release"
)

// The current build writes to every service before the upgrade is finalized, and the release continues with it.
func TestReturnToTheRelease(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{0, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			c, s := startRelease(t, release.Commit, nodes)
			first := c.Nodes[0]
			f := startFleet(c, s)
			s.run(t, first, "fill.txt")
			s.vars["filled"] = time.Now().UTC().Format(time.RFC3339Nano)
			f.requireWork(first, "released")

			c.upgradeWithoutFinalizing(s.version)
			f.requireWork(first, "pending")
			s.vars["id"] = "before-return"
			s.run(t, first, "mixed.txt")
			s.fillProtocols(t, first)

			for _, n := range c.Nodes {
				current := s.run(t, n, "read.txt")
				c.downgrade(n)
				requireSameResponses(t, n, s.run(t, n, "read.txt"), current)
			}
			f.requireWork(first, "returned")
			s.useProtocols(t, first)
			c.RequireEqualHashes()

			c.upgradeWithoutFinalizing(s.version)
			c.finalize(s.version)
			if upgradeRaises(s.version) {
				rise := fmt.Sprintf("%d to %d", s.version, state.MaxClusterVersion)
				c.awaitMessage(rise, "audit", "--who", "root", "--kind", "system")
			}
			s.run(t, first, "use.txt")
			c.RequireEqualHashes()
		})
	}
}

// upgradeRaises reports whether the current build has a newer cluster version than the given one.
func upgradeRaises(version int) bool { return version < int(state.MaxClusterVersion) }

// upgradeWithoutFinalizing turns cluster.auto_upgrade off only on the last node, which cannot be leading when it returns.
func (c *cluster) upgradeWithoutFinalizing(fromVersion int) {
	last := c.Nodes[len(c.Nodes)-1]
	for _, n := range c.Nodes[:len(c.Nodes)-1] {
		c.upgrade(n)
	}
	last.Terminate()
	last.UseBinary(bin)
	require.NoError(c.T, last.Start("--set", "cluster.auto_upgrade=false"))
	c.WaitReady()

	if upgradeRaises(fromVersion) {
		c.awaitMessage("nekoq cluster finalize", "cluster", "status")
		c.awaitMessage("is not finalized", "cluster", "attention")
	}
}

func (c *cluster) downgrade(n *process.Nekoq) {
	n.Terminate()
	n.UseBinary(binaryOf(c.T, release.Commit))
	c.Restart(n)
}

func (c *cluster) finalize(fromVersion int) {
	require.Equal(c.T, fromVersion, c.clusterVersion())
	c.awaitMessage("already at version", "cluster", "finalize")
	c.awaitClusterVersion(state.MaxClusterVersion)
}

// awaitMessage repeats a command until it prints want, as its result or its error.
func (c *cluster) awaitMessage(want string, args ...string) {
	c.T.Helper()
	wait.NoError(c.T, "the command prints "+want, func() error {
		if out, err := runCLI(c.T, bin, c.Nodes[0], args...); !strings.Contains(out, want) {
			return fmt.Errorf("%v: %s (%v)", args, out, err)
		}
		return nil
	})
}
