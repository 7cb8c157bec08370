package unpack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"nekoq/services/errs"
)

const (
	maxPathBytes = 1024
	// maxLinkHops is the longest chain of symbolic links that macOS follows; Linux follows 40.
	maxLinkHops = 32
)

// tree writes the entries of an archive below a root. It remembers what it has made, so that no entry is
// written through a link, and so that links can be resolved without the file system.
type tree struct {
	ctx      context.Context
	root     *os.Root
	uid, gid int
	limits   limits

	kinds   map[string]fs.FileMode // by clean path: ModeDir, ModeSymlink, or 0 for a file
	targets map[string]string      // of symbolic links
	bytes   int64
	files   int
	buf     []byte
}

func newTree(ctx context.Context, root *os.Root, o Options, l limits) *tree {
	return &tree{
		ctx: ctx, root: root, uid: o.UID, gid: o.GID, limits: l,
		kinds: map[string]fs.FileMode{".": fs.ModeDir}, targets: map[string]string{}, buf: make([]byte, 128<<10),
	}
}

func (t *tree) tooManyBytes() error {
	return errs.New(errs.TooLarge, "the package unpacks to more than the limit of %d bytes; keep large data out of it", t.limits.bytes)
}

func (t *tree) tooManyFiles() error {
	return errs.New(errs.TooLarge, "the package has more than the limit of %d files; bundle or remove some", t.limits.files)
}

func cleanPath(name string) (string, error) {
	switch {
	case name == "" || len(name) > maxPathBytes || strings.ContainsRune(name, 0):
		return "", rejected(name, fmt.Sprintf("is not a path of 1 to %d bytes", maxPathBytes))
	case path.IsAbs(name):
		return "", rejected(name, "is an absolute path; use paths relative to the root of the package")
	case strings.Contains("/"+name+"/", "/../"):
		return "", rejected(name, `contains ".."; use paths inside the package`)
	}
	return path.Clean(name), nil
}

// count admits one more entry.
func (t *tree) count() error {
	if err := t.ctx.Err(); err != nil {
		return errs.From(err)
	}
	if t.files++; t.files > t.limits.files {
		return t.tooManyFiles()
	}
	return nil
}

func (t *tree) addDir(name string) error {
	name, err := cleanPath(name)
	if err != nil {
		return err
	}
	return t.makeDirs(name)
}

func (t *tree) makeDirs(dir string) error {
	if kind, exists := t.kinds[dir]; exists {
		if kind != fs.ModeDir {
			return rejected(dir, "is used as a directory, but is a file or link")
		}
		return nil
	}

	if err := t.makeDirs(path.Dir(dir)); err != nil {
		return err
	}
	if err := t.count(); err != nil {
		return err
	}
	t.kinds[dir] = fs.ModeDir
	return t.root.Mkdir(dir, 0o700)
}

// place prepares the path of a file or link. As in tar, a later entry replaces an earlier one.
func (t *tree) place(name string, kind fs.FileMode) (string, error) {
	name, err := cleanPath(name)
	if err != nil {
		return "", err
	}
	if err := t.makeDirs(path.Dir(name)); err != nil {
		return "", err
	}
	if err := t.count(); err != nil {
		return "", err
	}

	if before, exists := t.kinds[name]; exists {
		if before == fs.ModeDir {
			return "", rejected(name, "is both a directory and a file or link")
		}
		if err := t.root.Remove(name); err != nil {
			return "", err
		}
		delete(t.targets, name)
	}
	t.kinds[name] = kind
	return name, nil
}

// addFile writes a file. The readers of both formats fail if the content exceeds its declared size.
func (t *tree) addFile(name string, mode fs.FileMode, modified time.Time, size uint64, content io.Reader) error {
	if size > uint64(t.limits.bytes-t.bytes) {
		return t.tooManyBytes()
	}
	t.bytes += int64(size)

	name, err := t.place(name, 0)
	if err != nil {
		return err
	}
	f, err := t.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	err = t.copy(f, content)
	if err == nil && modified.Unix() > 0 { // caches of compiled code compare the time
		err = t.root.Chtimes(name, modified, modified)
	}
	if err == nil {
		err = t.seal(f, fileMode(mode))
	}
	return errors.Join(err, f.Close())
}

// addRendered writes a file of the app's definition, which may hold secrets.
func (t *tree) addRendered(name, content string) error {
	if t.kinds[name] == fs.ModeDir {
		return errs.Invalid("files", name, "a path that is not a directory of the package")
	}
	for dir := path.Dir(name); dir != path.Dir(dir); dir = path.Dir(dir) {
		if kind, exists := t.kinds[dir]; exists && kind != fs.ModeDir {
			return errs.Invalid("files", name, fmt.Sprintf("a path through directories, but %q is a file or link of the package", dir))
		}
	}
	return t.addFile(name, 0o600, time.Time{}, uint64(len(content)), strings.NewReader(content))
}

