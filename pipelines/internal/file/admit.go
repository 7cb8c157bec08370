package file

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
)

var errTooManyFiles = errors.New("remove those that have been read, use a narrower pattern, or set move")

// admit gives readers to the new files: those that match, and those that were created and rotated between two scans.
func (s *scan) admit() error {
	if s.drop != nil {
		return s.admitDropped()
	}
	isFirst := s.watermark == 0
	if isFirst {
		s.watermark = s.firstWatermark()
	}

	room, excess := maxFiles-s.countMatched(), 0
	for _, f := range s.entries {
		switch {
		case s.isTaken(f), !f.matched && !s.wasMissed(f):
			continue
		case f.matched && room <= 0, len(s.files) >= maxTrackedFiles:
			excess++
			s.left.bytes += f.info.Size()
			s.undecided = s.undecided || !f.matched
			continue
		}

		// A file that exists when a pipeline in mode follow begins must get its mark at once.
		mayWait := s.env.Task.Spec.Follows() && (!isFirst || s.env.Task.Spec.Copies())
		if err := s.examine(f, func(c *candidate) error { return s.admitFile(c, mayWait) }); err != nil {
			return err
		}
		if f.matched && s.isTaken(f) {
			room--
		}
	}

	if excess > 0 {
		s.problems = append(s.problems,
			fmt.Errorf("%s matches more than %d files, so %d are not read; %w", s.lister.pattern, maxFiles, excess, errTooManyFiles))
	}
	if isFirst && s.env.Task.Spec.Follows() {
		return s.ignoreOldRotations()
	}
	return nil
}

// firstWatermark leaves out the rotated files that exist, unless they are newer than one that was being read.
func (s *scan) firstWatermark() int64 {
	watermark := int64(1)
	for _, f := range s.entries {
		if !f.matched && !f.isPostdated() {
			watermark = max(watermark, f.modified())
		}
	}
	for _, r := range s.files {
		if r.file != nil && !r.matched {
			watermark = min(watermark, r.Modified)
		}
	}
	return watermark
}

func (s *scan) ignoreOldRotations() error {
	old := slices.DeleteFunc(s.rotations(), func(f *found) bool {
		return f.matched || !f.suffixed || f.isArchive() || f.modified() > s.watermark
	})
	for _, f := range old[max(len(old)-min(maxFiles/2, maxTrackedFiles-len(s.files)), 0):] {
		err := s.examine(f, func(c *candidate) error {
			if s.originalOf(c) != nil {
				return nil
			}
			r, err := s.add(c, ignored)
			if err == nil && !r.is(compressed) {
				r.At.Offset = r.Size
				r.At.Fingerprint, err = fingerprint(r.file, r.Size)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// wasMissed reports whether a file outside the pattern had a matching name at some time since the watermark.
func (s *scan) wasMissed(f *found) bool {
	if !s.env.Task.Spec.Follows() || f.modified() <= s.watermark || f.isPostdated() {
		return false
	}
	if s.isBesideOriginal(f) && !s.isTaken(s.byPath[f.plain]) {
		return false
	}
	current := s.byPath[f.base]
	if current != nil && s.isTaken(current) && s.owners[idOf(current.info)].is(steady) {
		return false
	}

	if !f.suffixed {
		return slices.ContainsFunc(s.files, func(r *reader) bool { return !r.matched && r.path != r.base && r.sameScheme(&f.lineage) })
	}
	return current != nil || !hasWildcard(s.lister.pattern) ||
		slices.ContainsFunc(s.files, func(r *reader) bool { return f.descendsFrom(&r.mark) })
}

// admitFile adds a file, unless it may be a copy whose original is about to be truncated or removed.
func (s *scan) admitFile(c *candidate, mayWait bool) error {
	if mayWait && len(c.origins) > 0 {
		if r := s.originalOf(c); r != nil && (s.quietFor(c.found) <= rotationGrace || !r.listed || r.path == c.plain) {
			s.undecided = true
			if r.listed && c.matched && c.info.Size() > 0 {
				s.left.waits = append(s.left.waits,
					fmt.Errorf("%s: it seems to be a copy of %s, whose rotation is not over", c.name, r.name))
			}
			return nil
		}
		for _, r := range s.files {
			if r.file != nil && c.descendsFrom(&r.mark) && errors.Is(r.checkSeen(r.file), errChanged) {
				s.markTruncated(r)
				return errChanged
			}
		}
	}

	_, err := s.add(c, 0)
	return err
}

// quietFor returns how long a file without a reader has been unchanged. Its own time cannot tell, because a writer may set it.
func (s *scan) quietFor(f *found) time.Duration {
	last, ok := s.sightings[idOf(f.info)]
	if !ok || !unchanged(last.info, f.info) {
		last = sighting{f.info, time.Now()}
	}
	s.seen[idOf(f.info)] = last
	return time.Since(last.since)
}

// add gives a file a new identity. A rotated file is read before the later files of its log.
func (s *scan) add(c *candidate, with flags) (*reader, error) {
	r := &reader{task: &s.env.Task, joiner: s.joiner}
	r.Origin, r.Format, r.After, r.Flags = s.newOrigin(c), formatOf(s.lister.spec, c.subject), s.watermark, with
	if err := s.transfer(r, c); err != nil {
		return nil, err
	}

	at := -1
	if c.path != c.base && (!c.matched || s.byPath[c.base] != nil) {
		at = slices.IndexFunc(s.files, func(other *reader) bool {
			return other.file != nil && other.listed && other.base == c.base && other.At.Offset == 0 &&
				compareAge(c.found, &other.found) < 0
		})
	}
	if at < 0 {
		at = len(s.files)
	}
	s.files = slices.Insert(s.files, at, r)
	return r, nil
}

// newOrigin returns the seed for the IDs of a file. Where the inode and the creation time identify the content,
// the IDs even outlast a reset.
func (s *scan) newOrigin(c *candidate) uint64 {
	former, isRewritten := s.rewritten[idOf(c.info)]
	origin := hashNumbers(inodeOf(c.info), uint64(birthTime(c.file)))
	if c.birth != 0 && !isRewritten && s.drop == nil {
		return origin
	}

	// The change time tells a file that is dropped again from its first delivery.
	return hashNumbers(origin, former, xxh3.HashString(c.name), uint64(c.modified()), uint64(changeTime(c.info)))
}
