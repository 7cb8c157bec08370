package natsserver

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"regexp"
	"strings"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"
	"github.com/nats-io/nats-server/v2/server/avl"

	"nekoq/services/errs"
)

// A snapshot is a compressed archive. Its entries are the stream's state, each consumer, each message, and
// an empty one at the end.
const (
	stateEntry     = "state.json"
	consumerPrefix = "consumers/"

	maxEntryBytes = 64 << 20 // the largest max_payload of nats-server
)

// Entry is a message in a snapshot.
type Entry struct {
	Subject      string
	Sequence     uint64
	Time         int64
	Header, Data []byte
}

// HasCurrentFormat reports whether a snapshot comes from nats-server 2.15 or later.
func HasCurrentFormat(content io.Reader) bool {
	magic := make([]byte, len(archive.MagicBytes))
	_, err := io.ReadFull(s2.NewReader(content), magic)
	return err == nil && string(magic) == archive.MagicBytes
}

// PeekFormat is HasCurrentFormat, and returns a reader of the whole snapshot.
func PeekFormat(content io.Reader) (whole io.Reader, isCurrent bool) {
	var head bytes.Buffer
	isCurrent = HasCurrentFormat(io.TeeReader(content, &head))
	return io.MultiReader(&head, content), isCurrent
}

// SnapshotReader reads a snapshot in the current format.
type SnapshotReader struct {
	State     server.StreamState
	Consumers map[string]*server.ConsumerState

	stream      string
	archive     *archive.Reader
	keepOrigins bool // see withoutOriginIdentity
}

// ReadSnapshot reads the snapshot of a stream up to its first message.
func ReadSnapshot(stream string, content io.Reader, maxConsumers int) (*SnapshotReader, error) {
	r := &SnapshotReader{stream: stream, archive: archive.NewReader(s2.NewReader(content)), Consumers: map[string]*server.ConsumerState{}}
	if _, err := r.decode(&r.State); err != nil {
		return nil, err
	}
	if r.State.Consumers > maxConsumers {
		return nil, r.damaged(fmt.Errorf("it has %d consumers, and the limit is %d", r.State.Consumers, maxConsumers))
	}

	for range r.State.Consumers {
		var consumer server.SnapshotConsumerState
		name, err := r.decode(&consumer)
		if err != nil {
			return nil, err
		}
		r.Consumers[strings.TrimPrefix(name, consumerPrefix)] = consumer.ConsumerState
	}
	return r, nil
}

// readVerbatim reads the state of a snapshot. Its consumers and messages follow as entries, unchanged.
func readVerbatim(stream string, content io.Reader) (*SnapshotReader, error) {
	r := &SnapshotReader{stream: stream, archive: archive.NewReader(s2.NewReader(content)), keepOrigins: true}
	_, err := r.decode(&r.State)
	return r, err
}

// EachMessage visits the remaining messages.
func (r *SnapshotReader) EachMessage(visit func(*Entry) error) error {
	for {
		msg, err := r.Next()
		if msg == nil {
			return err
		}
		if err := visit(msg); err != nil {
			return err
		}
	}
}

func (r *SnapshotReader) decode(v any) (name string, err error) {
	e, err := r.Next()
	if err != nil {
		return "", err
	}
	if e == nil || e.Sequence != 0 || json.Unmarshal(e.Data, v) != nil {
		return "", r.damaged(errors.New("a state is missing"))
	}
	return e.Subject, nil
}

// Next returns the next entry, or nil for the last.
func (r *SnapshotReader) Next() (*Entry, error) {
	h, err := r.archive.Next()
	switch {
	case err != nil:
		return nil, r.damaged(err)
	case *h == archive.Header{}:
		return nil, nil
	case min(h.HeaderSize, h.PayloadSize) < 0 || h.PayloadSize > maxEntryBytes-h.HeaderSize:
		return nil, r.damaged(fmt.Errorf("an entry exceeds %d bytes", maxEntryBytes))
	}

	content := make([]byte, h.HeaderSize+h.PayloadSize)
	if _, err := io.ReadFull(r.archive, content); err != nil {
		return nil, r.damaged(err)
	}
	header := content[:h.HeaderSize]
	if !r.keepOrigins {
		header = withoutOriginIdentity(header)
	}
	return &Entry{h.Name, h.Sequence, h.Timestamp, header, content[h.HeaderSize:]}, nil
}

