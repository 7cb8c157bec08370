package natsserver

import (
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/datafile"
)

// A gap is a range of sequences that a stream has skipped. It costs nothing if it lies between two files, or
// before the first message. The server needs time and memory for each sequence of a gap:
//
//   - inside one file,
//   - after a message in memory storage, which a mirror copies from its origin,
//   - to list the deleted sequences, as STREAM.INFO does with deleted_details.

// maxGapInFile is the largest gap that the server itself puts inside a file.
const maxGapInFile = 64 << 10

// SkipInSnapshot rewrites a snapshot in the current format, so that the restored stream continues after the
// sequence that newLast returns for its state. That must not be below the state's last sequence.
func SkipInSnapshot(stream string, content io.Reader, newLast func(*server.StreamState) uint64) (io.ReadCloser, error) {
	r, err := readVerbatim(stream, content)
	if err != nil {
		return nil, err
	}

	state := r.State
	if last := newLast(&state); last > state.LastSeq {
		state.FirstSeq = max(state.FirstSeq, 1) // zero is only for a stream that was never used
		state.LastSeq = last
	}
	return rewrite(content, func(w *SnapshotWriter) error {
		if err := w.WriteState(state); err != nil {
			return err
		}
		return r.EachMessage(w.Write)
	}), nil
}

// addEnd adds a file that uses up the sequences up to last, as the server does when it skips many.
func (r *repair) addEnd(last uint64, now time.Time) error {
	var number uint64
	if len(r.paths) > 0 {
		number = numberOf(r.paths[len(r.paths)-1])
	}
	path := filepath.Join(r.dir, "msgs", fmt.Sprintf("%d.blk", number+1))
	return datafile.Replace(path, erasedRecord(r.hashOf(path), last, now.UnixNano()))
}
