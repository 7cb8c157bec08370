// Package archive reads and writes backup files. A file consists of sections, and all its data is checksummed.
//
// # Layout
//
//	"NQBACKUP"
//	frames: kind (1 byte), length of the body (4 bytes), body, checksum (8 bytes)
//
// Numbers are big-endian. A checksum is the xxh3 of kind, length and body, seeded with the previous
// checksum, so missing or reordered frames are detected too. The first frame is the manifest. The last is
// a trailer, without which the file is truncated. Each section between them has a header frame, content
// frames, and an end frame with the total length.
//
// A Writer or Reader is not safe for concurrent use. services/backup and the CLI import this package.
package archive

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"

	"nekoq/services/backup/api"
	"nekoq/services/errs"
)

// magic starts every file. An incompatible format must use another value.
const magic = "NQBACKUP"

// The kinds of frames.
const (
	kindManifest   byte = 'm' // JSON of api.Manifest
	kindSection    byte = 's' // JSON of Section
	kindCompressed byte = 'z' // length of the content (4 bytes), then the zstd-compressed content
	kindPlain      byte = 'p' // content stored as is, because it is already compressed
	kindEnd        byte = 'e' // length of the section's content (8 bytes)
	kindClose      byte = 'c' // the trailer: number of sections (4 bytes)
)

const (
	blockBytes = 1 << 20 // maximum content per frame
	maxBody    = 4 << 20
	headBytes  = 1 + 4
	sumBytes   = 8
)

// The names of sections.
const (
	State   = "state"   // exactly one: the output of state.Snapshot
	Stream  = "stream"  // one per JetStream stream; the broker defines Head
	Package = "package" // one per app package; Head is an api.PackageFile
)

// Section is the header of a section.
type Section struct {
	Name string          `json:"name"`
	Head json.RawMessage `json:"head,omitempty"`
	// Packed makes the Writer compress the content.
	Packed bool `json:"packed"`
}

// Writer writes a backup file. After an error it writes no more.
type Writer struct {
	out          io.Writer
	sum          uint64
	encoder      *zstd.Encoder
	section      *Section
	block        []byte // content of the next frame
	frame        []byte
	sectionBytes uint64 // content written to the open section
	sections     uint32
	err          error
}

// NewWriter starts a file by writing the magic string and the manifest.
func NewWriter(out io.Writer, m *api.Manifest) (*Writer, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return nil, err
	}
	w := &Writer{out: out, encoder: encoder, block: make([]byte, 0, blockBytes)}
	if _, err := io.WriteString(out, magic); err != nil {
		return nil, err
	}
	return w, w.writeJSON(kindManifest, m)
}

// Begin starts a section. The previous section must have been ended.
func (w *Writer) Begin(s Section) error {
	w.section, w.sectionBytes = &s, 0
	w.sections++
	return w.writeJSON(kindSection, s)
}

// Write adds content to the open section.
func (w *Writer) Write(p []byte) (n int, err error) {
	for n < len(p) {
		size := min(len(p)-n, blockBytes-len(w.block))
		w.block = append(w.block, p[n:n+size]...)
		n += size
		if len(w.block) == blockBytes {
			if err := w.flush(); err != nil {
				return n, err
			}
		}
	}
	return n, w.err
}

// End ends the open section.
func (w *Writer) End() error {
	if err := w.flush(); err != nil {
		return err
	}
	return w.writeFrame(kindEnd, binary.BigEndian.AppendUint64(nil, w.sectionBytes))
}

// Close writes the trailer that marks the file as complete. It does not close the underlying writer.
func (w *Writer) Close() error {
	return w.writeFrame(kindClose, binary.BigEndian.AppendUint32(nil, w.sections))
}

func (w *Writer) flush() error {
	if len(w.block) == 0 {
		return w.err
	}
	w.sectionBytes += uint64(len(w.block))
	defer func() { w.block = w.block[:0] }()
	if !w.section.Packed {
		return w.writeFrame(kindPlain, w.block)
	}

	w.frame = binary.BigEndian.AppendUint32(w.frame[:0], uint32(len(w.block)))
	w.frame = w.encoder.EncodeAll(w.block, w.frame)
	return w.writeFrame(kindCompressed, w.frame)
}

