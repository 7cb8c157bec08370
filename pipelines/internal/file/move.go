package file

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	defaultSettle = 10 * time.Second
	// dropWindow is how many files of a drop folder are read at a time. The others need no mark while they wait.
	dropWindow = 250
	// maxNameBytes is the limit of common file systems.
	maxNameBytes = 255
)

// dropFolder has the settings of api.FileMove.
type dropFolder struct {
	to     string
	settle time.Duration
}

func (d *dropFolder) waitFor(name string) error {
	return fmt.Errorf("%s: it is read once its writer has closed it and it has been unchanged for %v", name, d.settle)
}

// admitDropped gives readers to the next files that are complete.
func (s *scan) admitDropped() error {
	room := dropWindow
	for _, r := range s.files {
		if r.problem == nil && r.end == closed {
			room--
		}
	}

	for _, f := range s.entries {
		if s.isTaken(f) {
			continue
		}
		if s.quietFor(f) < s.drop.settle {
			s.waitForWriter(f)
			continue
		}
		if room <= 0 || len(s.files) >= maxTrackedFiles {
			s.left.queued++
			s.left.bytes += f.info.Size()
			continue
		}

		err := s.examine(f, func(c *candidate) error {
			if hasWriter(c.file) {
				s.waitForWriter(f)
				return nil
			}
			r, err := s.add(c, 0)
			if err == nil {
				r.end = closed
				room--
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *scan) waitForWriter(f *found) {
	s.left.waits = append(s.left.waits, s.drop.waitFor(f.name))
	s.left.bytes += f.info.Size()
}

// moveCommitted moves the files whose last batch is committed. A file keeps its mark until its move is durable,
// so a crash at any point leaves it either moved or known to be finished.
func (t *tracker) moveCommitted(committed uint64) error {
	moved, dirs := map[*reader]bool{}, map[string]bool{}
	for _, r := range t.files {
		if r.file == nil || !r.matched || !r.is(finished) || r.end != closed || r.lastBatch > committed || r.problem != nil {
			continue
		}
		switch err := t.move(r); {
		case err == nil:
			moved[r], dirs[path.Dir(r.name)] = true, true
			for dir := t.drop.to; !dirs[dir]; dir = path.Dir(dir) {
				dirs[dir] = true
			}
		case !errors.Is(err, errChanged):
			err = withAccessAdvice(t.env.Dir, t.drop.to, err)
			r.problem, r.failed = &fs.PathError{Op: "it has been read, but cannot be moved to", Path: t.drop.to, Err: err}, time.Now()
		}
	}

	for dir := range dirs {
		if err := syncDir(t.env.Dir, dir); err != nil {
			return err
		}
	}
	t.files = slices.DeleteFunc(t.files, func(r *reader) bool {
		if moved[r] {
			r.detach()
		}
		return moved[r]
	})
	return nil
}

// move renames a file, or the link to it. It returns errChanged if the name no longer leads to what was read.
func (t *tracker) move(r *reader) error {
	root := t.env.Dir
	name := resolveParent(root, r.name)
	before, err := root.Lstat(name)
	_, target, targetErr := stat(root, r.name)
	if err != nil || targetErr != nil || !os.SameFile(target, r.info) ||
		target.Size() != r.Size || target.ModTime().UnixNano() != r.Modified {
		return errChanged
	}
	if hasWriter(r.file) {
		r.end = growing
		return errChanged
	}

	to, _ := resolve(root, t.drop.to)
	if to == path.Dir(name) {
		return errors.New("that is a link to the file's own directory")
	}
	if err := root.MkdirAll(to, 0o750); err != nil {
		return err
	}
	destination := path.Join(to, path.Base(name))
	err = rename(root, name, destination)
	for n := uint32(r.Origin); errors.Is(err, fs.ErrExist); n++ {
		destination = path.Join(to, numbered(path.Base(name), n))
		err = rename(root, name, destination)
	}
	if err != nil {
		return err
	}

	// A writer may have replaced the file since the check.
	if after, err := root.Lstat(destination); err == nil && !unchanged(before, after) {
		if err := rename(root, destination, name); err == nil {
			return errChanged
		}
		t.report(fmt.Sprintf("%s changed while it was moved, so %s has unread bytes; move it back under another name", r.name, destination))
	}
	return nil
}

// numbered inserts a number before the extensions of a name, and shortens the name if it must.
func numbered(name string, n uint32) string {
	tag := fmt.Sprintf("-%08x", n)
	if excess := len(name) + len(tag) - maxNameBytes; excess > 0 {
		name = strings.ToValidUTF8(name[excess:], "")
	}
	stem, _, _ := strings.Cut(name, ".")
	stem = cmp.Or(stem, name)
	return stem + tag + name[len(stem):]
}

// rename fails with fs.ErrExist instead of replacing a file.
func rename(root *os.Root, from, to string) error {
	fromDir, err := openDir(root, path.Dir(from))
	if err != nil {
		return err
	}
	defer fromDir.Close()
	toDir, err := openDir(root, path.Dir(to))
	if err != nil {
		return err
	}
	defer toDir.Close()

	err = renameExclusive(int(fromDir.Fd()), path.Base(from), int(toDir.Fd()), path.Base(to))
	if errors.Is(err, unix.EXDEV) {
		return errors.New("that is on another file system; choose a directory on the same one")
	}
	if !errors.Is(err, unix.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}

	// NFS has no exclusive rename, so the check is a step of its own.
	if _, err := root.Lstat(to); !isAbsent(err) {
		return cmp.Or(err, fs.ErrExist)
	}
	return root.Rename(from, to)
}
