package stats

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"nekoq/services/disk"
	"nekoq/services/errs"
)

const (
	// A file that is still written is compacted at compactFactor times its compacted size, plus compactSlack.
	compactFactor = 4
	compactSlack  = 64 << 10

	// settleTime is how long after the end of its bucket a file gets its final compaction.
	settleTime = time.Minute

	compactionFile = "compaction.tmp"
)

// bucket is one minute, hour or day.
type bucket struct {
	step  Step
	start int64 // Unix time
}

func (b bucket) fileName() string { return fmt.Sprintf("%s-%d%s", b.step, b.start, fileSuffix) }

func parseFileName(name string) (bucket, bool) {
	step, digits, _ := strings.Cut(strings.TrimSuffix(name, fileSuffix), "-")
	start, _ := strconv.ParseInt(digits, 10, 64)
	b := bucket{Step(step), start}
	return b, slices.Contains(Steps, b.step) && b.fileName() == name
}

// age is the time since the end of the bucket.
func (b bucket) age(now time.Time) time.Duration {
	return now.Sub(time.Unix(b.start, 0).Add(b.step.Length()))
}

// files keeps a file for each bucket. The caller serialises all use except of bytes. Files are only
// appended to or replaced by a rename, so they can be read without a lock.
type files struct {
	dir    string
	logger *slog.Logger
	disk   *disk.Account

	index map[bucket]*file
	bytes atomic.Int64
}

type file struct {
	size, compactedSize int64
	intact              bool // known not to end in a torn frame, which would hide later frames
}

func openFiles(dir string, account *disk.Account, logger *slog.Logger) (*files, error) {
	f := &files{dir: dir, disk: account, logger: logger, index: map[bucket]*file{}}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.DataFile("the statistics of traces in "+f.dir, err, "")
	}

	var journals []journal
	for _, entry := range entries {
		if id, ok := strings.CutSuffix(entry.Name(), journalSuffix); ok && entry.Type().IsRegular() {
			journals = append(journals, journal{id: id})
		}
		b, ok := parseFileName(entry.Name())
		if info, err := entry.Info(); ok && err == nil && info.Mode().IsRegular() {
			f.index[b] = &file{size: info.Size(), compactedSize: info.Size()}
			f.bytes.Add(info.Size())
		}
	}

	if err := f.replay(journals); err != nil {
		logger.Warn("cannot recover the latest span metrics", "error", err)
	}
	return f, nil
}

func (f *files) path(b bucket) string { return filepath.Join(f.dir, b.fileName()) }

func (f *files) append(b bucket, data []byte) error {
	release, err := f.disk.Claim(writerName, disk.Expendable, int64(len(data)))
	if err != nil {
		return err
	}
	defer release()

	if f.index[b] == nil {
		if err := os.MkdirAll(f.dir, 0o700); err != nil {
			return errs.DataFile("the statistics of traces in "+f.dir, err, "")
		}
		f.index[b] = &file{intact: true}
	}
	info := f.index[b]
	if !info.intact || info.size > compactFactor*info.compactedSize+compactSlack {
		if err := f.compact(b); err != nil {
			return err
		}
	}

	out, err := os.OpenFile(f.path(b), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	n, err := out.Write(data)
	info.size += int64(n)
	info.intact = err == nil
	f.bytes.Add(int64(n))
	return errors.Join(err, out.Close())
}

// compact rewrites a file with each series once, and with no more names than the limits allow.
func (f *files) compact(b bucket) error {
	data, err := os.ReadFile(f.path(b))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	all := Summaries[series]{}
	merge := func(s series, summary []byte) error { return all.At(s).MergeEncoded(summary) }
	if !decodeFrames(data, func(string) bool { return true }, merge) {
		f.logger.Warn("dropping the damaged end of a file of span metrics", "file", f.path(b))
	}

	compacted := frames{}
	for s, summary := range trim(all, storedLimits) {
		compacted.add(s, summary.Encode())
	}
	data = compacted.encode()
	if err := f.replace(b, data); err != nil {
		return err
	}
	size := int64(len(data))
	f.bytes.Add(size - f.index[b].size)
	*f.index[b] = file{size: size, compactedSize: size, intact: true}
	return nil
}

func (f *files) replace(b bucket, data []byte) error {
	release, err := f.disk.Claim(writerName, disk.Expendable, int64(len(data)))
	if err != nil {
		return err
	}
	defer release()

	out, err := os.OpenFile(filepath.Join(f.dir, compactionFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = out.Write(data)
	if err == nil && b.step != Minute {
		err = out.Sync() // or a power failure could cost a whole hour or day
	}

	if err := errors.Join(err, out.Close()); err != nil {
		return errors.Join(err, os.Remove(out.Name()))
	}
	return os.Rename(out.Name(), f.path(b))
}

// maintain deletes expired files, compacts those of past buckets, and enforces the budget.
func (f *files) maintain(now time.Time, retentionTime func() time.Time, maxBytes int64) (err error) {
	overBudget := func() bool { return maxBytes > 0 && f.bytes.Load() > maxBytes }
	for b, info := range f.index {
		switch age := b.age(now); {
		case age > b.step.Retention() && (retentionTime == nil || b.age(retentionTime()) > b.step.Retention()):
			err = cmp.Or(f.remove(b), err)
		case (age > settleTime || overBudget()) && info.size > info.compactedSize+info.compactedSize/4:
			err = cmp.Or(f.compact(b), err)
		}
	}
	if !overBudget() {
		return err
	}
	return cmp.Or(f.shrinkTo(now, maxBytes), err)
}

// shrinkTo deletes the oldest files until the rest fits into maxBytes.
func (f *files) shrinkTo(now time.Time, maxBytes int64) (err error) {
	// Age is relative to the retention, so that minutes do not displace all the days.
	// Buckets in the future, which a wrong clock has left, go first.
	used := func(b bucket) float64 {
		if b.start > now.Unix() {
			return 1
		}
		return float64(b.age(now)) / float64(b.step.Retention())
	}
	for _, b := range slices.SortedFunc(maps.Keys(f.index), func(a, b bucket) int { return cmp.Compare(used(b), used(a)) }) {
		if f.bytes.Load() <= maxBytes {
			break
		}
		err = cmp.Or(f.remove(b), err)
	}
	return err
}

func (f *files) remove(b bucket) error {
	if err := os.Remove(f.path(b)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f.bytes.Add(-f.index[b].size)
	delete(f.index, b)
	return nil
}
