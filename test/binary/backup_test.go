package binary_test

import (
	"fmt"
	"net/url"
	"path/filepath"
	"testing"

	"nekoq/services/testkit/wait"
)

func TestServeWritesScheduledBackups(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startCluster(t, 0, "backup.dir="+dir)

	wait.For(t, "a backup is written", func() bool {
		files, _ := filepath.Glob(filepath.Join(dir, "*.nqb"))
		return len(files) > 0
	})
}

func TestRestoreHasTheAcknowledgedWritesOfACluster(t *testing.T) {
	t.Parallel()
	origin := startCluster(t, 3)
	written := &acked{values: map[string]string{}}
	for i := range 100 {
		key := fmt.Sprint("w/", i)
		value := fmt.Sprint("value ", i)
		origin.write(origin.Nodes[i%len(origin.Nodes)], "PUT", "/v1/warehouse/kv/"+url.PathEscape(key), value)
		written.add(key, value)
	}

	restored := prepareCluster(t, 0)
	restored.restoreFrom(bin, origin.Follower())
	origin.KillAll()
	written.requireOnAllNodes(restored)
}
