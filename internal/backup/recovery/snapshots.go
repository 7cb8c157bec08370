package recovery

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"nekoq/internal/backup/logtail"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// Snapshot describes a stream as one full backup has it.
type Snapshot struct {
	api.Stream
	Base  string    `json:"base"`  // the name of the full backup
	Taken time.Time `json:"taken"` // its time

	// Partial says that the backup lacks some of the stream's messages or consumers.
	Partial       bool            `json:"partial,omitempty"`
	FirstSequence uint64          `json:"first_sequence"`
	LastSequence  uint64          `json:"last_sequence"`
	NumDeleted    uint64          `json:"num_deleted,omitempty"`
	Mirror        bool            `json:"mirror,omitempty"`
	Sources       []string        `json:"sources,omitempty"` // or the origin of a mirror
	EventLog      *logtail.Origin `json:"event_log,omitempty"`
}

// newSnapshot describes a stream by the head of its section.
func newSnapshot(base string, stream api.Stream, head []byte) (Snapshot, error) {
	var header struct {
		Config struct {
			Mirror  *struct{ Name string }
			Sources []struct{ Name string }
		}
		State struct {
			FirstSequence uint64 `json:"first_seq"`
			LastSequence  uint64 `json:"last_seq"`
			NumDeleted    uint64 `json:"num_deleted"`
		}
		EventLog *logtail.Origin `json:"event_log"`
	}
	if err := json.Unmarshal(head, &header); err != nil {
		return Snapshot{}, errs.New(errs.Corrupt, "the description of stream %s cannot be read: %v", stream.Name, err)
	}

	s := Snapshot{Stream: stream, Base: base, LastSequence: header.State.LastSequence, Mirror: header.Config.Mirror != nil}
	s.FirstSequence = header.State.FirstSequence
	s.NumDeleted = header.State.NumDeleted
	s.EventLog = header.EventLog
	if s.Mirror {
		s.Sources = []string{header.Config.Mirror.Name}
	}
	for _, source := range header.Config.Sources {
		s.Sources = append(s.Sources, source.Name)
	}
	return s, nil
}

// snapshotDir is a directory with a file for each Snapshot. Such a file is a backup file that has only the
// section of its stream, so damage shows.
type snapshotDir string

// path hashes the name of the stream, which may be too long for a file, or differ from another only in case.
func (d snapshotDir) path(s Snapshot) string {
	return filepath.Join(string(d), fmt.Sprintf("%x", sha256.Sum256([]byte(s.Base+"/"+s.Name))))
}

// save stores a stream of a full backup. The file is durable when it returns.
func (d snapshotDir) save(base string, stream api.Stream, head []byte, content io.Reader) (Snapshot, error) {
	s, err := newSnapshot(base, stream, head)
	if err != nil {
		return s, err
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return s, dirError(string(d), err)
	}

	err = datafile.ReplaceFunc(d.path(s), func(out *os.File) error {
		file, err := archive.NewWriter(out, &api.Manifest{Streams: []api.Stream{stream}})
		if err != nil {
			return err
		}
		if err := file.Begin(archive.Section{Name: archive.Stream, Head: head}); err != nil {
			return err
		}
		if _, err := io.Copy(file, content); err != nil {
			return err
		}
		if err := file.End(); err != nil {
			return err
		}
		return file.Close()
	})
	return s, dirError(string(d), err)
}

// read passes the head and the content of a snapshot to use.
func (d snapshotDir) read(s Snapshot, use func(head []byte, content io.Reader) error) error {
	in, err := os.Open(d.path(s))
	if os.IsNotExist(err) {
		return errs.New(errs.NotFound, "the file %s is missing", d.path(s))
	} else if err != nil {
		return dirError(string(d), err)
	}
	defer func() { _ = in.Close() }()

	file, err := archive.NewReader(in)
	if err != nil {
		return err
	}
	defer file.Close()
	section, err := file.Next()
	if err != nil {
		return err
	}
	return use(section.Head, file)
}

// check reads a whole snapshot, which proves that it is intact.
func (d snapshotDir) check(s Snapshot) error {
	return d.read(s, func(_ []byte, content io.Reader) error {
		_, err := io.Copy(io.Discard, content)
		return err
	})
}

// streamRestore says which streams to restore, and what has become of the state.
type streamRestore struct {
	from      snapshotDir
	snapshots []Snapshot // in the order of the backup, on which mirrors and sources depend
	dataDir   string     // it has no streams yet

	eventLogs *eventLogSet // may be nil
	lossless  bool         // the original was handed over, and wrote nothing after the snapshots
	warnings  *[]string    // gets one for each stream that may issue sequences again
	// consume removes each file after its use. It is for work that starts from the store again after an interruption.
	consume bool
	// onFailure returns nil to go on without a stream that cannot be restored. It may be nil.
	onFailure func(Snapshot, error) error
}

// restoreStreams is the last step of the streams in every restore from a URL, promotion and drill. The replayer's
// machine has the restored state, before MakeNew. It returns the streams that it has restored.
func (r *replayer) restoreStreams(ctx context.Context, job streamRestore) ([]api.Stream, error) {
	folder := lazyFolder{open: r.OpenStreams, dir: job.dataDir, lossless: job.lossless, warnings: job.warnings}
	defer folder.close()

	restored := []api.Stream{}
	for _, s := range job.eventLogs.streamsToRestore(job.snapshots) {
		stream, err := job.eventLogs.restore(ctx, &folder, job.from, s)
		if err != nil && job.onFailure != nil && ctx.Err() == nil {
			if err := job.onFailure(s, err); err != nil {
				return nil, err
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		restored = append(restored, stream)

		if job.consume {
			_ = os.Remove(job.from.path(s)) // or else it goes with its directory
		}
	}
	return restored, nil
}
