package objectstore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"nekoq/services/datafile"
	"nekoq/services/disk"
	"nekoq/services/errs"
)

// directory is a Store of files. It does not list names that start with a dot, such as its unfinished files.
type directory struct {
	root    string
	account *disk.Account
	existed atomic.Bool
}

const unfinishedFiles = ".part-*"

func (d *directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

func (d *directory) wrap(err error) error {
	if err == nil {
		return nil
	}
	return errs.FileIn("the URL (backup.url)", "the backup directory "+d.root, err, "")
}

// checkRoot keeps a directory that has disappeared with its mount from being created again on another disk.
func (d *directory) checkRoot() error {
	if _, err := os.Stat(d.root); err == nil {
		d.existed.Store(true)
	} else if d.existed.Load() {
		return errs.New(errs.Unavailable, "the backup directory %s has disappeared; mount or create it again", d.root)
	}
	return nil
}

func (d *directory) Prepare() {
	if d.checkRoot() == nil && makeDir(d.root) == nil { // otherwise Put reports the error
		d.existed.Store(true)
	}
}

func (d *directory) Put(_ context.Context, name string, content io.Reader, _ int64) error {
	if err := d.checkRoot(); err != nil {
		return err
	}
	if err := makeDir(filepath.Dir(d.path(name))); err != nil {
		return d.wrap(err)
	}
	d.removeAbandoned()

	f, err := os.CreateTemp(d.root, unfinishedFiles)
	if err != nil {
		return d.wrap(err)
	}
	_, err = io.Copy(d.account.Writer("backups", disk.Durable, f), content)
	return d.wrap(datafile.Commit(f, d.path(name), err))
}

// makeDir is os.MkdirAll for directories that must survive a power failure.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(dir, 0o700), datafile.SyncDir(filepath.Dir(dir)))
}

// removeAbandoned removes the unfinished files that a crash has left. It compares their age with the last change
// of the directory, because a file server has its own clock.
func (d *directory) removeAbandoned() {
	names, _ := fs.Glob(os.DirFS(d.root), unfinishedFiles)
	for _, name := range names {
		file, fileErr := os.Stat(d.path(name))
		root, rootErr := os.Stat(d.root)
		if fileErr == nil && rootErr == nil && root.ModTime().Sub(file.ModTime()) > time.Hour {
			_ = os.Remove(d.path(name))
		}
	}
}

func (d *directory) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	content, err := d.getFrom(ctx, name, 0, -1)
	if err != nil {
		return nil, err
	}
	return content, nil
}

func (d *directory) getFrom(_ context.Context, name string, offset, _ int64) (*download, error) {
	f, err := os.Open(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		if err := d.checkRoot(); err != nil {
			return nil, err
		}
		return nil, notFound(name)
	}
	if err != nil {
		return nil, d.wrap(err)
	}

	info, err := f.Stat()
	if err == nil {
		_, err = f.Seek(offset, io.SeekStart)
	}
	if err != nil {
		_ = f.Close()
		return nil, d.wrap(err)
	}
	return &download{ReadCloser: f, wrap: d.wrap, start: offset, version: version{tag: info.ModTime().String(), size: info.Size()}}, nil
}

func (d *directory) List(ctx context.Context, dir, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		err := fs.WalkDir(os.DirFS(d.root), dir, func(name string, entry fs.DirEntry, err error) error {
			hidden := strings.HasPrefix(path.Base(name), ".")
			switch {
			case ctx.Err() != nil:
				return errs.From(ctx.Err())
			case err != nil:
				return ignoreMissing(err)
			case entry.IsDir() && (hidden || (name < after && !strings.HasPrefix(after, name+"/"))):
				return fs.SkipDir
			case entry.IsDir() || hidden || name <= after:
				return nil
			}

			info, err := entry.Info()
			if err == nil && !yield(Object{name, info.Size(), info.ModTime()}, nil) {
				return fs.SkipAll
			}
			return ignoreMissing(err)
		})
		if err := cmp.Or(d.checkRoot(), err); err != nil {
			yield(Object{}, d.wrap(err))
		}
	}
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (d *directory) Dirs(context.Context) (names []string, _ error) {
	if err := d.checkRoot(); err != nil {
		return nil, err
	}

	entries, err := os.ReadDir(d.root)
	for _, entry := range entries {
		if entry.IsDir() && entry.Name() != "lost+found" {
			names = append(names, entry.Name())
		}
	}
	return names, d.wrap(ignoreMissing(err))
}

func (d *directory) Delete(_ context.Context, name string) error {
	err := ignoreMissing(os.Remove(d.path(name)))
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if os.Remove(d.path(dir)) != nil {
			break // it is not empty
		}
	}
	return d.wrap(err)
}

func (d *directory) Close() {}
