package file

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// reader reads one open file. It buffers nothing between batches, so its mark is its whole state.
type reader struct {
	mark
	task *api.Task
	name string
	file *os.File

	info    fs.FileInfo // at the latest scan; the reader stops at this size
	pending bool        // the file may have unread records
	active  time.Time   // when it last matched the pattern or changed
	final   bool        // it will not grow, so a last line needs no line end

	started bool // its encoding is checked and its header is read
	table   *table
}

func (r *reader) rename(name string) { r.name, r.Name = name, xxh3.HashString(name) }

// holds reports whether a file still has the bytes that were read.
func (p *progress) holds(f *os.File) (bool, error) {
	sum, err := fingerprint(f, p.Offset)
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	return sum == p.Fingerprint, err
}

// read returns up to limit records, possibly none, and clears pending after the last of them.
// A file that was truncated or rewritten starts again.
func (r *reader) read(limit int) ([]connector.Record, error) {
	records, next, err := r.parseNext(limit)
	if err == nil {
		next.Fingerprint, err = fingerprint(r.file, next.Offset)
	}

	// Checking afterwards also detects a truncation during the read.
	switch held, failed := r.At.holds(r.file); {
	case failed != nil:
		return nil, failed
	case !held:
		r.At, r.started, r.table = progress{}, false, nil
		r.Generation++
		return nil, nil
	case errors.Is(err, io.EOF): // shorter than at the scan
		r.info, err = r.file.Stat()
		r.started, r.table = false, nil
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%s: %w", r.name, err)
	}

	r.pending = next.Offset > r.At.Offset && next.Offset < r.info.Size()
	r.At = next
	return records, nil
}
