package file

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/pipelines/api"
)

// namesLifetime is how long the names in an unchanged directory are reused. The directory must also be this old,
// because a change within one tick of the file system's clock leaves its time as it is.
const namesLifetime = 5 * time.Second

// found is a regular file that a listing has seen.
type found struct {
	lineage
	name    string // as the pattern matches it
	path    string // differs from name if that is a symbolic link
	subject string // the matching name, which a rotated file no longer has
	matched bool
	dir     uint32 // identifies the directory of name, and differs in a copy of it
	info    fs.FileInfo
}

func (f *found) modified() int64 { return f.info.ModTime().UnixNano() }

func (f *found) isArchive() bool { return f.plain != f.path }

// isPostdated reports whether a writer has dated the file in the future, which must not raise the watermark.
// The change time covers a file server whose clock is ahead.
func (f *found) isPostdated() bool {
	return time.Duration(f.modified()-max(changeTime(f.info), time.Now().UnixNano())) > quietTime
}

// listing has the files that the pattern matches, followed by those whose names look like their rotations.
type listing struct {
	entries  []*found
	byPath   map[string]*found
	dirs     map[string]*directory
	problems []error

	failedNames map[uint64]bool
	incomplete  bool // a directory could not be read
	stale       bool // a directory changed meanwhile, so a renamed file may be missing
}

type directory struct {
	id     uint32
	names  []string // sorted
	info   fs.FileInfo
	listed time.Time
}

// hides reports whether an error may be the reason that a file is not listed.
func (l *listing) hides(k *mark) bool {
	if l.failedNames[k.Name] || !l.incomplete {
		return l.failedNames[k.Name]
	}
	for _, d := range l.dirs {
		if d.id == k.Dir {
			return false
		}
	}
	return true
}

// effort estimates the cost of a listing, in files.
func (l *listing) effort() int {
	const namesPerFile = 10
	names := 0
	for _, d := range l.dirs {
		names += len(d.names)
	}
	return len(l.entries) + names/namesPerFile
}

// named returns the file whose name has a hash, or nil.
func (l *listing) named(hash uint64) *found {
	for _, f := range l.entries {
		if xxh3.HashString(f.name) == hash {
			return f
		}
	}
	return nil
}

func (l *listing) fail(name string, err error) {
	l.failedNames[xxh3.HashString(name)] = true
	l.problems = append(l.problems, fmt.Errorf("%s: %w", name, err))
}

// lister finds the files of a source.
type lister struct {
	root    *os.Root
	spec    *api.FileSource
	pattern string
	sink    string // the pipeline's own output, if that is a file

	cache map[string]*directory
}

func (s *lister) list() *listing {
	l := &listing{byPath: map[string]*found{}, dirs: map[string]*directory{}, failedNames: map[uint64]bool{}}
	for _, name := range s.expand(l) {
		if f := s.find(l, name, true); f != nil {
			l.entries, l.byPath[f.path] = append(l.entries, f), f
		}
	}
	if s.spec.Move == nil {
		s.addRotated(l)
		l.stale = !s.isCurrent(l)
	}
	s.cache = l.dirs
	return l
}

// expand resolves the wildcards of the pattern. fs.Glob would hide a directory that cannot be read,
// and block on a FIFO.
func (s *lister) expand(l *listing) []string {
	names := []string{"."}
	for part := range strings.SplitSeq(s.pattern, "/") {
		var next []string
		for _, parent := range names {
			if !hasWildcard(part) {
				next = append(next, path.Join(parent, part))
				continue
			}

			d, err := s.readDir(l, parent)
			if err != nil && !isAbsent(err) {
				l.incomplete = true
				l.fail(parent, err)
			}
			for _, entry := range d.names {
				// As in a shell, wildcards skip hidden files, such as those that rsync is writing.
				if ok, _ := path.Match(part, entry); ok && (entry[0] != '.' || part[0] == '.') {
					next = append(next, path.Join(parent, entry))
				}
			}
		}
		names = next
	}
	return names
}

func hasWildcard(pattern string) bool { return strings.ContainsAny(pattern, `*?[\`) }

// readDir returns an empty directory with its error.
func (s *lister) readDir(l *listing, name string) (*directory, error) {
	if d := l.dirs[name]; d != nil {
		return d, nil
	}
	f, err := openDir(s.root, name)
	if err != nil {
		return &directory{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return &directory{}, err
	}

	d := s.cache[name]
	if d == nil || !unchanged(d.info, info) || d.listed.Sub(info.ModTime()) < namesLifetime || time.Since(d.listed) > namesLifetime {
		d = &directory{id: uint32(hashNumbers(inodeOf(info), uint64(birthTime(f)))), info: info, listed: time.Now()}
		if d.names, err = f.Readdirnames(0); err != nil {
			return &directory{}, err
		}
		slices.Sort(d.names)
	}
	l.dirs[name] = d
	return d, nil
}

// isCurrent reports whether no directory has changed since it was listed.
func (s *lister) isCurrent(l *listing) bool {
	for name, d := range l.dirs {
		if _, info, err := stat(s.root, name); err != nil || !unchanged(d.info, info) {
			return false
		}
	}
	return true
}

// find returns nil for what is not to be read.
func (s *lister) find(l *listing, name string, matched bool) *found {
	d, _ := s.readDir(l, path.Dir(name)) // a file can be read without permission to list its directory
	if matched && s.spec.Excludes(name) {
		return nil
	}

	target, info, err := stat(s.root, name)
	switch {
	case isAbsent(err), err == nil && info.IsDir(), target == s.sink:
	case err == nil && info.Mode().IsRegular():
		own := lineage{plain: target, base: target}
		return &found{lineage: own, name: name, path: target, subject: name, matched: matched, dir: d.id, info: info}
	case matched && err != nil:
		l.fail(name, err)
	case matched:
		l.fail(name, errors.New("it is not a regular file; exclude it"))
	}
	return nil
}

// addRotated lists the rotated files beside the matching ones, and beside the targets of links.
func (s *lister) addRotated(l *listing) {
	selected := func(name string) bool {
		if f := l.byPath[name]; f != nil {
			return f.matched
		}
		matches, _ := path.Match(s.pattern, name)
		return matches && !s.spec.Excludes(name) && (path.Base(name)[0] != '.' || path.Base(s.pattern)[0] == '.')
	}
	for _, f := range l.entries {
		f.lineage = lineageOf(f.path, selected)
		_, _ = s.readDir(l, path.Dir(f.path)) // as in find
	}

	for _, name := range l.otherNames() {
		descent := lineageOf(name, selected)
		if descent.base == "" || selected(name) || s.spec.Excludes(name) {
			continue
		}
		if f := s.find(l, name, false); f != nil && f.path == name {
			f.lineage, f.subject = descent, descent.base
			if current := l.byPath[f.base]; current != nil {
				f.subject = current.name
			}
			l.entries, l.byPath[name] = append(l.entries, f), f
		}
	}
}

// otherNames returns the names in the listed directories that are not among the files.
func (l *listing) otherNames() (names []string) {
	for _, dir := range slices.Sorted(maps.Keys(l.dirs)) {
		for _, entry := range l.dirs[dir].names {
			if name := path.Join(dir, entry); l.byPath[name] == nil {
				names = append(names, name)
			}
		}
	}
	return names
}
