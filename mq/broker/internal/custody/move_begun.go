package custody

import (
	"os"
	"path/filepath"

	"nekoq/services/datafile"
)

// A restore that has stalled leaves no stream, but keeps its name until that is deleted, also across restarts.
// A mover may only delete a name that its own node has taken, because another restore may still be running.

// begunDir is the subdirectory of the standalone directory that holds the begunRestores.
const begunDir = "begun"

// begunRestores has an empty file for each stream whose restore the cluster may have accepted from this node.
type begunRestores struct{ dir string }

func (b begunRestores) path(stream string) string {
	return filepath.Join(b.dir, fileNameOf(stream))
}

func (b begunRestores) has(stream string) bool {
	_, err := os.Stat(b.path(stream))
	return err == nil
}

func (b begunRestores) add(stream string) error {
	if err := os.MkdirAll(b.dir, 0o700); err != nil {
		return err
	}
	if err := datafile.SyncDir(filepath.Dir(b.dir)); err != nil {
		return err
	}
	return datafile.Replace(b.path(stream), nil)
}

func (b begunRestores) remove(stream string) error { return os.RemoveAll(b.path(stream)) }
