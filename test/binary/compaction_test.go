package binary_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
)

func TestANewClusterCompactsByDefaultAndARestoredOneAsItsOriginal(t *testing.T) {
	t.Parallel()
	t.Run("new", func(t *testing.T) {
		t.Parallel()
		for _, n := range startCluster(t, 3).Nodes {
			require.Contains(t, readFile(t, filepath.Join(n.Dir, configs.FileName)), `compact_mode = "periodic"`, n.ID)
		}
	})

	t.Run("restored", func(t *testing.T) {
		t.Parallel()
		original := startCluster(t, 1, "warehouse.compact_mode=revision", "warehouse.compact_revisions=777")
		file := filepath.Join(original.Dir, "original.nqb")
		original.MustNekoq("backup", file)

		c := prepareCluster(t, 3)
		key := filepath.Join(original.Nodes[0].Dir, "secrets", "cluster.key")
		c.MustNekoq("restore", file, "--key", key, "--data-dir", c.Nodes[0].Dir)
		c.Start()
		for _, n := range c.Nodes {
			settings := readFile(t, filepath.Join(n.Dir, configs.FileName))
			require.Contains(t, settings, `compact_mode = "revision"`, n.ID)
			require.Contains(t, settings, "compact_revisions = 777", n.ID)
		}
	})

	t.Run("with the data of a LocalSwitch", func(t *testing.T) {
		t.Parallel()
		local := startCluster(t, 0).Nodes[0]
		local.Terminate()

		c := prepareCluster(t, 3)
		require.NoError(t, os.Rename(local.Dir, c.Nodes[0].Dir))
		c.Start()
		for _, n := range c.Nodes {
			require.NotContains(t, readFile(t, filepath.Join(n.Dir, configs.FileName)), "compact_mode", n.ID)
		}
	})
}
