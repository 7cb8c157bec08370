package binary_test

import (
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