func (r *SnapshotReader) damaged(err error) error {
	return errs.New(errs.Unavailable, "the snapshot of stream %q is incomplete or damaged: %v", r.stream, err)
}

// originIdentity matches the optional sixth field of the header that says where a sourced message came from.
var originIdentity = regexp.MustCompile(`(\r\nNats-Stream-Source:(?: [^ \r]+){5}) [^\r]*`)

// withoutOriginIdentity removes the hash of the origin's creation time from a header. A restored origin has a
// new one, so the stream would take it for another and read all of it again.
func withoutOriginIdentity(header []byte) []byte {
	return originIdentity.ReplaceAll(header, []byte("$1"))
}

// ForOneReplica rewrites a snapshot for a restore with one replica. Consumers that ask for more, which would
// fail the restore, follow the stream's count instead. positions is nil for a stream without sources, and
// covers the whole snapshot once that is read.
func ForOneReplica(stream string, positions *Positions, content io.Reader) io.ReadCloser {
	content, isCurrent := PeekFormat(content)
	if !isCurrent {
		return io.NopCloser(content)
	}

	r := &SnapshotReader{stream: stream, archive: archive.NewReader(s2.NewReader(content)), keepOrigins: positions == nil}
	return rewrite(content, func(w *SnapshotWriter) error {
		return r.EachMessage(func(e *Entry) error {
			positions.advance(e)
			var c server.SnapshotConsumerState
			name, isConsumer := strings.CutPrefix(e.Subject, consumerPrefix)
			if e.Sequence > 0 || !isConsumer || json.Unmarshal(e.Data, &c) != nil || c.ConsumerConfig == nil || c.Replicas <= 1 {
				return w.Write(e)
			}
			c.Replicas = 0
			return w.WriteConsumer(name, c)
		})
	})
}

// rewrite returns the snapshot that fill makes from content. fill runs while the result is read.
func rewrite(content io.Reader, fill func(*SnapshotWriter) error) io.ReadCloser {
	out, pipe := io.Pipe()
	go func() {
		w := NewSnapshotWriter(pipe)
		err := fill(w)
		if err == nil {
			_, err = io.Copy(io.Discard, content) // the caller's reader may verify its end
		}
		if err == nil {
			err = w.Close()
		}
		pipe.CloseWithError(err)
	}()
	return out
}

// ReadSequences reads a snapshot to its end. It returns the stream's state at the start of the snapshot, and
// the sequences of its messages. The server silently omits those that are damaged, or are removed meanwhile.
func ReadSequences(stream string, content io.Reader) (state server.StreamState, sequences avl.SequenceSet, err error) {
	r, err := ReadSnapshot(stream, content, math.MaxInt)
	if err != nil {
		return state, sequences, err
	}
	r.keepOrigins = true
	err = r.EachMessage(func(e *Entry) error {
		sequences.Insert(e.Sequence)
		return nil
	})
	return r.State, sequences, err
}

// AddConsumers copies a snapshot that has no consumers, and adds those of infos, which must be older.
// As in the server's own snapshots, a consumer with pending messages returns to its ack floor.
func AddConsumers(dst io.Writer, stream string, content io.Reader, infos []*server.ConsumerInfo) error {
	r, err := ReadSnapshot(stream, content, 0)
	if err != nil {
		return err
	}
	w := NewSnapshotWriter(dst)
	r.State.Consumers = len(infos)
	r.keepOrigins = true
	if err := w.WriteState(r.State); err != nil {
		return err
	}

	for _, c := range infos {
		floor := server.SequencePair{Consumer: c.AckFloor.Consumer, Stream: c.AckFloor.Stream}
		state := &server.ConsumerState{Delivered: floor, AckFloor: floor}
		if c.NumAckPending == 0 {
			state.Delivered = server.SequencePair{Consumer: c.Delivered.Consumer, Stream: c.Delivered.Stream}
		}
		c.Config.Name = c.Name
		if err := w.WriteConsumer(c.Name, server.SnapshotConsumerState{ConsumerConfig: c.Config, ConsumerState: state}); err != nil {
			return err
		}
	}

	if err := r.EachMessage(w.Write); err != nil {
		return err
	}
	return w.Close()
}

