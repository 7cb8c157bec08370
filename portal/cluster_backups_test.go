package portal_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/portal/portaltest"
	backupapi "nekoq/services/backup/api"
	"nekoq/services/seal"
	"nekoq/services/testkit/wait"
)

// rolesOf tells the leader of a cluster from its followers.
func rolesOf(t *testing.T, nodes []*portaltest.Node) (leader *portaltest.Node, followers []*portaltest.Node) {
	t.Helper()
	leaderID := statusOf(t, nodes[0]).LeaderID
	at := slices.IndexFunc(nodes, func(n *portaltest.Node) bool { return n.ID == leaderID })
	require.GreaterOrEqual(t, at, 0, "the cluster has a leader")
	return nodes[at], slices.Concat(nodes[:at], nodes[at+1:])
}

func backupsOf(t *testing.T, n *portaltest.Node) (list backupapi.Backups) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(n.Do("GET", "/v1/system/backups", "")), &list))
	return list
}

const noRedBackupNote = `!document.querySelector('.backups .note.bad')`

// A follower shows healthy uploads without an error, follows an outage of the store, and claims nothing without a quorum.
func TestUploadedBackupsOnAFollower(t *testing.T) {
	t.Parallel()
	store := filepath.Join(t.TempDir(), "store")
	require.NoError(t, os.Mkdir(store, 0o700))
	keyFile := filepath.Join(t.TempDir(), seal.FileName)
	require.NoError(t, seal.NewKeyring(seal.NewKey()).Save(keyFile))
	leader, followers := rolesOf(t, portaltest.StartCluster(t, func(c *configs.Config) {
		c.Backup.URL = "file://" + store
		c.Secrets.KeyFile = keyFile
	}))

	page := followers[0].Open("/portal/cluster")
	page.Click("Back up now")
	page.WaitText("The backup was uploaded.")
	page.WaitText("Restorable from")
	page.WaitText("Last full backup:")
	page.WaitText("Lag of the continuous backup:")
	page.WaitFor(noRedBackupNote)
	page.Picture("backups-url")

	require.NoError(t, os.Rename(store, store+".away"))
	require.NoError(t, os.WriteFile(store, nil, 0o600))
	waitIn(page, ".backups .note.bad", "listing and checking the store failed")
	page.WaitText("What can be restored is unknown")
	page.WaitGone("No uploaded backup is known.")

	page.Expect("503")
	page.Expect("502")
	leader.Stop()
	followers[1].Stop()
	page.WaitText("The state of the backups is unknown until the cluster has a leader.")
	page.WaitGone("Lag of the continuous backup")
	page.WaitGone("No uploaded backup is known.")
	page.WaitFor(`document.querySelector('tbody').innerText.match(/\bdown\b/g)?.length === 2`)
	page.Picture("backups-no-quorum")

	status, body := followers[0].Try("GET", "/v1/system/backups/status", "")
	require.Equal(t, http.StatusServiceUnavailable, status, body)

	page.Click("Download a backup")
	waitIn(page, "[role=alert]", "leader")

	for _, tab := range []string{"map", "logs"} {
		page.Go("/portal/traces/" + tab)
		page.WaitText("these nodes did not respond:")
	}
}

// Each node has a directory of its own. A follower shows the leader's, and what happens there while the page is open.
func TestBackupDirectoryOnAFollower(t *testing.T) {
	t.Parallel()
	leader, followers := rolesOf(t, portaltest.StartCluster(t, func(c *configs.Config) { c.Backup.Dir = filepath.Join(t.TempDir(), "backups") }))
	waitFiles := func(page *portaltest.Page, n *portaltest.Node) {
		for _, file := range backupsOf(t, n).Files {
			page.WaitText(file.Name)
		}
	}

	page := followers[0].Open("/portal/cluster")
	page.WaitText("on " + leader.ID + ". Next backup:")
	wait.For(t, "the scheduled backup is written", func() bool { return len(backupsOf(t, leader).Files) == 1 })
	waitFiles(page, leader)

	page.Click("Back up now")
	page.WaitText("was written on " + leader.ID)
	require.Len(t, backupsOf(t, leader).Files, 2)
	waitFiles(page, leader)
	page.WaitFor(noRedBackupNote)
	page.Picture("backups-dir")

	// A link to a volume that is not mounted: the directory is empty, and cannot be created.
	dir := backupsOf(t, leader).Dir
	require.NoError(t, os.Rename(dir, dir+".away"))
	require.NoError(t, os.Symlink(dir+".unmounted", dir))
	status, _ := leader.Try("POST", "/v1/system/backups", "{}")
	require.GreaterOrEqual(t, status, http.StatusBadRequest)
	waitIn(page, ".backups .note.bad", "The last backup failed:")
	page.Picture("backups-dir-failed")

	require.NoError(t, os.Rename(dir+".away", dir+".unmounted"))
	leader.Do("POST", "/v1/system/backups", "{}")
	page.WaitFor(noRedBackupNote)

	// A file in place of the directory cannot even be listed.
	require.NoError(t, os.Remove(dir))
	require.NoError(t, os.WriteFile(dir, nil, 0o600))
	page.Expect("/v1/system/backups?node=")
	waitIn(page, ".backups .note.bad", "not a directory")

	// Without a quorum, the follower knows only its own files.
	followers[0].Do("POST", "/v1/system/backups", "{}")
	page.Expect("503")
	page.Expect("502")
	leader.Stop()
	followers[1].Stop()
	page.WaitText("The state of the backups is unknown until the cluster has a leader.")
	page.WaitGone("Next backup:")
	waitFiles(page, followers[0])
}

// The browser itself downloads the file, after the page has seen that the server would send one.
func TestBackupDownload(t *testing.T) {
	t.Parallel()
	node := portaltest.StartNode(t, func(*configs.Config) {})
	page := node.Open("/portal/cluster")
	page.Eval(`addEventListener('click', (e) => { if (e.target.hasAttribute('download')) window.downloaded = e.target.pathname; })`)

	page.Click("Download a backup")
	page.WaitText("The download has started.")
	page.WaitFor(`window.downloaded === '/v1/system/backup'`)

	page.Expect("net::ERR")
	page.Expect("503")
	node.Stop()
	page.Click("Download a backup")
	waitIn(page, ".toasts [role=alert]", "No response from the server.")
}
