// Package unpack extracts packages into directories.
//
// It reads tar, tar.gz, tar.xz, tar.zst and zip, and detects the format from the content. Archives are not
// trusted: nothing is written outside the directory, and no link leads out of it. Calls for tar.xz and
// tar.zst take turns, and calls for the same directory must not overlap. Only the agent imports it.
package unpack

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"

	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// Limits of an unpacked archive. Directories and links count as files.
const (
	MaxBytes = 4 << 30
	MaxFiles = 200_000
)

// Options say how and for whom an archive is unpacked.
type Options struct {
	// OS and Arch are the host's platform, as GOOS and GOARCH name it.
	OS, Arch string
	// Program is a path inside the archive that must pass CheckProgram for that platform, or "". Other files
	// are not checked, since packages often bundle libraries for several platforms.
	Program string
	// UID and GID own the files; -1 keeps those of the process.
	UID, GID int
	// SingleFile, if set, is the path of an executable file that the package becomes instead of being unpacked.
	SingleFile string
	// Files are contents by path. They get mode 0600, and replace files and links of the archive.
	Files map[string]string
}

type limits struct {
	bytes int64
	files int
}

// Archive extracts an archive into the new directory dir, which appears complete and synced, or not at all.
// If archivePath is empty, the directory gets only o.Files.
//
// Files get mode 0644, or 0755 if they are executable, less any read permission that the archive withholds
// from group and others. Directories get 0755.
func Archive(ctx context.Context, archivePath, dir string, o Options) error {
	return extract(ctx, archivePath, dir, o, limits{MaxBytes, MaxFiles})
}

func extract(ctx context.Context, archivePath, dir string, o Options, l limits) error {
	dir = filepath.Clean(dir)
	if _, err := os.Lstat(dir); err == nil {
		return errs.New(errs.AlreadyExists, "cannot unpack into %s: it exists", dir).Wrap(fs.ErrExist)
	}

	// The name is fixed, so that the next attempt removes what a crash has left.
	staging := filepath.Join(filepath.Dir(dir), "."+filepath.Base(dir)+".unpacking")
	err := os.RemoveAll(staging)
	if err == nil {
		err = fill(ctx, archivePath, staging, o, l)
	}
	if err == nil {
		err = os.Rename(staging, dir)
	}
	if err != nil {
		_ = os.RemoveAll(staging)
		return errs.FileIn("the agent's --dir", "the directory "+dir, err, "")
	}

	if err := datafile.SyncDir(filepath.Dir(dir)); err != nil {
		_ = os.RemoveAll(dir)
		return errs.FileIn("the agent's --dir", "the directory "+dir, err, "")
	}
	return nil
}

// fill extracts an archive into a new directory, which is private until it is complete.
func fill(ctx context.Context, archivePath, dir string, o Options, l limits) error {
	if err := errors.Join(os.MkdirAll(filepath.Dir(dir), 0o755), os.Mkdir(dir, 0o700)); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()

	t := newTree(ctx, root, o, l)
	if archivePath != "" {
		if err := readPackage(archivePath, o.SingleFile, t); err != nil {
			return err
		}
	}
	for name, content := range o.Files {
		if err := t.addRendered(name, content); err != nil {
			return err
		}
	}
	if err := t.checkLinks(); err != nil {
		return err
	}

	if o.Program != "" {
		if !filepath.IsLocal(o.Program) {
			return errs.Invalid("program", o.Program, "a path inside the package")
		}
		if err := CheckProgram(dir, o.Program, o.OS, o.Arch); err != nil {
			return err
		}
	}
	return t.finish()
}

func rejected(name, reason string) error {
	return errs.New(errs.InvalidArgument, "the package cannot be unpacked: %.200q %s", name, reason)
}

func damaged(err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		return errs.New(errs.TooLarge, "the package needs a zstd window of more than the limit of %d MiB; compress it with --long=27 or less",
			maxZstdWindow>>20)
	}
	if errors.Is(err, xz.ErrMemlimit) {
		return errs.New(errs.TooLarge, "the package needs an xz dictionary of more than the limit of %d MiB; compress it with -9 or less",
			maxXZDictionary>>20)
	}
	if errors.Is(err, xz.ErrOptions) {
		return errs.New(errs.InvalidArgument, "the package uses an unsupported xz filter; compress it without options such as --arm64")
	}
	return errs.New(errs.Corrupt, "the package is truncated or damaged: %v; build and upload it again", err).Wrap(err)
}
