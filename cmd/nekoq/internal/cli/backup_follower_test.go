package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// A follower's empty directory and its silence must not pass for the state of the cluster's backups.
func TestAFollowerDoesNotClaimThatThereIsNoBackup(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { n.Config.Backup.Dir = t.TempDir() }})
		leader, followers := c.Leader(), c.Followers()
		s := setup{connect: func(client.Config) (*client.Client, error) { return c.Client(followers[0]), nil }}

		require.Zero(t, run(t, s, "backup", "save", leader.ID()).code)
		require.Contains(t, run(t, s, "backup", "status").out, "last full backup")
		require.Contains(t, run(t, s, "backup", "list", followers[0].ID()).out, "node "+leader.ID()+" writes the scheduled backups")
		require.Contains(t, run(t, s, "backup", "list", leader.ID()).out, "next backup at")

		leader.Kill()
		followers[1].Kill()
		wait.For(t, "the follower has lost its leader", func() bool {
			return strings.Contains(run(t, s, "backup", "list").out, "the result of the scheduled backups is unknown")
		})

		status := run(t, s, "backup", "status")
		require.NotZero(t, status.code, status.out)
		require.Contains(t, status.errOut, "the status of the backups is unknown")
	})
}
