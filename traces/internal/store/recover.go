package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// formatVersion must rise with any change that an earlier release would misread. Every later
// release must open testdata/v1.
const (
	formatVersion = 1
	formatFile    = "format"
)

// createDir creates the directory with its format file.
func (s *Store) createDir() error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	return datafile.Replace(filepath.Join(s.dir, formatFile), fmt.Appendf(nil, "%d\n", formatVersion))
}

// checkFormat rejects the files of a later release. Without a readable version they count as version 1.
func (s *Store) checkFormat() error {
	content, _ := readFile(filepath.Join(s.dir, formatFile), 16)
	if version, _ := strconv.Atoi(strings.TrimSpace(string(content))); version > formatVersion {
		return errs.New(errs.Unavailable,
			"the spans and logs in %s have format %d, and this release reads formats up to %d; upgrade, or remove the directory",
			s.dir, version, formatVersion)
	}
	return nil
}

func (s *Store) recover() error {
	files, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.checkFormat(); err != nil {
		return err
	}

	for _, st := range s.streams() {
		for _, file := range files {
			if err := s.recoverFile(st, file.Name()); err != nil {
				return err
			}
		}
		if len(files) > 0 {
			if err := s.recoverHead(st); err != nil {
				return err
			}
		}

		// Numbers continue from the time, so that those of lost records are not used again,
		// which would make a cursor skip the new records.
		if st.head.records == 0 {
			st.head.first = max(st.head.first, uint64(nanosOf(s.cfg.Clock.Now())))
		}
		st.opened = st.head.next()
	}
	s.trim()
	return nil
}

// recoverFile adds a segment to its stream, or deletes a file that a crash has left over.
func (s *Store) recoverFile(st *stream, name string) error {
	base, extension, _ := strings.Cut(name, ".")
	first, ok := strings.CutPrefix(base, st.name+"-")
	if _, err := strconv.ParseUint(first, 16, 64); !ok || err != nil {
		return nil
	}
	seg := &segment{path: filepath.Join(s.dir, base)}
	if extension == "idx.new" || (extension == "idx" && !exists(seg.dataPath())) {
		return os.RemoveAll(filepath.Join(s.dir, name))
	}
	if extension != "seg" {
		return nil
	}

	var err error
	if seg.extent, err = readExtent(seg.indexPath()); err == nil {
		seg.size, seg.indexBytes = fileSize(seg.dataPath()), fileSize(seg.indexPath())
	} else if err := s.reindex(st, seg); errors.Is(err, errDamaged) {
		s.drop(st, seg)
		return nil
	} else if err != nil {
		return err
	}
	st.segments, st.head.first = append(st.segments, seg), max(st.head.first, seg.next)
	return nil
}

// recoverHead moves the records of the head file into a block. On a full disk they stay in the head.
func (s *Store) recoverHead(st *stream) error {
	file, err := readFile(s.headPath(st), maxPayload)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}

	for offset, b := range frames(file) {
		if b.first < st.head.next() {
			continue
		}
		if st.head.records > 0 {
			// Where frames are lost, earlier records take their numbers. A cursor may then
			// repeat a record, but skips none.
			st.head.first = b.first - uint64(st.head.records)
		}
		st.head.add(b)
		st.head.fileBytes, st.head.synced = offset+frameHeader+int64(len(b.data)), true
	}

	if st.head.records > 0 {
		s.warn("cannot compress the latest spans or logs", s.appendBlock(st, block{arrived: st.head.arrived}))
	}
	return os.Truncate(s.headPath(st), st.head.fileBytes)
}

// reindex replaces the index of a segment.
func (s *Store) reindex(st *stream, seg *segment) error {
	rebuilt, err := st.readSegment(seg.path)
	if err == nil {
		s.replaceIndex(seg, rebuilt)
	}
	return err
}

// readSegment builds the index of a segment from its intact blocks. Without any it returns errDamaged.
func (st *stream) readSegment(path string) (*segment, error) {
	seg := &segment{path: path, index: new(index)}
	file, err := readFile(seg.dataPath(), offsetMask)
	if err != nil {
		return nil, err
	}
	seg.size = int64(len(file))

	var reader blockReader
	for offset, frame := range frames(file) {
		if b, err := reader.decompress(frame); err == nil {
			summaries, hashes := st.summarize(offset, frameHeader+len(frame.data), b)
			seg.add(offset, b, summaries, hashes, st.filters(offset, b))
		}
	}
	if len(seg.index.summaries) == 0 {
		return nil, errDamaged
	}
	return seg, nil
}

func (s *Store) replaceIndex(seg, rebuilt *segment) {
	s.publish(func() { *seg = *rebuilt })
	s.warn("cannot write an index of spans or logs, so it stays in memory", s.writeIndex(seg))
}

// repair rebuilds an index that a scan could not read. It reports whether the segment still exists.
// Writes go on meanwhile, since a sealed segment does not change during a scan.
func (s *Store) repair(st *stream, seg *segmentView, cause error) (bool, error) {
	rebuilt, err := st.readSegment(seg.path)

	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if s.closed || !slices.Contains(st.segments, seg.live) {
		return false, nil
	}

	if isLost(cause) {
		s.cfg.Logger.Warn("rebuilding an index of spans or logs", "file", seg.indexPath(), "error", cause)
	}
	if isLost(err) {
		s.drop(st, seg.live)
		return false, nil
	}
	if err == nil {
		s.replaceIndex(seg.live, rebuilt)
	}
	return err == nil, err
}

func needsRepair(err error) bool { return isLost(err) || errors.Is(err, errOutdated) }

// isLost reports whether err means that data is gone, and not that it is unavailable for now.
func isLost(err error) bool { return errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist) }

// readFile reads a file up to a limit.
func readFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content := make([]byte, min(fileSize(path), limit))
	_, err = io.ReadFull(f, content)
	return content, err
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}
