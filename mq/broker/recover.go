package broker

import (
	"errors"
	"os"
	"path/filepath"

	"nekoq/internal/natsserver"
	"nekoq/services/errs"
)

// RecoverStreams makes the local stream replicas of a node that has lost its cluster usable again.
// Replicated streams would never regain a quorum, so it reduces them to one replica and moves them from
// the clustered directory to the standalone one. It is idempotent.
func RecoverStreams(dataDir string) error {
	from := filepath.Join(dataDir, FolderName, clusterDir)
	kept := false
	for _, dir := range natsserver.StreamDirs(from) {
		rel, err := filepath.Rel(from, dir)
		if err != nil {
			return err
		}
		to := filepath.Join(dataDir, FolderName, standaloneDir, rel)
		if _, err := os.Stat(to); err == nil {
			kept = true // the stream's move into the cluster had not finished
			continue
		}

		err = errors.Join(natsserver.SetSingleReplica(dir), os.MkdirAll(filepath.Dir(to), 0o700))
		if err == nil {
			err = os.Rename(dir, to)
		}
		if err != nil {
			return errs.File("the stream in "+dir, err, "")
		}
	}

	if kept {
		return nil
	}
	return os.RemoveAll(from)
}