func fileMode(archived fs.FileMode) fs.FileMode {
	mode := 0o600 | archived&0o044
	if archived&0o111 != 0 {
		mode |= (mode & 0o444) >> 2
	}
	return mode
}

// copy is io.Copy that can be canceled, and that tells a damaged archive from a failing disk.
func (t *tree) copy(to io.Writer, from io.Reader) error {
	for t.ctx.Err() == nil {
		n, readErr := from.Read(t.buf)
		if n > 0 {
			if _, err := to.Write(t.buf[:n]); err != nil {
				return err
			}
		}

		if errors.Is(readErr, io.EOF) {
			return nil
		}
		if readErr != nil {
			return damaged(readErr)
		}
	}
	return errs.From(t.ctx.Err())
}

// seal gives a file or directory its owner and mode.
func (t *tree) seal(f *os.File, mode fs.FileMode) error {
	if t.uid != -1 || t.gid != -1 {
		if err := f.Chown(t.uid, t.gid); err != nil {
			return err
		}
	}
	if err := f.Chmod(mode); err != nil {
		return err
	}
	return syncFile(f)
}

func (t *tree) addSymlink(name, target string) error {
	if target == "" || len(target) > maxPathBytes || strings.ContainsRune(target, 0) {
		return rejected(name, fmt.Sprintf("is a link whose target is not a path of 1 to %d bytes", maxPathBytes))
	}
	name, err := t.place(name, fs.ModeSymlink)
	if err != nil {
		return err
	}

	t.targets[name] = target
	if err := t.root.Symlink(target, name); err != nil || (t.uid == -1 && t.gid == -1) {
		return err
	}
	return t.root.Lchown(name, t.uid, t.gid)
}

func (t *tree) addHardLink(name, target string) error {
	file, err := cleanPath(target)
	if kind, exists := t.kinds[file]; err != nil || !exists || kind != 0 {
		return rejected(name, fmt.Sprintf("is a hard link to %.200q, which is not an earlier file of the package", target))
	}
	if path.Clean(name) == file { // GNU tar stores a file that is listed twice in this way
		return nil
	}

	if name, err = t.place(name, 0); err != nil {
		return err
	}
	return t.root.Link(file, name)
}

// checkLinks rejects links that lead out of the tree. It runs last, since later entries change where a link leads.
func (t *tree) checkLinks() error {
	for name, target := range t.targets {
		if err := t.ctx.Err(); err != nil {
			return errs.From(err)
		}
		if problem := t.resolve(name); problem != "" {
			return rejected(name, fmt.Sprintf("is a link to %.200q, which %s", target, problem))
		}
	}
	return nil
}

// resolve follows a path as the kernel does, and returns what is wrong with it. A name that the package
// lacks counts as a directory, which the app may create.
func (t *tree) resolve(name string) (problem string) {
	const outside = "is outside the package; use a relative link within it, or copy the file in"

	at, hops := ".", 0
	for rest := name; rest != ""; {
		var step string
		step, rest, _ = strings.Cut(rest, "/")
		if step == ".." && at == "." {
			return outside
		}

		next := path.Join(at, step)
		target, isLink := t.targets[next]
		if !isLink {
			// On a case-insensitive file system a link has further spellings.
			if _, known := t.kinds[next]; !known && t.exists(next) {
				return "differs from a name in the package only in case"
			}
			at = next
			continue
		}

		if path.IsAbs(target) {
			return outside
		}
		if hops++; hops > maxLinkHops {
			return "is a loop or too long a chain of links"
		}
		rest = target + "/" + rest
	}
	return ""
}

func (t *tree) exists(name string) bool {
	_, err := t.root.Lstat(name)
	return err == nil
}

// finish opens the directories to their owner, the root last, and syncs the tree.
func (t *tree) finish() error {
	for name, kind := range t.kinds {
		if kind == fs.ModeDir && name != "." {
			if err := t.withDir(name, func(dir *os.File) error { return t.seal(dir, 0o755) }); err != nil {
				return err
			}
		}
	}

	return t.withDir(".", func(dir *os.File) error {
		if err := t.seal(dir, 0o755); err != nil {
			return err
		}
		return syncTree(dir)
	})
}

func (t *tree) withDir(name string, fn func(*os.File) error) error {
	dir, err := t.root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(fn(dir), dir.Close())
}
