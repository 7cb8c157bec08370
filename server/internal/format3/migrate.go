// Package format3 migrates a data directory whose state file has format 3, and recognises the native
// clients of that version.
//
// Both sides of each conversion are spelled out here, without the services' own types: format 3
// will not change, and every later program reads the rows that this one writes.
//
// The new files are built and checked in a staging directory while the originals are only read.
// Renaming the new state file into place commits the migration: before that a start begins again,
// and after it the old program rejects the directory and a start replaces the remaining files.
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
	// keptPrefix begins the name that stagingDir gets in the end.
	keptPrefix = "before-migration-"
)

// Migrate converts the data directory of opts.Path and commits the result. The caller then opens the
// state file and calls Finish. After an error the directory is as it was.
func Migrate(ctx context.Context, opts state.Options) error {
	dir := filepath.Dir(opts.Path)
	staging := filepath.Join(dir, stagingDir)

	src, err := openSource(opts.Path, opts.Config.LockTimeout)
	if err != nil {
		return unchanged(dir, err)
	}
	defer src.close()
	opts.Logger.Info("migrating the data directory from format 3", "dir", dir, "bytes", src.tx.Size())

	err = stage(ctx, src, staging, opts)
	if err == nil {
		err = os.Rename(filepath.Join(staging, newDir, stateFile), opts.Path)
	}
	if err != nil {
		_ = os.RemoveAll(staging) // or the next start does it
		return unchanged(dir, err)
	}
	return nil
}

// unchanged is the error of a migration that was not committed.
func unchanged(dir string, cause error) error {
	e := errs.File(dir, cause, restoreCopy)
	return errs.New(e.Code, "the data directory %s has format 3 and was not migrated; its files are unchanged: %s", dir, e.Message).Wrap(cause)
}

const restoreCopy = "restore a copy of the data directory"

// stage builds everything that the commit needs, synced.
func stage(ctx context.Context, src *source, staging string, opts state.Options) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer recoverDamage(opts.Path, &err)

	dir, built := filepath.Dir(opts.Path), filepath.Join(staging, newDir)
	if err := os.RemoveAll(staging); err != nil {
		return err
	}
	if err := os.MkdirAll(built, 0o700); err != nil {
		return err
	}

	at, err := convertNode(dir, built, src.at)
	if err != nil {
		return err
	}

	target := state.Options{Path: filepath.Join(built, stateFile), Registry: opts.Registry, Mode: state.Synced, Config: opts.Config, Faults: opts.Faults}
	target.Config.MaxFileBytes = 0 // limits writes, not what is stored already
	err = state.Import(target, at, func(put state.PutRow) error { return convertTables(ctx, src, put, opts.Logger) })
	if err != nil {
		return err
	}
	if err := verify(ctx, target); err != nil {
		return err
	}

	if err := preserve(dir, staging, stateFile, raftDir, identityFile); err != nil {
		return err
	}
	return syncDirs(built, dir)
}

// verify opens the new state file as a start does, and reads every row against its checksum.
func verify(ctx context.Context, opts state.Options) error {
	m, err := state.Open(opts)
	if err != nil {
		return err
	}
	_, err = m.Contents(ctx)
	return errors.Join(err, m.Close())
}

// Finish puts the remaining files of a committed migration in place; without one it does nothing.
// The caller has the state file open. After a crash it starts over.
func Finish(dir string, log *slog.Logger) error {
	staging := filepath.Join(dir, stagingDir)
	built := filepath.Join(staging, newDir)
	if !exists(filepath.Join(staging, stateFile)) || exists(filepath.Join(built, stateFile)) {
		return nil
	}

	kept := filepath.Join(dir, keptPrefix+time.Now().UTC().Format("20060102T150405.000Z"))
	for _, step := range []func() error{
		func() error { return syncDirs(dir, built) }, // the commit
		func() error { return replaceRaftDir(filepath.Join(built, raftDir), filepath.Join(dir, raftDir)) },
		func() error { return install(built, dir, identityFile) },
		func() error { return os.Rename(staging, kept) },
		func() error { return syncDirs(dir) },
		func() error { return os.RemoveAll(filepath.Join(kept, newDir)) },
	} {
		if err := step(); err != nil {
			return errs.File("the migrated data directory "+dir, err, "restart the server")
		}
	}

	log.Warn("the data directory was migrated from format 3; delete the original files when you no longer need to go back", "original", kept)
	return nil
}

// replaceRaftDir replaces the content of the directory, which may be a link to another disk or a mount point.
func replaceRaftDir(from, to string) error {
	old, err := list(to)
	if err != nil {
		return err
	}
	for _, name := range old {
		if err := os.RemoveAll(filepath.Join(to, name)); err != nil {
			return err
		}
	}

	names, err := list(from)
	if len(names) == 0 {
		_ = os.Remove(to) // an empty one would mark the data directory as that of a cluster node
		return err
	}
	return install(from, to, names...)
}