func (w *Writer) writeJSON(kind byte, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return w.writeFrame(kind, body)
}

func (w *Writer) writeFrame(kind byte, body []byte) error {
	if w.err != nil {
		return w.err
	}
	if len(body) > maxBody {
		w.err = errs.New(errs.TooLarge, "a backup frame has %d bytes; the maximum is %d", len(body), maxBody)
		return w.err
	}
	var head [headBytes]byte
	head[0] = kind
	binary.BigEndian.PutUint32(head[1:], uint32(len(body)))
	w.sum = frameChecksum(w.sum, head, body)

	for _, part := range [][]byte{head[:], body, binary.BigEndian.AppendUint64(nil, w.sum)} {
		if _, w.err = w.out.Write(part); w.err != nil {
			return w.err
		}
	}
	return nil
}

func frameChecksum(prev uint64, head [headBytes]byte, body []byte) uint64 {
	return xxh3.HashSeed(body, xxh3.HashSeed(head[:], prev))
}

// Reader reads a backup file and verifies its checksums. Its errors are *errs.Error, with the code
// Corrupt for a file that is damaged, truncated or not a backup.
type Reader struct {
	in           io.Reader
	offset       int64 // position in the file
	sum          uint64
	manifest     api.Manifest
	decoder      *zstd.Decoder
	section      *Section
	body         []byte // body of the current frame
	content      []byte // unread content of the current frame
	decompressed []byte
	sectionBytes uint64 // content of the open section so far
	done         int64  // content of all sections so far, in bytes
	sections     uint32
	skipping     bool
}

// NewReader reads the manifest and returns a Reader positioned before the first section.
func NewReader(in io.Reader) (*Reader, error) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(2*blockBytes))
	if err != nil {
		return nil, err
	}
	r := &Reader{in: in, decoder: decoder}
	first := make([]byte, len(magic))
	if n, err := io.ReadFull(in, first); err != nil && !isEOF(err) {
		return nil, readError(err)
	} else if !bytes.HasPrefix([]byte(magic), first[:n]) {
		return nil, formatError(first[:n], in)
	} else if n < len(magic) {
		return nil, r.truncatedError()
	}
	r.offset = int64(len(magic))

	kind, err := r.readFrame()
	if err != nil {
		return nil, err
	}
	if kind != kindManifest || json.Unmarshal(r.body, &r.manifest) != nil {
		return nil, r.corruptError("it does not start with a manifest")
	}
	return r, nil
}

// Close releases the decompressor. It does not close the underlying reader.
func (r *Reader) Close() { r.decoder.Close() }

// Manifest returns the file's manifest.
func (r *Reader) Manifest() *api.Manifest { return &r.manifest }

// Done returns the number of content bytes read so far. Manifest.Bytes estimates the total.
func (r *Reader) Done() int64 { return r.done }

