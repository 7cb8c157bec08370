package cli

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/seal"
)

func TestBackupClustersListsAndDeletes(t *testing.T) {
	dir := t.TempDir()
	url := "file://" + dir
	store, err := objectstore.Open(url, nil)
	require.NoError(t, err)
	keys := seal.NewKeyring(seal.NewKey())
	keyFile := filepath.Join(t.TempDir(), "cluster.key")
	require.NoError(t, keys.Save(keyFile))

	base := backuprepo.Base{Index: 1, Time: time.Now().Add(-time.Hour)}
	addCluster := func(id string) *backuprepo.Repo {
		repo := &backuprepo.Repo{Store: store, Cluster: id, Keys: keys}
		require.NoError(t, repo.Stream(t.Context(), base.Name(), 0, func(w io.Writer) error {
			file, err := archive.NewWriter(w, &api.Manifest{})
			require.NoError(t, err)
			return file.Close()
		}))
		require.NoError(t, os.Chtimes(filepath.Join(dir, repo.Path(base.Name())), base.Time, base.Time))
		return repo
	}
	says := func(code int, text string, args ...string) {
		t.Helper()
		r := run(t, setup{}, append([]string{"backup", "clusters", "--key", keyFile}, args...)...)
		require.Equal(t, code, r.code, r.errOut)
		require.Contains(t, r.out+r.errOut, text)
	}
	const rejected = exit.Error // the command needs no server

	says(0, "has no backups", url)
	says(rejected, "does not exist", url+"/missing")
	require.NoError(t, addCluster("old").MarkPromoted(t.Context(), "standby"))
	says(rejected, "no other current cluster", "delete", url, "old", "--yes")
	addCluster("new")
	says(0, "replaced", url)
	says(rejected, "no promotion has replaced it", "delete", url, "new", "--yes")
	says(rejected, "no objects of cluster", "delete", url, "..", "--yes", "--force")

	says(rejected, "nothing was deleted", "delete", url, "old")
	says(0, "would delete 1 object", "delete", url, "old", "--dry-run")
	says(0, "deleted 1 object", "delete", url, "old", "--yes")
	says(0, "deleted 0 objects", "delete", url, "old")
	says(0, "deleted", url, "-o", "json")

	says(0, "deleted 1 object", "delete", url, "new", "--yes", "--force")
	require.NoDirExists(t, filepath.Join(dir, "new"))
}
