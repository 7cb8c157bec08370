// Package runlog keeps what runs write, in files of one node. It is no part of the replicated
// state: at a thousand runs a second their texts would be most of its log.
//
// # Files
//
// A file holds records one after the other, of all runs that wrote at that time. A record names
// the one before it of the same run in the same file, so a reader walks back from the last one.
// Where that is stands in memory for the file that is written to, and in a small index beside
// each other file. Files are dropped whole, the oldest first, by age and by their size together.
//
// Nothing is synced: what was written shortly before a power cut may be gone. A record that was
// cut short ends its file.
//
// A Store is safe for concurrent use. Only package scheduling imports it.
package runlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/errs"
)

// Run names a run.
type Run struct {
	Job uint32
	Run uint64
}

// Line is a piece of text.
type Line struct {
	Number  uint64 // Unix microseconds, and greater than that of every line before on this node
	Part    uint16
	Attempt uint32
	Text    string
}

// Config bounds what is kept.
type Config struct {
	MaxBytes int64
	MaxAge   time.Duration
	Disk     *disk.Account
	Clock    clock.Clock
	Logger   *slog.Logger
}

// Store is the logs of one node.
type Store struct {
	folder string
	cfg    Config

	mu      sync.RWMutex
	files   []*file // the oldest first; the last one is written to when out is not nil
	out     *os.File
	last    uint64
	waiting map[Run][]chan struct{}
}

// file is one of them.
type file struct {
	number      uint64
	first, last uint64         // numbers of lines
	size        int64          // of what is whole
	tails       map[Run]uint32 // where the last record of a run begins; nil: the index tells
	runs        int64          // entries of the index
}

const (
	writerName = "job logs" // in the disk account

	fileBytes   = 16 << 20
	headerBytes = 4 + 8 + 8 + 4 + 8 + 2 + 4 + 4 // length of the text, hash, number, job, run, part, attempt, the record before + 1
	maxText     = 1 << 20
	entryBytes  = 4 + 8 + 4 // job, run, where its last record begins
)

func (s *Store) path(number uint64, kind string) string {
	return filepath.Join(s.folder, fmt.Sprintf("%012d.%s", number, kind))
}

// Open opens the logs of a folder, which is made with the first line.
func Open(folder string, cfg Config) (*Store, error) {
	s := &Store{folder: folder, cfg: cfg, waiting: map[Run][]chan struct{}{}}
	names, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}

	for _, entry := range names {
		name, ok := strings.CutSuffix(entry.Name(), ".log")
		number, err := strconv.ParseUint(name, 10, 64)
		if !ok || err != nil {
			continue
		}

		f, err := s.load(number)
		if err != nil {
			return nil, err
		}
		s.files = append(s.files, f)
		s.last = max(s.last, f.last)
	}
	cfg.Disk.Register(writerName, s)
	return s, nil
}

// load learns of a file from its index, or if a stop has left none, from its records.
func (s *Store) load(number uint64) (*file, error) {
	f := &file{number: number}
	if index, err := os.ReadFile(s.path(number, "index")); err == nil && len(index) >= 24 && (len(index)-24)%entryBytes == 0 {
		f.first, f.last, f.size = binary.BigEndian.Uint64(index), binary.BigEndian.Uint64(index[8:]), int64(binary.BigEndian.Uint64(index[16:]))
		f.runs = int64(len(index)-24) / entryBytes
		return f, nil
	}

	records, err := os.ReadFile(s.path(number, "log"))
	if err != nil {
		return nil, err
	}
	f.tails = map[Run]uint32{}
	for at := 0; ; {
		run, line, _, size, ok := readRecord(records[at:])
		if !ok {
			f.size = int64(at)
			break
		}
		f.note(run, line.Number, uint32(at))
		at += size
	}
	return f, s.closeFile(f)
}

func (f *file) note(run Run, number uint64, at uint32) {
	f.tails[run] = at
	if f.first == 0 {
		f.first = number
	}
	f.last = number
}

