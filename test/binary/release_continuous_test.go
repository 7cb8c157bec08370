package binary_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	backupapi "nekoq/services/backup/api"
	"nekoq/services/peer/trust"
	"nekoq/services/state"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/release"
)

func TestContinuousBackupOfTheRelease(t *testing.T) {
	t.Parallel()
	testContinuousBackup(t, release.Commit)
}

func TestContinuousBackupOfVersion5(t *testing.T) {
	t.Parallel()
	testContinuousBackup(t, release.Version5Commit)
}

func TestContinuousBackupOfVersion4(t *testing.T) {
	t.Parallel()
	testContinuousBackup(t, release.Version4Commit)
}

// The current build restores the full backups and the log that the release has uploaded, and continues that log.
func testContinuousBackup(t *testing.T, commit string) {
	url := "file://" + t.TempDir()
	c, s := startRelease(t, commit, 1, "backup.url="+url)
	n := c.Nodes[0]
	f := startFleet(c, s)
	c.awaitContinuousBackup(t)
	s.fill(t, n)
	f.requireWork(n, "released")

	// Streams are only in full backups. What follows this one is only in the log.
	f.nekoq(n, "backup", "upload")
	s.vars["id"] = "logged-by-the-release"
	s.run(t, n, "mixed.txt")

	restore := func(target *cluster) {
		c.awaitContinuousBackup(target.T)
		target.restoreFromURL(url, n)
	}
	s.checkRestore(t, n, restore)

	before := s.run(t, n, "read.txt")
	c.upgrade(n)
	if !s.isSupported() {
		f.upgrade()
	}
	s.requireSameData(t, n, before)
	c.awaitClusterVersion(state.MaxClusterVersion)
	c.write(n, "PUT", "/v1/warehouse/kv/app/upgraded", "logged by the current build")
	s.checkRestore(t, n, restore)
}

// The current build extracts from the backups of 0.6.0, follows them as a standby, and takes over.
func TestExtractAndPromotionOfVersion5(t *testing.T) {
	t.Parallel()
	url := "file://" + t.TempDir()
	c, s := startRelease(t, release.Version5Commit, 1, "backup.url="+url)
	n := c.Nodes[0]
	key := filepath.Join(n.Dir, trust.Folder, "cluster.key")
	f := startFleet(c, s)
	c.awaitContinuousBackup(t)

	site := prepareCluster(t, 1, append(s.settings(), "pipelines.runtime=on")...)
	standbyDir := site.Nodes[0].Dir
	standby, err := process.Start(site.Dir, "standby", nil, bin, "standby", "follow", url, "--key", key, "--data-dir", standbyDir)
	require.NoError(t, err)
	t.Cleanup(standby.Kill)

	s.fill(t, n)
	f.requireWork(n, "released")
	c.write(n, "PUT", "/v1/warehouse/kv/extracted/a", "a value")
	c.write(n, "PUT", "/v1/mq/queues/extracted", "{}")
	c.write(n, "POST", "/v1/mq/queues/extracted/messages", `{"messages":[{"text":"a message"}]}`)
	c.awaitContinuousBackup(t)

	other := prepareCluster(t, 0)
	other.restoreFromURL(url, n)
	other.write(other.Nodes[0], "DELETE", "/v1/warehouse/kv/extracted/a", "")
	other.write(other.Nodes[0], "DELETE", "/v1/mq/queues/extracted", "")
	other.MustNekoq("backup", "extract", url, "--key", key, "--keys", "extracted/")
	other.MustNekoq("backup", "extract", url, "--key", key, "--queue", "extracted")
	require.Contains(t, other.MustNekoq("kv", "get", "extracted/a"), "a value")
	require.Contains(t, other.MustNekoq("mq", "peek", "extracted"), "a message")

	before := s.run(t, n, "read.txt")
	f.nekoq(n, "cluster", "handover")
	site.Found("promote")
	promoted := site.Nodes[0]
	promoted.Token = n.Token

	site.awaitClusterVersion(state.MaxClusterVersion)
	s.cli, s.restored = bin, true
	s.requireSameData(t, promoted, before, append([]string{"tokens"}, changedByRestore...)...) // a promotion adds one for root
	s.vars["id"] = "promoted"
	s.run(t, promoted, "work.txt")
	s.use(t, promoted)
}

// awaitContinuousBackup waits until the backup reaches the present without a gap.
func (c *cluster) awaitContinuousBackup(t *testing.T) {
	now := time.Now()
	wait.NoError(t, "the backup is current", func() error {
		status, err := client.Call(t.Context(), c.Client, &backupapi.GetStatus, &backupapi.ListRequest{})
		if err != nil {
			return err
		}
		if len(status.Periods) != 1 || status.Periods[0].To.Before(now) {
			return fmt.Errorf("its status is %+v", status)
		}
		return nil
	})
}

// restoreFromURL starts a LocalSwitch from the end of another node's continuous backup, and ends its hold.
func (c *cluster) restoreFromURL(url string, from *process.Nekoq) {
	n := c.Nodes[0]
	key := filepath.Join(from.Dir, trust.Folder, "cluster.key")
	c.MustNekoq("backup", "verify", url, "--key", key)
	c.MustNekoq("restore", url, "--key", key, "--data-dir", n.Dir)

	n.Token = from.Token
	c.Start()
	c.MustNekoq("cluster", "resume")
}
