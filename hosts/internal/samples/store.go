package samples

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/hosts/api"
	"nekoq/services/disk"
	"nekoq/services/errs"
)

// storedSample is the stored form of a sample, in little-endian byte order.
type storedSample struct {
	UnixNano                                               int64
	CPU, Load                                              float64
	MemoryUsedBytes, MemoryBytes, DiskUsedBytes, DiskBytes int64
}

const (
	recordBytes = 7 * 8
	writerName  = "host metrics" // in the disk account
)

// enrolment identifies a host. The revision differs when its name is enrolled again.
type enrolment struct {
	host     string
	revision uint64
}

// The suffixes of a host's two files, which are named HOST@REVISION.SUFFIX.
const (
	currentSuffix  = ".current"
	previousSuffix = ".previous"
)

func parseFileName(name string) (e enrolment, ok bool) {
	host, digits, _ := strings.Cut(strings.TrimSuffix(name, filepath.Ext(name)), "@")
	revision, err := strconv.ParseUint(digits, 10, 64)
	return enrolment{host, revision}, err == nil
}

// store appends samples to a file for each host. A full file replaces the previous one, so at least
// the last perFile samples are kept, and at most twice as many. No file stays open, and none is synced.
type store struct {
	dir     string
	perFile int64
	disk    *disk.Account
	bytes   atomic.Int64

	mu sync.RWMutex
}

func (s *store) path(e enrolment, suffix string) string {
	return filepath.Join(s.dir, e.host+"@"+strconv.FormatUint(e.revision, 10)+suffix)
}

func (s *store) append(e enrolment, sample api.Sample) error {
	data, err := binary.Append(nil, binary.LittleEndian, storedSample{
		sample.Time.UnixNano(), sample.CPU, sample.Load, sample.MemoryUsedBytes, sample.MemoryBytes, sample.DiskUsedBytes, sample.DiskBytes,
	})
	if err != nil {
		return err
	}

	release, err := s.disk.Claim(writerName, disk.Expendable, recordBytes)
	if err != nil {
		return err
	}
	defer release()

	s.mu.Lock()
	defer s.mu.Unlock()
	path := s.path(e, currentSuffix)
	var count int64 // of whole records, so that a torn one is overwritten
	if info, err := os.Stat(path); err == nil {
		count = info.Size() / recordBytes
	} else if !errors.Is(err, fs.ErrNotExist) {
		return errs.DataFile("the samples of hosts in "+s.dir, err, "")
	} else if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return errs.DataFile("the samples of hosts in "+s.dir, err, "")
	}

	if count >= s.perFile {
		if replaced, err := os.Stat(s.path(e, previousSuffix)); err == nil {
			s.bytes.Add(-replaced.Size())
		}
		if err := os.Rename(path, s.path(e, previousSuffix)); err != nil {
			return err
		}
		count = 0
	}

	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return errs.DataFile("the samples of hosts in "+s.dir, err, "")
	}
	n, err := file.WriteAt(data, count*recordBytes)
	s.bytes.Add(int64(n))
	return errors.Join(err, file.Close())
}

// read returns the samples from a time on, in the order in which they were appended.
func (s *store) read(e enrolment, from time.Time) ([]api.Sample, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()

	samples := []api.Sample{}
	for _, suffix := range []string{previousSuffix, currentSuffix} {
		data, err := os.ReadFile(s.path(e, suffix))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}

		for ; len(data) >= recordBytes; data = data[recordBytes:] {
			// This also skips the zeros that a power failure can leave.
			at := time.Unix(0, int64(binary.LittleEndian.Uint64(data))).UTC()
			if at.Before(from) {
				continue
			}

			var r storedSample
			if _, err := binary.Decode(data, binary.LittleEndian, &r); err != nil {
				return nil, err
			}
			samples = append(samples, api.Sample{
				Time: at, CPU: r.CPU, Load: r.Load,
				MemoryUsedBytes: r.MemoryUsedBytes, MemoryBytes: r.MemoryBytes, DiskUsedBytes: r.DiskUsedBytes, DiskBytes: r.DiskBytes,
			})
		}
	}
	return samples, nil
}

// prune deletes the files of removed hosts, and those that were last written before a time.
func (s *store) prune(before time.Time, removed func(enrolment) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.recount()
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	for _, entry := range entries {
		e, ok := parseFileName(entry.Name())
		info, infoErr := entry.Info()
		if ok && (removed(e) || (infoErr == nil && info.ModTime().Before(before))) {
			err = errors.Join(err, os.Remove(filepath.Join(s.dir, entry.Name())))
		}
	}
	return err
}

// recount measures the files, and returns them.
func (s *store) recount() (files []fs.FileInfo) {
	var bytes int64
	entries, _ := os.ReadDir(s.dir) // it is created with the first sample
	for _, entry := range entries {
		_, ok := parseFileName(entry.Name())
		if info, err := entry.Info(); ok && err == nil {
			files, bytes = append(files, info), bytes+info.Size()
		}
	}
	s.bytes.Store(bytes)
	return files
}

// Bytes implements disk.Store.
func (s *store) Bytes() int64 { return s.bytes.Load() }

// Shrink implements disk.Store. It deletes the oldest eighth of the files.
func (s *store) Shrink() (freed int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	files := s.recount()
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, file := range files[:(len(files)+7)/8] {
		if os.Remove(filepath.Join(s.dir, file.Name())) == nil {
			freed, ok = freed+file.Size(), true
		}
	}
	s.bytes.Add(-freed)
	return freed, ok
}