// closeFile writes the index of a file that is full. On a full disk the index stays in memory.
func (s *Store) closeFile(f *file) error {
	runs := make([]Run, 0, len(f.tails))
	for run := range f.tails {
		runs = append(runs, run)
	}
	slices.SortFunc(runs, compareRuns)
	b := binary.BigEndian.AppendUint64(nil, f.first)
	b = binary.BigEndian.AppendUint64(b, f.last)
	b = binary.BigEndian.AppendUint64(b, uint64(f.size))
	for _, run := range runs {
		b = binary.BigEndian.AppendUint32(b, run.Job)
		b = binary.BigEndian.AppendUint64(b, run.Run)
		b = binary.BigEndian.AppendUint32(b, f.tails[run])
	}
	if err := os.WriteFile(s.path(f.number, "index"), b, 0o600); errs.DiskFull(err) {
		return os.RemoveAll(s.path(f.number, "index"))
	} else if err != nil {
		return err
	}
	f.tails, f.runs = nil, int64(len(runs))
	return nil
}

func compareRuns(a, b Run) int {
	if a.Job != b.Job {
		return int(int64(a.Job) - int64(b.Job))
	}
	switch {
	case a.Run < b.Run:
		return -1
	case a.Run > b.Run:
		return 1
	}
	return 0
}

// readRecord reads a record. before is where the one before it of the same run begins, plus 1.
func readRecord(b []byte) (run Run, l Line, before uint32, size int, ok bool) {
	if len(b) < headerBytes {
		return run, l, 0, 0, false
	}
	length := int(binary.BigEndian.Uint32(b))
	if size = headerBytes + length; length > maxText || len(b) < size || binary.BigEndian.Uint64(b[4:]) != xxh3.Hash(b[12:size]) {
		return run, l, 0, 0, false
	}
	run = Run{binary.BigEndian.Uint32(b[20:]), binary.BigEndian.Uint64(b[24:])}
	l = Line{binary.BigEndian.Uint64(b[12:]), binary.BigEndian.Uint16(b[32:]), binary.BigEndian.Uint32(b[34:]), string(b[headerBytes:size])}
	return run, l, binary.BigEndian.Uint32(b[38:]), size, true
}

// Append writes a piece of text of a run, up to 1 MiB of it.
func (s *Store) Append(run Run, l Line) error {
	l.Text = l.Text[:min(len(l.Text), maxText)]
	release, err := s.cfg.Disk.Claim(writerName, disk.Expendable, int64(headerBytes+len(l.Text)))
	if err != nil {
		return err
	}
	defer release()

	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.openFile(); err != nil {
		return err
	}
	f := s.files[len(s.files)-1]
	l.Number = max(uint64(max(s.cfg.Clock.Now().UnixMicro(), 0)), s.last+1)

	before := uint32(0)
	if at, ok := f.tails[run]; ok {
		before = at + 1
	}
	b := make([]byte, 12, headerBytes+len(l.Text))
	binary.BigEndian.PutUint32(b, uint32(len(l.Text)))
	b = binary.BigEndian.AppendUint64(b, l.Number)
	b = binary.BigEndian.AppendUint32(b, run.Job)
	b = binary.BigEndian.AppendUint64(b, run.Run)
	b = binary.BigEndian.AppendUint16(b, l.Part)
	b = binary.BigEndian.AppendUint32(b, l.Attempt)
	b = binary.BigEndian.AppendUint32(b, before)
	b = append(b, l.Text...)
	binary.BigEndian.PutUint64(b[4:], xxh3.Hash(b[12:]))
	if _, err := s.out.WriteAt(b, f.size); err != nil { // the next record takes its place
		return err
	}

	f.note(run, l.Number, uint32(f.size))
	f.size += int64(len(b))
	s.last = l.Number
	for _, c := range s.waiting[run] {
		close(c)
	}
	delete(s.waiting, run)
	return nil
}

// openFile sees to it that there is a file with room, and that not too much is kept.
func (s *Store) openFile() error {
	if s.out != nil && s.files[len(s.files)-1].size < fileBytes {
		return nil
	}

	if err := s.closeOut(); err != nil {
		return err
	}
	if err := s.trim(); err != nil {
		return err
	}

	if err := os.MkdirAll(s.folder, 0o700); err != nil {
		return err
	}
	number := uint64(1)
	if len(s.files) > 0 {
		number = s.files[len(s.files)-1].number + 1
	}
	out, err := os.OpenFile(s.path(number, "log"), os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}

	s.out = out
	s.files = append(s.files, &file{number: number, tails: map[Run]uint32{}})
	return nil
}

func (s *Store) closeOut() error {
	if s.out == nil {
		return nil
	}
	err := s.out.Close()
	s.out = nil
	return errors.Join(err, s.closeFile(s.files[len(s.files)-1]))
}

