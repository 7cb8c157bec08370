package broker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"nekoq/internal/natsserver"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// FolderName is the name of the broker's subdirectory in a node's data directory.
const FolderName = "nats"

// The stream directories. nats-server deletes a standalone server's streams when it starts with routes on
// the same directory, so the two modes never share one (move.go).
const (
	standaloneDir = "alone"
	clusterDir    = "cluster"
)

// HasStreams reports whether a data directory holds any JetStream stream.
func HasStreams(dataDir string) bool {
	return slices.ContainsFunc([]string{standaloneDir, clusterDir}, func(store string) bool {
		return len(natsserver.StreamDirs(filepath.Join(dataDir, FolderName, store))) > 0
	})
}

// serverNameFile holds the name of a server in JetStream's cluster, unless that is the node's ID.
const serverNameFile = "server-name"

func storedServerName(dir, nodeID string) (string, error) {
	name, err := os.ReadFile(filepath.Join(dir, serverNameFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nodeID, nil
	}
	return string(name), err
}

func syncTree(ctx context.Context, dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = datafile.SyncDir(path) // it syncs a file as well
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the server deletes files meanwhile
			return errs.File(path, err, "")
		}
		return ctx.Err()
	})
}

// minFreeBytes is the available space below which the disk is considered full.
const minFreeBytes = 1 << 20