// Next advances to the next section, or returns io.EOF at the end of a complete file. Unread frames of
// the previous section are verified and skipped.
func (r *Reader) Next() (*Section, error) {
	r.skipping, r.content = true, nil
	for r.section != nil {
		if err := r.fill(); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	r.skipping = false

	kind, err := r.readFrame()
	if err != nil {
		return nil, err
	}
	switch kind {
	case kindSection:
		s := &Section{}
		if json.Unmarshal(r.body, s) != nil {
			return nil, r.corruptError("a section cannot be read")
		}
		r.section, r.sectionBytes = s, 0
		r.sections++
		return s, nil
	case kindClose:
		return nil, r.checkTrailer()
	}
	return nil, r.corruptError(fmt.Sprintf("unexpected frame of kind %q between two sections", kind))
}

// checkTrailer verifies the number of sections and that no data follows. It returns io.EOF on success.
func (r *Reader) checkTrailer() error {
	if len(r.body) != 4 || binary.BigEndian.Uint32(r.body) != r.sections {
		return r.corruptError("sections are missing")
	}
	var more [1]byte
	if n, err := io.ReadFull(r.in, more[:]); n > 0 {
		return r.corruptError("unexpected data after its end")
	} else if !isEOF(err) {
		return readError(err)
	}
	return io.EOF
}

// Read reads the content of the current section, and returns io.EOF at its end.
func (r *Reader) Read(p []byte) (int, error) {
	for len(r.content) == 0 {
		if r.section == nil {
			return 0, io.EOF
		}
		if err := r.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.content)
	r.content = r.content[n:]
	return n, nil
}

// fill loads the next frame of the open section. It returns io.EOF at the end of the section.
func (r *Reader) fill() (err error) {
	kind, err := r.readFrame()
	if err != nil {
		return err
	}
	size := len(r.body)
	switch kind {
	case kindPlain:
		r.content = r.body
	case kindCompressed:
		if len(r.body) < 4 {
			return r.corruptError("a frame is too short")
		}
		size = int(binary.BigEndian.Uint32(r.body))
		if !r.skipping { // for a skipped frame, the checksum is enough
			if r.decompressed, err = r.decoder.DecodeAll(r.body[4:], r.decompressed[:0]); err != nil || len(r.decompressed) != size {
				return r.corruptError("a frame cannot be decompressed")
			}
			r.content = r.decompressed
		}
	case kindEnd:
		r.section = nil
		if len(r.body) != 8 || binary.BigEndian.Uint64(r.body) != r.sectionBytes {
			return r.corruptError("a section does not have its declared length")
		}
		return io.EOF
	default:
		return r.corruptError(fmt.Sprintf("unexpected frame of kind %q inside a section", kind))
	}

	if r.skipping {
		r.content = nil
	}
	r.sectionBytes += uint64(size)
	r.done += int64(size)
	return nil
}

// readFrame reads a frame into r.body and verifies its checksum.
func (r *Reader) readFrame() (kind byte, err error) {
	var head [headBytes]byte
	if err := r.readFull(head[:]); err != nil {
		return 0, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxBody {
		return 0, r.corruptError(fmt.Sprintf("a frame declares an invalid size of %d bytes", size))
	}
	if cap(r.body) < int(size) {
		r.body = make([]byte, size)
	}
	r.body = r.body[:size]
	if err := r.readFull(r.body); err != nil {
		return 0, err
	}

	var sum [sumBytes]byte
	if err := r.readFull(sum[:]); err != nil {
		return 0, err
	}
	if r.sum = frameChecksum(r.sum, head, r.body); r.sum != binary.BigEndian.Uint64(sum[:]) {
		return 0, r.corruptError("checksum mismatch")
	}
	return head[0], nil
}

func (r *Reader) readFull(p []byte) error {
	n, err := io.ReadFull(r.in, p)
	r.offset += int64(n)
	switch {
	case err == nil:
		return nil
	case isEOF(err):
		return r.truncatedError()
	}
	return readError(err)
}

// CheckEnd reports a file of this size that does not end with a trailer. It reads only that, and no checksum.
func CheckEnd(file io.ReaderAt, size int64) error {
	const bodyBytes = 4
	trailer := make([]byte, headBytes+bodyBytes+sumBytes)
	if start := size - int64(len(trailer)); start >= 0 {
		if _, err := file.ReadAt(trailer, start); err != nil && !isEOF(err) {
			return readError(err)
		}
	}
	if trailer[0] != kindClose || binary.BigEndian.Uint32(trailer[1:]) != bodyBytes {
		return errs.New(errs.Corrupt, "the backup is truncated: it ends after %d bytes, without its trailer; take a new backup", size)
	}
	return nil
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func (r *Reader) truncatedError() error {
	where := "in the header"
	if r.section != nil {
		where = "in section " + r.section.Name
	} else if r.sections > 0 {
		where = "between two sections"
	}
	return errs.New(errs.Corrupt, "the backup is truncated: it ends after %d bytes, %s, because writing was interrupted; take a new backup",
		r.offset, where)
}

func (r *Reader) corruptError(reason string) error {
	return errs.New(errs.Corrupt, "the backup is damaged near byte %d: %s; take a new backup", r.offset, reason)
}

func readError(err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	return errs.New(errs.Unavailable, "the backup cannot be read: %v", err).Wrap(err)
}