// trim deletes the oldest files while they are too old or all are too large.
func (s *Store) trim() error {
	total := int64(fileBytes)
	for _, f := range s.files {
		total += f.size
	}
	oldest := uint64(max(s.cfg.Clock.Now().Add(-s.cfg.MaxAge).UnixMicro(), 0))
	for len(s.files) > 0 && (total > s.cfg.MaxBytes || s.files[0].last < oldest) {
		total -= s.files[0].size
		if err := s.removeOldest(); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) removeOldest() error {
	number := s.files[0].number
	if err := errors.Join(os.RemoveAll(s.path(number, "log")), os.RemoveAll(s.path(number, "index"))); err != nil {
		return err
	}

	if s.files = s.files[1:]; len(s.files) == 0 && s.out != nil {
		_ = s.out.Close() // its content is gone
		s.out = nil
	}
	return nil
}

// Bytes implements disk.Store.
func (s *Store) Bytes() (bytes int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, f := range s.files {
		bytes += f.size
	}
	return bytes
}

// Shrink implements disk.Store.
func (s *Store) Shrink() (freed int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.files) == 0 {
		return 0, false
	}
	freed = s.files[0].size
	return freed, s.removeOldest() == nil
}

// MaxReadBytes is the size of texts at which Read leaves older lines out.
const MaxReadBytes = 8 << 20

// Read gives the last lines of a run after a number, the oldest first.
func (s *Store) Read(run Run, after uint64, most int) (lines []Line, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	room := MaxReadBytes
	for i := len(s.files) - 1; i >= 0 && len(lines) < most && room > 0 && s.files[i].last > after; i-- {
		if lines, err = s.readFile(s.files[i], run, after, most, &room, lines); err != nil {
			return nil, err
		}
	}
	slices.Reverse(lines)
	return lines, nil
}

// readFile adds the lines of one file, the newest first.
func (s *Store) readFile(f *file, run Run, after uint64, most int, room *int, lines []Line) ([]Line, error) {
	at, ok, err := s.findTail(f, run)
	if err != nil || !ok {
		return lines, err
	}
	in, err := os.Open(s.path(f.number, "log"))
	if err != nil {
		return lines, err
	}
	defer in.Close()

	for len(lines) < most && *room > 0 {
		b := make([]byte, headerBytes, 4<<10)
		if _, err := in.ReadAt(b, int64(at)); err != nil {
			return lines, err
		}
		size := headerBytes + int(min(binary.BigEndian.Uint32(b), maxText))
		b = slices.Grow(b, size)[:size]
		if _, err := in.ReadAt(b[headerBytes:], int64(at)+headerBytes); err != nil && !errors.Is(err, io.EOF) {
			return lines, err
		}

		_, line, before, _, ok := readRecord(b)
		if !ok || line.Number <= after {
			break // a damaged one hides those before it
		}
		lines = append(lines, line)
		*room -= len(line.Text)
		if before == 0 {
			break
		}
		at = before - 1
	}
	return lines, nil
}

// findTail finds the last record of a run in a file.
func (s *Store) findTail(f *file, run Run) (at uint32, ok bool, err error) {
	if f.tails != nil {
		at, ok = f.tails[run]
		return at, ok, nil
	}

	index, err := os.Open(s.path(f.number, "index"))
	if err != nil {
		return 0, false, err
	}
	defer index.Close()

	entry := make([]byte, entryBytes)
	for low, high := int64(0), f.runs; low < high; {
		middle := (low + high) / 2
		if _, err := index.ReadAt(entry, 24+middle*entryBytes); err != nil {
			return 0, false, err
		}
		switch c := compareRuns(Run{binary.BigEndian.Uint32(entry), binary.BigEndian.Uint64(entry[4:])}, run); {
		case c == 0:
			return binary.BigEndian.Uint32(entry[12:]), true, nil
		case c < 0:
			low = middle + 1
		default:
			high = middle
		}
	}
	return 0, false, nil
}

// Written gives a channel that is closed when a run writes here. done is called afterwards.
func (s *Store) Written(run Run) (written <-chan struct{}, done func()) {
	c := make(chan struct{})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting[run] = append(s.waiting[run], c)
	return c, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.waiting[run] = slices.DeleteFunc(s.waiting[run], func(o chan struct{}) bool { return o == c })
		if len(s.waiting[run]) == 0 {
			delete(s.waiting, run)
		}
	}
}

// Close ends the writing.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closeOut()
}
