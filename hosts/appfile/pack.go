package appfile

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nekoq/hosts/api"
)

// The limits within which agents unpack.
const (
	maxEntries       = 200_000
	maxUnpackedBytes = 4 << 30
)

// repositories change without a change of the app, and are left out.
var repositories = []string{".git", ".hg", ".svn"}

// Pack writes a directory as a tar.gz archive. The result depends only on names, contents, link
// targets and whether files are executable, and on the compressor (see MatchFunc).
func Pack(ctx context.Context, w io.Writer, dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}

	compressed := gzip.NewWriter(&limitedWriter{w: w, dir: dir})
	p := packer{dir: dir, tar: tar.NewWriter(compressed)}
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || path == dir:
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case !slices.Contains(repositories, entry.Name()):
			return p.add(path, entry)
		case entry.IsDir():
			return filepath.SkipDir
		}
		return nil
	})
	if err != nil {
		return err
	}

	if p.entries == 0 {
		return fmt.Errorf("the directory %s is empty; build the app first", dir)
	}
	return errors.Join(p.tar.Close(), compressed.Close())
}

type packer struct {
	dir     string
	tar     *tar.Writer
	entries int
	bytes   int64
}

func (p *packer) add(path string, entry fs.DirEntry) error {
	h, err := p.header(path, entry)
	if err != nil {
		return err
	}

	p.entries++
	p.bytes += h.Size
	if p.entries > maxEntries || p.bytes > maxUnpackedBytes {
		return fmt.Errorf("the directory %s exceeds the limits of a package: %d files, and 4 GiB unpacked", p.dir, maxEntries)
	}
	if err := p.tar.WriteHeader(h); err != nil || h.Typeflag != tar.TypeReg {
		return err
	}

	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	n, err := io.Copy(p.tar, file)
	if errors.Is(err, tar.ErrWriteTooLong) || (err == nil && n != h.Size) {
		return fmt.Errorf("%s changed while it was being packed", path)
	}
	return err
}

func (p *packer) header(path string, entry fs.DirEntry) (*tar.Header, error) {
	info, err := entry.Info()
	if err != nil {
		return nil, err
	}
	name, err := filepath.Rel(p.dir, path)
	if err != nil {
		return nil, err
	}

	h := &tar.Header{Name: filepath.ToSlash(name), Mode: 0o755, ModTime: time.Unix(0, 0)}
	switch mode := info.Mode(); {
	case mode.IsDir():
		h.Typeflag, h.Name = tar.TypeDir, h.Name+"/"
	case mode.IsRegular():
		h.Typeflag, h.Size = tar.TypeReg, info.Size()
		if mode&0o100 == 0 {
			h.Mode = 0o644
		}
	case mode&fs.ModeSymlink != 0:
		h.Typeflag = tar.TypeSymlink
		if h.Linkname, err = os.Readlink(path); err != nil {
			return nil, err
		}
		if filepath.IsAbs(h.Linkname) || !filepath.IsLocal(filepath.Join(filepath.Dir(name), h.Linkname)) {
			return nil, fmt.Errorf("the link %s points to %s; want a relative link that stays inside the package, or a copy of the file",
				path, h.Linkname)
		}
	default:
		return nil, fmt.Errorf("%s is a device, socket or pipe, which a package cannot hold", path)
	}
	return h, nil
}

// limitedWriter fails as soon as the archive of dir is too large to be uploaded.
type limitedWriter struct {
	w       io.Writer
	dir     string
	written int64
}

func (l *limitedWriter) Write(b []byte) (int, error) {
	if l.written += int64(len(b)); l.written > api.MaxPackageBytes {
		return 0, fmt.Errorf("the directory %s exceeds the limit of a package: 1 GiB compressed", l.dir)
	}
	return l.w.Write(b)
}
