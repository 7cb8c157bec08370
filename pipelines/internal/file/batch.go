package file

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/zeebo/xxh3"

	mqapi "nekoq/mq/api"
	"nekoq/pipelines/connector"
)

const (
	eventType = "file.record"
	textType  = "text/plain; charset=utf-8"

	// excerptBytes of a record that is too long become the data of the bad record.
	excerptBytes = 64 << 10
)

// batch builds the records of one file with few allocations.
type batch struct {
	name     string
	seed     uint64
	template connector.Record
	idIndex  int // of the id among the headers

	headers mqapi.Headers
	records []connector.Record
	bytes   int
}

func (r *reader) newBatch(expected int) *batch {
	contentType := connector.JSONType
	if r.Format == formatLines {
		contentType = textType
	}
	template := connector.NewKind("/pipelines/"+r.task.Pipeline, eventType, contentType).Record("", r.subject, nil)

	return &batch{
		name: r.name, seed: r.Origin + uint64(r.Generation), template: template,
		idIndex: slices.IndexFunc(template.Headers, func(h mqapi.Header) bool { return h.Name == "ce-id" }),
		headers: make(mqapi.Headers, 0, expected*len(template.Headers)),
		records: make([]connector.Record, 0, expected),
	}
}

// add appends a record. Its id is a hash of its file's origin and its text, and its line number.
func (b *batch) add(e *entry, line int64) {
	var sum [8]byte
	binary.BigEndian.PutUint64(sum[:], xxh3.HashSeed(e.text, b.seed))
	id := strconv.AppendInt(append(hex.AppendEncode(make([]byte, 0, 40), sum[:]), '-'), line, 10)

	from := len(b.headers)
	b.headers = append(b.headers, b.template.Headers...)
	record := connector.Record{Key: b.template.Key, Headers: slices.Clip(b.headers[from:]), Data: e.data}
	record.Headers[b.idIndex].Value = string(id)

	if e.err != nil {
		record.Data, record.Err = e.text, fmt.Errorf("%s, line %d: %w", b.name, line, e.err)
		if errors.Is(e.err, errTooLong) {
			record.Data = bytes.Clone(e.text[:min(len(e.text), excerptBytes)])
		}
	}
	b.records = append(b.records, record)
	b.bytes += record.Size()
}
