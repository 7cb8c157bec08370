package applog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
)

// Beginning is the cursor before all output.
const Beginning = "0"

// Tail returns the last lines, at most maxBytes of them, and the cursor after them. If the lines
// do not fit, a first line says so.
func (l *Log) Tail(lines, maxBytes int) (text []byte, cursor string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drain()

	var marker []byte
	if l.end-l.start() > int64(maxBytes) {
		marker = fmt.Appendf(nil, "[nekoq: earlier output is omitted; a response holds %d bytes from this host]\n", maxBytes)
	}
	if len(marker) >= maxBytes {
		marker = nil
	}

	from := max(l.start(), l.end-int64(maxBytes-len(marker)))
	if text, err = l.read(from, l.end); err != nil {
		return nil, "", err
	}
	cut := from > l.start() // the first line may be incomplete
	if i := bytes.IndexByte(text, '\n'); cut && i >= 0 && i+1 < len(text) {
		text, cut = text[i+1:], false
	}

	begin := len(text)
	for ; lines > 0 && begin > 0; lines-- {
		begin = bytes.LastIndexByte(text[:begin-1], '\n') + 1
	}
	text = text[begin:]
	if lines > 0 || (cut && begin == 0) {
		text = append(marker, text...)
	}
	return text, strconv.FormatInt(l.end, 10), nil
}

// After returns at most maxBytes that follow a cursor, and the next cursor. If the cursor's
// position is no longer kept, it continues with the oldest output.
func (l *Log) After(cursor string, maxBytes int) (text []byte, next string, err error) {
	from, err := strconv.ParseInt(cursor, 10, 64)
	if err != nil {
		return nil, "", fmt.Errorf("%q is not a log cursor; use that of an earlier response", cursor)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.drain()

	if from < l.start() || from > l.end {
		from = l.start()
	}
	to := min(l.end, from+int64(maxBytes))
	if text, err = l.read(from, to); err != nil {
		return nil, "", err
	}
	if i := bytes.LastIndexByte(text, '\n'); to < l.end && i >= 0 {
		text, to = text[:i+1], to-int64(len(text)-i-1) // leave a cut line to the next read
	}
	return text, strconv.FormatInt(to, 10), nil
}

// Stored signals to one receiver that there is new output.
func (l *Log) Stored() <-chan struct{} { return l.stored }

// ReadSince returns at most maxBytes from a position in the output, and where they begin: later, if
// the output at the position is no longer kept.
func (l *Log) ReadSince(position int64, maxBytes int) (text []byte, start int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if position < l.start() || position > l.end {
		position = l.start()
	}
	for ; position < l.end && len(text) == 0 && err == nil; position += int64(maxBytes) {
		to := min(l.end, position+int64(maxBytes))
		text, err = l.read(position, to)
		start = to - int64(len(text))
	}
	return text, start, err
}

func (l *Log) start() int64 {
	if len(l.segments) == 0 {
		return l.end
	}
	return l.segments[0]
}

// read returns the output between two positions, without segments that somebody deleted.
func (l *Log) read(from, to int64) ([]byte, error) {
	var text bytes.Buffer
	for _, start := range l.segments {
		if start >= to {
			break
		}
		f, err := os.Open(l.segmentPath(start))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}

		offset := max(from-start, 0)
		_, err = text.ReadFrom(io.NewSectionReader(f, offset, to-start-offset))
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}
