package file

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// archiveExtensions are those that rotation tools add when they compress. Only gzip can be read.
var archiveExtensions = []string{".gz", ".zst", ".xz", ".bz2", ".lz4", ".zip"}

var digits = regexp.MustCompile(`[0-9]+`)

// lineage is what a path tells about the rotations that may have led to it.
type lineage struct {
	plain    string   // the path without an archive's extension
	origins  []uint32 // hashes of the paths that the file may have had before
	base     string   // the selected path that it was probably written under, or "" if there is none
	suffixed bool     // a number or date follows base, as in app.log.1. In app-1.log, it may as well name another log
}

func lineageOf(name string, selected func(string) bool) lineage {
	l := lineage{plain: name}
	if extension := path.Ext(name); slices.Contains(archiveExtensions, extension) {
		l.plain = strings.TrimSuffix(name, extension)
	}
	consider := func(origin string) {
		if origin != name {
			l.origins = append(l.origins, hashPath(origin))
		}
		if l.base == "" && selected(origin) {
			l.base = origin
		}
	}

	for _, stem := range stems(l.plain) {
		consider(stem)
	}
	l.suffixed = l.base != ""
	consider(l.plain)
	consider(name)
	if extension := path.Ext(l.plain); extension != "" {
		for _, stem := range stems(strings.TrimSuffix(l.plain, extension)) {
			consider(stem + extension)
		}
	}
	return l
}

// stems returns what may be left of a name without a trailing number or date, shortest first.
func stems(name string) (all []string) {
	if stem, ok := strings.CutSuffix(name, ".old"); ok {
		return []string{stem}
	}
	for i := len(strings.TrimRight(name, "0123456789._-:TZ")); i < len(name)-1; i++ {
		if i > 0 && name[i-1] != '/' && strings.IndexByte("._-", name[i]) >= 0 && '0' <= name[i+1] && name[i+1] <= '9' {
			all = append(all, name[:i])
		}
	}
	return all
}

// descendsFrom reports whether rotation could have given this name to a file or to its copy.
func (l *lineage) descendsFrom(k *mark) bool {
	return slices.Contains(l.origins, k.Base) || slices.Contains(l.origins, k.Path)
}

// mayBeCopyOf is descendsFrom for another file. Only compression copies a file that is rotated already, so part-2
// is no copy of part-1.
func (f *found) mayBeCopyOf(k *mark) bool {
	return slices.Contains(f.origins, k.Path) || (f.isArchive() && f.descendsFrom(k))
}

// sameScheme reports whether two names differ only in their numbers.
func (l *lineage) sameScheme(other *lineage) bool {
	return l.base == other.base && digits.ReplaceAllString(l.plain, "0") == digits.ReplaceAllString(other.plain, "0")
}

// compareAge orders the files of one log from the oldest to the current one. Not every tool keeps the modification
// time when it compresses.
func compareAge(a, b *found) int {
	stage := func(f *found) int {
		switch f.path {
		case f.base:
			return 2
		case f.plain:
			return 1
		}
		return 0
	}
	return cmp.Or(stage(a)-stage(b), cmp.Compare(a.modified(), b.modified()), len(b.path)-len(a.path), strings.Compare(b.path, a.path))
}

func hashPath(name string) uint32 { return uint32(xxh3.HashString(name)) }
