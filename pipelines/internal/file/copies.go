package file

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
)

// rotations returns the files without a reader that may be copies of others, oldest first. An archive comes last
// while its original exists, since it may be incomplete.
func (s *scan) rotations() []*found {
	var all, archives []*found
	for _, f := range s.entries {
		switch {
		case len(f.origins) == 0 || s.isTaken(f):
		case s.isBesideOriginal(f):
			archives = append(archives, f)
		default:
			all = append(all, f)
		}
	}
	slices.SortFunc(all, compareAge)
	return append(all, archives...)
}

func (s *scan) isBesideOriginal(f *found) bool { return f.isArchive() && s.byPath[f.plain] != nil }

// findCopies continues orphans in the copies that compression or copytruncate has made. Since files may begin alike,
// the strongest evidence is used first.
func (s *scan) findCopies() error {
	orphans := slices.DeleteFunc(s.orphans(), func(r *reader) bool { return r.Size == 0 || r.is(compressed) })
	if len(orphans) == 0 {
		return nil
	}
	slices.SortStableFunc(orphans, func(a, b *reader) int { return cmp.Compare(b.Size, a.Size) })

	rotations := s.rotations()
	for _, rule := range []struct {
		applies func(r *reader, modified int64) bool
		try     func(*reader, *candidate) error
	}{
		{(*reader).hasTime, s.continueInCopy},
		{func(r *reader, modified int64) bool { return modified > r.Modified }, s.continueInCopy},
		{func(r *reader, modified int64) bool { return r.After < modified && modified <= r.Modified }, s.continueInEarlyCopy},
	} {
		for _, r := range orphans {
			for _, f := range rotations {
				mayBeCopy := f.mayBeCopyOf(&r.mark) && (f.suffixed || f.isArchive() || r.truncated)
				if r.file != nil || !mayBeCopy || !rule.applies(r, f.modified()) {
					continue
				}
				if err := s.examine(f, func(c *candidate) error { return rule.try(r, c) }); err != nil {
					return err
				}
				if r.file == nil && s.failedNames[xxh3.HashString(f.name)] {
					r.restored, s.failedNames[r.Name] = true, true
				}
			}
		}
	}
	return nil
}

// hasTime reports whether a copy has kept the file's modification time, perhaps in whole seconds.
func (r *reader) hasTime(modified int64) bool {
	return modified == r.Modified || modified == r.Modified-r.Modified%int64(time.Second)
}

// continueInCopy takes a file that has all the bytes that an orphan had.
func (s *scan) continueInCopy(r *reader, c *candidate) error {
	sameSize := (c.inflater == nil && c.info.Size() == r.Size) || (c.inflater != nil && c.inflater.statesLength(r.Size))
	isOpaque := c.inflater == nil && c.isArchive() // another kind of compression
	// In the usual case, a finished file need not be decompressed.
	readToEnd := r.unread() == 0 && r.hasTime(c.modified())
	isDone := readToEnd && (isOpaque || (sameSize && hashFirstLine(head(c.content)) == r.FirstLine))
	isRotatedHeader := r.Path != r.Base && r.At.Lines <= 1 && r.unread() == 0

	switch {
	case isDone:
	case !sameSize && (r.is(ignored) || isRotatedHeader):
		return nil // an old file has expired, and a newer one has the same header
	case r.checkSeen(c.content) != nil:
		return nil
	}

	err := s.transfer(r, c)
	if err == nil && isDone {
		r.set(finished, true)
		r.wake()
	}
	return err
}

// continueInEarlyCopy takes a copy that was made before the last writes to an orphan.
func (s *scan) continueInEarlyCopy(r *reader, c *candidate) (err error) {
	if hashFirstLine(head(c.content)) != r.FirstLine {
		return nil
	}
	if other := s.originalOf(c); other != nil && other.Path != other.Base {
		return nil // it belongs to an older file with the same first line
	}

	length := c.info.Size()
	if c.inflater != nil {
		if length, err = c.inflater.measure(); err != nil {
			return err
		}
	}
	if length >= r.Size || (length >= r.At.Offset && r.checkRead(c.content) != nil) {
		return nil
	}

	name, lost := s.nameOf(r), min(r.Size-length, r.unread())
	if err := s.transfer(r, c); err != nil {
		return err
	}
	if lost > 0 {
		s.report(fmt.Sprintf("%s was truncated or removed with %d bytes unread that its copy %s lacks", name, lost, c.name))
	}
	if length < r.At.Offset {
		r.At.Offset, r.Checksum = length, 0
		r.At.Fingerprint, err = fingerprint(c.content, length)
	}
	return err
}

// findHiddenTruncations detects a copytruncate after which the log begins as before. The log then seems to have grown,
// but its copy goes on differently.
func (s *scan) findHiddenTruncations() error {
	for _, f := range s.rotations() {
		current := s.byPath[f.base]
		if !f.suffixed || current == nil || !s.isTaken(current) {
			continue
		}
		r := s.owners[idOf(current.info)]
		if was := &r.previous; was.Size == 0 || was.Modified == r.Modified || f.modified() <= max(was.Modified, s.watermark) {
			continue
		}

		err := s.examine(f, func(c *candidate) error {
			if r.previous.checkSeen(c.content) != nil || s.originalOf(c) != nil {
				return nil
			}
			delete(s.owners, idOf(r.info))
			s.markTruncated(r)
			r.mark = r.previous
			return s.transfer(r, c)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// originalOf returns the open file of which a candidate may be a copy, finished or not. It prefers one that is gone.
func (s *scan) originalOf(c *candidate) (original *reader) {
	size := c.info.Size()
	if c.inflater != nil {
		n, _ := c.content.ReadAt(make([]byte, inflateStepBytes), 0)
		size = int64(n)
	} else if c.isArchive() {
		size = 0 // only its name can tell
	}

	for _, r := range s.files {
		switch {
		case r.file == nil || r.is(compressed) || !c.mayBeCopyOf(&r.mark):
		case !isPrefix(c.content, size, r.file):
		case original == nil || !r.listed || r.path == c.plain:
			original = r
		}
	}
	return original
}
