package file

import (
	"bytes"
	"fmt"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// typicalRecordBytes decides how much is read for a batch. A longer record makes the reader read more.
const typicalRecordBytes = 256

// chunk reads up to size bytes. It reports whether they reach the end of the file.
func (r *reader) chunk(offset, size int64) (text []byte, atEnd bool, err error) {
	left := max(r.info.Size()-offset, 0)
	text = make([]byte, min(size, left))
	_, err = r.file.ReadAt(text, offset)
	return text, left <= size, err
}

// start checks the encoding and reads the header. It returns the place of the first record, and
// leaves started unset if more must be written first.
func (r *reader) start() (first progress, err error) {
	head, atEnd, err := r.chunk(0, maxHeaderBytes)
	if err != nil {
		return first, err
	}
	if err := checkEncoding(head); err != nil {
		return first, err
	}
	if _, n := cutLine(head); n == 0 && atEnd && !r.final {
		return first, nil
	}

	end := len(head) - len(bytes.TrimPrefix(head, []byte(byteOrderMark)))
	if r.Format == formatCSV {
		switch r.table, err = parseHeader(head, r.task.Spec.Source.File.Delimiter, atEnd && r.final); {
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
	first.advance(head[:end], countLineEnds(head[:end]))
	return first, nil
}

func (p *progress) advance(text []byte, lines int64) {
	p.Offset += int64(len(text))
	p.Lines += lines
	p.AfterCR = len(text) > 0 && text[len(text)-1] == '\r'
}

// parseNext returns the records of the next chunk and the place after them.
func (r *reader) parseNext(limit int) ([]connector.Record, progress, error) {
	at := r.At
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
		records, next := r.parse(text, at, limit, atEnd && r.final)
		if next.Offset > at.Offset || atEnd && len(text) <= api.MaxRecordBytes {
			return records, next, nil
		}
	}
}

// parse returns the complete records at the start of text, up to the limits of a batch.
func (r *reader) parse(text []byte, at progress, limit int, final bool) ([]connector.Record, progress) {
	b := r.newBatch(min(len(text)/64+1, limit))
	for len(text) > 0 && len(b.records) < limit && b.bytes < api.MaxBatchBytes {
		if at.AfterCR && text[0] == '\n' {
			at.advance(text[:1], 0)
			text = text[1:]
			continue
		}

		e := r.parseEntry(text, final, &at)
		if e.n == 0 {
			break
		}
		if !e.blank {
			b.add(&e, at.Lines+1)
		}

		lines := int64(min(e.n-len(e.text), 1))
		if r.Format == formatCSV {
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

// parseEntry reads the first entry of text, and updates at.Skipping.
func (r *reader) parseEntry(text []byte, final bool, at *progress) (e entry) {
	switch {
	case at.Skipping:
		e.blank = true
	case r.Format == formatCSV:
		e = r.table.parseRow(text, final)
	default:
		e = parseLine(r.Format, text, final)
	}

	if at.Skipping || e.n == 0 && len(text) > api.MaxRecordBytes {
		e.text, e.n = cutLine(text)
		e.err = errTooLong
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
