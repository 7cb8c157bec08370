// Package format3 migrates a data directory whose state file has format 3, and recognises clients of that
// version on the client port.
//
// The old and the new encodings are spelled out here instead of using the services' types: format 3 will
// not change, and every later release can read the rows that this package writes.
//
// The new files are built and verified in a staging directory while the originals are only read. Renaming
// the new state file into place commits the migration. After a crash before the commit, the next start
// migrates from scratch. After the commit, the old binary rejects the directory, and the next start
// replaces any remaining files.
//
// The lock on the state file keeps other processes out. Only package server imports this package.
package format3

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"nekoq/services/errs"
	"nekoq/services/state"
)

// Names in the data directory.
const (
	stateFile    = "state.db"
	raftDir      = "raft"
	identityFile = "node.json"

	// stagingDir holds links to the originals, and the new files in newDir.
	stagingDir = "migration.part"
	newDir     = "new"
	// backupPrefix starts the name to which stagingDir is renamed after the migration, to keep the originals.
	backupPrefix = "before-migration-"
)

// Migrate converts the data directory of opts.Path and commits the result. The caller then opens the
// state file and calls Finish. On error, the directory is unchanged.
func Migrate(ctx context.Context, opts state.Options) error {
	dir := filepath.Dir(opts.Path)
	staging := filepath.Join(dir, stagingDir)

	src, err := openSource(opts.Path, opts.Config.LockTimeout)
	if err != nil {
		return errNotMigrated(dir, err)
	}
	defer src.close()
	opts.Logger.Info("migrating the data directory from format 3", "dir", dir, "bytes", src.tx.Size())

	err = stage(ctx, src, staging, opts)
	if err == nil {
		err = os.Rename(filepath.Join(staging, newDir, stateFile), opts.Path)
	}
	if err != nil {
		_ = os.RemoveAll(staging) // if this fails, the next attempt removes it
		return errNotMigrated(dir, err)
	}
	return nil
}

// errNotMigrated returns the error for a migration that failed before its commit.
func errNotMigrated(dir string, cause error) error {
	e := errs.DataFile(dir, cause, restoreAdvice)
	return errs.New(e.Code, "the data directory %s has format 3 and was not migrated; its files are unchanged: %s", dir, e.Message).Wrap(cause)
}

const restoreAdvice = "restore a copy of the data directory"

// stage builds and verifies the new files in the staging directory, preserves the originals there, and syncs both.
func stage(ctx context.Context, src *source, staging string, opts state.Options) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer recoverCorruption(opts.Path, &err)

	dir, buildDir := filepath.Dir(opts.Path), filepath.Join(staging, newDir)
	if err := os.RemoveAll(staging); err != nil {
		return err
	}
	if err := os.MkdirAll(buildDir, 0o700); err != nil {
		return err
	}

	checkpoint, err := convertNode(dir, buildDir, src.checkpoint)
	if err != nil {
		return err
	}

	target := state.Options{
		Path:     filepath.Join(buildDir, stateFile),
		Registry: opts.Registry,
		Mode:     state.Synced,
		Config:   opts.Config,
		Faults:   opts.Faults,
	}
	target.Config.MaxFileBytes = 0 // the limit applies to new writes, not to existing data
	err = state.Import(target, checkpoint, func(put state.PutRow) error { return convertTables(ctx, src, put, opts.Logger) })
	if err != nil {
		return err
	}
	if err := verify(ctx, target); err != nil {
		return err
	}

	if err := preserveFiles(dir, staging, stateFile, raftDir, identityFile); err != nil {
		return err
	}
	return syncDirs(buildDir, dir)
}

// verify opens the new state file as a starting node would, and verifies the checksum of every row.
func verify(ctx context.Context, opts state.Options) error {
	m, err := state.Open(opts)
	if err != nil {
		return err
	}
	_, err = m.Contents(ctx)
	return errors.Join(err, m.Close())
}

// Finish installs the remaining files of a committed migration, and does nothing if there is none. The
// caller must have the state file open. Finish can be repeated after a crash.
func Finish(dir string, log *slog.Logger) error {
	staging := filepath.Join(dir, stagingDir)
	buildDir := filepath.Join(staging, newDir)
	if !exists(filepath.Join(staging, stateFile)) || exists(filepath.Join(buildDir, stateFile)) {
		return nil // nothing was staged, or the new state file was not renamed into place
	}

	backupDir := filepath.Join(dir, backupPrefix+time.Now().UTC().Format("20060102T150405.000Z"))
	for _, step := range []func() error{
		func() error { return syncDirs(dir, buildDir) }, // makes the commit durable
		func() error { return replaceRaftDir(filepath.Join(buildDir, raftDir), filepath.Join(dir, raftDir)) },
		func() error { return installFiles(buildDir, dir, identityFile) },
		func() error { return os.Rename(staging, backupDir) },
		func() error { return syncDirs(dir) },
		func() error { return os.RemoveAll(filepath.Join(backupDir, newDir)) },
	} {
		if err := step(); err != nil {
			return errs.DataFile("the migrated data directory "+dir, err, "restart the server")
		}
	}

	log.Warn("the data directory was migrated from format 3; delete the original files when you no longer need to go back",
		"original", backupDir)
	return nil
}

// replaceRaftDir replaces the contents of the Raft directory instead of renaming it, because it may be a
// mount point or a link to another disk.
func replaceRaftDir(from, to string) error {
	old, err := listDir(to)
	if err != nil {
		return err
	}
	for _, name := range old {
		if err := os.RemoveAll(filepath.Join(to, name)); err != nil {
			return err
		}
	}

	names, err := listDir(from)
	if len(names) == 0 {
		_ = os.Remove(to) // even an empty Raft directory marks a cluster node
		return err
	}
	return installFiles(from, to, names...)
}
