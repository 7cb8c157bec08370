package file

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"nekoq/mq/cloudevents"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/rawjson"
	"nekoq/services/disk"
)

// Sink appends records to a JSON Lines file.
var Sink = connector.SinkDriver{Open: openSink, Check: checkSink, Inspect: inspect}

const (
	sinkField = "sink.file.path"

	// maxLineBytes allows for a record whose bytes all need an escape.
	maxLineBytes = 8 * api.MaxRecordBytes
	lockTimeout  = 30 * time.Second
	lockInterval = 5 * time.Millisecond
)

// sink opens its file for each batch, so the file may be rotated or removed at any time.
type sink struct {
	dir      *os.Root
	disk     *disk.Account
	name     string
	dataOnly bool
	buf      []byte
}

func newSink(env connector.Env) (*sink, error) {
	spec := env.Task.Spec.Sink.File
	return &sink{
		dir:      env.Dir,
		disk:     env.Disk,
		name:     path.Clean(spec.Path),
		dataOnly: spec.Content == api.ContentData,
	}, checkPath(env.Dir, sinkField, spec.Path)
}

func openSink(ctx context.Context, env connector.Env) (connector.Sink, error) {
	s, err := newSink(env)
	if err == nil {
		err = s.append(ctx, nil)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (s *sink) Write(ctx context.Context, b connector.Batch) (int, error) {
	if len(b.Records) == 0 {
		return 0, nil
	}

	var rejected connector.Rejected
	s.buf = s.buf[:0]
	for i := range b.Records {
		if line, err := s.line(&b.Records[i]); err != nil {
			rejected = append(rejected, connector.Rejection{Index: i, Err: err})
		} else {
			s.buf = append(append(s.buf, line...), '\n')
		}
	}
	if rejected != nil {
		return 0, rejected
	}

	if err := s.append(ctx, s.buf); err != nil {
		return 0, err
	}
	return len(b.Records), nil
}

// line returns a record as JSON without line breaks.
func (s *sink) line(r *connector.Record) (line []byte, err error) {
	if !s.dataOnly {
		line = r.JSON()
	} else if line, err = dataAsJSON(r); err != nil {
		return nil, err
	}
	if _, n := cutLine(line); n == 0 {
		return line, nil
	}

	var compact bytes.Buffer
	err = json.Compact(&compact, line)
	return compact.Bytes(), err
}

// dataAsJSON returns JSON data as it is, and other text as a string.
func dataAsJSON(r *connector.Record) ([]byte, error) {
	kind := cloudevents.MediaType(r.Attribute("datacontenttype"))
	declared := strings.HasSuffix(kind, "/json") || strings.HasSuffix(kind, "+json")

	switch {
	case !utf8.Valid(r.Data):
		return nil, errors.New("the data is not UTF-8 text; use content: event, which writes it in base64")
	case (declared || kind == "") && len(r.Data) == 0:
		return []byte("null"), nil
	case (declared || kind == "") && isJSON(r.Data):
		return r.Data, nil
	case declared:
		return nil, fmt.Errorf("the data is not JSON, although its content type is %s; use content: event, which writes it in base64", kind)
	}
	return rawjson.AppendString(nil, r.Data), nil
}

// append adds whole lines durably. A lock keeps other runtimes from writing or repairing meanwhile.
func (s *sink) append(ctx context.Context, lines []byte) error {
	f, err := s.create()
	if err != nil {
		return err
	}
	defer f.Close() // also unlocks

	if err := lock(ctx, f); err != nil {
		return fmt.Errorf("locking %s: %w", s.name, err)
	}
	if err := repair(f); err != nil {
		return fmt.Errorf("repairing the last line of %s: %w", s.name, err)
	}
	if _, err := s.disk.Writer("file sinks", disk.Durable, f).Write(lines); err != nil {
		return err
	}
	return f.Sync()
}

// create opens the file. If it is new, it makes its name durable too.
func (s *sink) create() (*os.File, error) {
	const flag = os.O_RDWR | os.O_APPEND
	f, _, err := openRegular(s.dir, s.name, flag)
	if !isAbsent(err) {
		return f, err
	}

	if err := s.dir.MkdirAll(path.Dir(resolveParent(s.dir, s.name)), 0o750); err != nil {
		return nil, withAccessAdvice(s.dir, s.name, err)
	}
	if f, _, err = openRegular(s.dir, s.name, flag|os.O_CREATE); err != nil {
		return nil, err
	}
	for name := s.name; name != "."; name = path.Dir(name) {
		if err := syncDir(s.dir, path.Dir(name)); err != nil {
			f.Close()
			return nil, err
		}
	}
	return f, nil
}

// lock polls, because a blocking flock cannot be cancelled.
func lock(ctx context.Context, f *os.File) error {
	ctx, cancel := context.WithTimeoutCause(ctx, lockTimeout, fmt.Errorf("another process has held the lock for %v", lockTimeout))
	defer cancel()

	for ctx.Err() == nil {
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
			return err
		}
		time.Sleep(lockInterval)
	}
	return context.Cause(ctx)
}

// repair makes a file end with a line end. It removes a line that a failed write has cut short,
// whose record will be written again, and keeps any other text.
func repair(f *os.File) error {
	tail, offset, err := readTail(f)
	if err != nil || len(tail) == 0 {
		return err
	}

	// A crash can leave zeros, and a number may lack digits.
	text := bytes.TrimRight(tail, "\x00")
	err = json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage))
	if len(text) < len(tail) || errors.Is(err, io.ErrUnexpectedEOF) || (json.Valid(text) && strings.IndexByte("-0123456789", text[0]) >= 0) {
		return f.Truncate(offset)
	}
	_, err = f.WriteString("\n")
	return err
}

// readTail returns what follows the last line end, and its offset.
func readTail(f *os.File) (tail []byte, offset int64, err error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, 0, err
	}

	for n := int64(1); n <= maxLineBytes; n *= 4 {
		tail = make([]byte, min(n, size))
		if _, err := f.ReadAt(tail, size-int64(len(tail))); err != nil {
			return nil, 0, err
		}
		if i := bytes.LastIndexByte(tail, '\n'); i >= 0 || n >= size {
			tail = tail[i+1:]
			return tail, size - int64(len(tail)), nil
		}
	}
	return nil, 0, fmt.Errorf("it is longer than %d MiB; use a JSON Lines file or a new one", maxLineBytes>>20)
}

func (*sink) Close() error { return nil }

func checkSink(_ context.Context, env connector.Env) []api.Problem {
	s, err := newSink(env)
	if err == nil {
		err = s.checkWritable()
	}
	if err != nil {
		return []api.Problem{{Field: sinkField, Message: err.Error()}}
	}
	return nil
}

// checkWritable checks the file, or else its directory.
func (s *sink) checkWritable() error {
	f, _, err := openRegular(s.dir, s.name, os.O_RDWR)
	if err == nil {
		return f.Close()
	}
	if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return checkWritableDir(s.dir, path.Dir(s.name))
}
