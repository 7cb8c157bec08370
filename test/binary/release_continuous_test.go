package binary_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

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

	s.upgradeNode(c, n)
	c.awaitClusterVersion(state.MaxClusterVersion)
	c.write(n, "PUT", "/v1/warehouse/kv/app/upgraded", "logged by the current build")
	s.checkRestore(t, n, restore)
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