// SnapshotWriter writes a snapshot: the state, as many consumers as that counts, and then the messages.
type SnapshotWriter struct {
	compressor *s2.Writer
	archive    *archive.Writer
}

// NewSnapshotWriter returns a writer that must be closed.
func NewSnapshotWriter(w io.Writer) *SnapshotWriter {
	compressor := s2.NewWriter(w, s2.WriterConcurrency(1))
	return &SnapshotWriter{compressor, archive.NewWriter(compressor)}
}

// WriteState writes the state of the stream.
func (w *SnapshotWriter) WriteState(state server.StreamState) error {
	return w.encode(stateEntry, state)
}

// WriteConsumer writes the configuration and state of a consumer.
func (w *SnapshotWriter) WriteConsumer(name string, consumer server.SnapshotConsumerState) error {
	return w.encode(consumerPrefix+name, consumer)
}

func (w *SnapshotWriter) encode(name string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return w.Write(&Entry{Subject: name, Data: data})
}

// Write writes a message.
func (w *SnapshotWriter) Write(e *Entry) error {
	err := w.archive.WriteHeader(&archive.Header{
		Name: e.Subject, Sequence: e.Sequence, Timestamp: e.Time, HeaderSize: int64(len(e.Header)), PayloadSize: int64(len(e.Data)),
	})
	for _, part := range [][]byte{e.Header, e.Data} {
		if err == nil && len(part) > 0 {
			_, err = w.archive.Write(part)
		}
	}
	return err
}

// Flush ends a chunk.
func (w *SnapshotWriter) Flush() error { return w.compressor.Flush() }

// Close ends the snapshot.
func (w *SnapshotWriter) Close() error {
	if err := w.Write(&Entry{}); err != nil {
		return err
	}
	return w.compressor.Close()
}

// WriteTar writes the files of a stream as a snapshot in the format before 2.15, which the server still
// restores. It omits directories, which nats-server rejects.
func WriteTar(w io.Writer, files fs.FS) error {
	compressor := s2.NewWriter(w, s2.WriterConcurrency(1))
	out := tar.NewWriter(compressor)

	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(files, name) // a block has a few megabytes
		if err == nil {
			err = out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data))})
		}
		if err == nil {
			_, err = out.Write(data)
		}
		return err
	})
	if err != nil {
		return err
	}

	if err := out.Close(); err != nil {
		return err
	}
	return compressor.Close()
}

// splitBytes is the uncompressed size of a restore's chunks. The server syncs each message, and abandons
// a restore if one chunk takes 5 s. A chunk of the snapshot itself can hold many thousands of messages.
const splitBytes = 8 << 10

// SplitSnapshot compresses a snapshot again in small chunks, and ends with an empty one.
func SplitSnapshot(content io.Reader, writeChunk func([]byte) error) error {
	var chunk bytes.Buffer
	r := s2.NewReader(content)
	w := s2.NewWriter(&chunk, s2.WriterConcurrency(1))
	for plain := make([]byte, splitBytes); ; chunk.Reset() {
		n, err := r.Read(plain)
		if err == io.EOF {
			return writeChunk(nil)
		}
		if err != nil {
			return err
		}

		if _, err := w.Write(plain[:n]); err != nil {
			return err
		}
		if err := w.Flush(); err != nil {
			return err
		}
		if err := writeChunk(chunk.Bytes()); err != nil {
			return err
		}
	}
}
