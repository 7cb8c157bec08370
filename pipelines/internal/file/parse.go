package file

import (
	"bytes"
	"fmt"

	"nekoq/internal/textfile"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// typicalRecordBytes decides how much is read for a batch. A longer record makes the reader read more.
const typicalRecordBytes = 256

// ending says what may follow a text.
type ending uint8

const (
	growing ending = iota
	idle           // the timeout of a multi-line record has passed
	closed         // nothing follows, so a last line needs no line end
)

// cursor is the state of the parser between two records.
type cursor struct {
	progress
	checksum    uint32
	overflowing bool // the next lines may belong to a multi-line record that has exceeded a limit
}

// chunk reads up to size bytes. It reports whether they reach the end of the file.
func (r *reader) chunk(offset, size int64) (text []byte, atEnd bool, err error) {
	left := max(r.length-offset, 0)
	text = make([]byte, min(size, left))
	_, err = r.content().ReadAt(text, offset)
	return text, left <= size, err
}

// start checks the encoding and reads the header. It returns the place of the first record, and
// leaves started unset if more must be written first.
func (r *reader) start() (first cursor, err error) {
	size := int64(windowBytes)
	if r.Format == formatCSV {
		size = maxHeaderBytes
	}
	head, atEnd, err := r.chunk(0, size)
	if err != nil {
		return first, err
	}
	if err := checkEncoding(head); err != nil {
		return first, err
	}
	r.spansLines = hasLineEnd(bytes.TrimSpace(head))
	if !hasLineEnd(head) && atEnd && r.end != closed {
		return first, nil
	}

	end := len(head) - len(textfile.TrimMark(head))
	if r.Format == formatCSV {
		switch r.table, err = parseHeader(head, r.task.Spec.Source.File.Delimiter, atEnd && r.end == closed); {
		case err != nil:
			return first, fmt.Errorf("in the header: %w", err)
		case r.table == nil && !atEnd:
			return first, fmt.Errorf("the header does not end within %d KiB; check its quotes", maxHeaderBytes>>10)
		case r.table == nil:
			return first, nil
		}
		end = r.table.end
	}

	r.started = true
	first.checksum = extendChecksum(0, 0, head[:end])
	first.advance(head[:end], countLineEnds(head[:end]))
	return first, nil
}

func (p *progress) advance(text []byte, lines int64) {
	p.Offset += int64(len(text))
	p.Lines += lines
	p.AfterCR = len(text) > 0 && text[len(text)-1] == '\r'
}

// parseNext returns the records of the next chunk and the place after them.
func (r *reader) parseNext(limit int) ([]connector.Record, cursor, error) {
	at := cursor{r.At, r.Checksum, r.is(overflowing)}
	if !r.started {
		first, err := r.start()
		if err != nil || !r.started {
			return nil, at, err
		}
		if at.Offset == 0 {
			at = first
		}
	}

	for size := int64(limit * typicalRecordBytes); ; size = min(4*size, api.MaxRecordBytes+1) {
		text, atEnd, err := r.chunk(at.Offset, size)
		if err != nil {
			return nil, at, err
		}
		end := growing
		if atEnd {
			end = r.end
		}

		records, next := r.parse(text, at, limit, end)
		if next.Offset > at.Offset || (atEnd && len(text) <= api.MaxRecordBytes) {
			next.checksum = extendChecksum(at.checksum, at.Offset, text[:next.Offset-at.Offset])
			r.spansLines = next.Offset == at.Offset && hasLineEnd(text)
			return records, next, nil
		}
	}
}

// parse returns the complete records at the start of text, up to the limits of a batch.
func (r *reader) parse(text []byte, at cursor, limit int, end ending) ([]connector.Record, cursor) {
	b := r.newBatch(min(len(text)/64+1, limit))
	for len(text) > 0 && len(b.records) < limit && b.bytes < api.MaxBatchBytes {
		if at.AfterCR && text[0] == '\n' {
			at.advance(text[:1], 0)
			text = text[1:]
			continue
		}

		e := r.parseEntry(text, end, &at)
		if e.n == 0 {
			break
		}
		if !e.blank {
			b.add(&e, at.Lines+1)
		}

		lines := int64(min(e.n-len(e.text), 1))
		if r.Format == formatCSV || r.joiner != nil {
			lines += countLineEnds(e.text)
		}
		at.advance(text[:e.n], lines)
		text = text[e.n:]
	}

	if r.table != nil {
		r.table.fields = nil // they would keep the chunk in memory
	}
	return b.records, at
}

// parseEntry reads the first entry of text, and updates the flags of the cursor.
func (r *reader) parseEntry(text []byte, end ending, at *cursor) (e entry) {
	switch {
	case at.Skipping:
		e.blank = true
	case at.Lines == 0 && text[0] == 0: // the hole that a writer without O_APPEND leaves after a truncation
		hole := text[:len(text)-len(bytes.TrimLeft(text, "\x00"))]
		return entry{text: hole, n: len(hole), blank: true}
	case r.Format == formatCSV:
		e = r.table.parseRow(text, end == closed)
	case r.joiner != nil:
		e = r.joiner.parse(r.Format, text, end, at)
	default:
		e = parseLine(r.Format, text, end == closed)
	}

	if at.Skipping || (e.n == 0 && len(text) > api.MaxRecordBytes) {
		e.text, e.n = cutLine(text)
		e.err, at.overflowing = errTooLong, r.joiner != nil
		if e.n > 0 && r.Format == formatCSV {
			e.err = fmt.Errorf("within the limit of %d MiB, %w", api.MaxRecordBytes>>20, errOpenQuote)
		}
		if at.Skipping = e.n == 0; at.Skipping {
			e.n = len(text)
		}
	} else if len(e.data) > api.MaxRecordBytes {
		e.err = errTooLong
	}
	return e
}
