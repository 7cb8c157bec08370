// Package custody keeps JetStream's streams whole whenever they leave a running server: for a backup
// (backup.go) or a restore (folder.go), for the move into a cluster (move.go), after the loss of a cluster
// (recover.go), after a crash (repair.go) and after a step of the clock (expiry_guard.go, clock_watch.go).
//
// A Backup and the console rules are safe for concurrent use; the other types are not.
package custody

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
	StandaloneDir = "alone"
	ClusterDir    = "cluster"
)

// HasStreams reports whether a data directory holds any JetStream stream.
func HasStreams(dataDir string) bool {
	return slices.ContainsFunc([]string{StandaloneDir, ClusterDir}, func(store string) bool {
		return len(natsserver.StreamDirs(filepath.Join(dataDir, FolderName, store))) > 0
	})
}

// ServerNameFile holds the name of a server in JetStream's cluster, unless that is the node's ID.
const ServerNameFile = "server-name"

// StoredServerName returns the name of the server that uses a clustered directory.
func StoredServerName(dir, nodeID string) (string, error) {
	name, err := os.ReadFile(filepath.Join(dir, ServerNameFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nodeID, nil
	}
	return string(name), err
}

// SyncTree makes all files below dir durable.
func SyncTree(ctx context.Context, dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = datafile.SyncDir(path) // it syncs a file as well
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the server deletes files meanwhile
			return errs.DataFile(path, err, "")
		}
		return ctx.Err()
	})
}

// MinFreeBytes is the available space below which the disk is considered full.
const MinFreeBytes = 1 << 20
