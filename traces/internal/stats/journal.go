package stats

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"

	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/record"
)

const (
	journalSuffix = ".journal"

	// maxJournalBytes is the size of the journal at which Add flushes.
	maxJournalBytes = 1 << 20
)

// journal is the write-ahead log of the spans between two flushes. Its file has a frame for each batch:
//
//	payload = (minute:uvarint service:bytes operation:bytes role:byte summary:bytes)...
//
// A flush appends to several files, and then deletes the journal. Each append begins with the journal's
// marker, so that recovery can undo an interrupted flush before it repeats it.
type journal struct {
	id   string
	size int64
}

func newJournal() journal { return journal{id: rand.Text()} }

// marker returns a frame without summaries, which readers skip and a compaction drops.
func (j journal) marker() []byte { return appendFrame(nil, record.AppendBytes(nil, j.id)) }

func (f *files) journalPath(j journal) string { return filepath.Join(f.dir, j.id+journalSuffix) }

// appendToJournal writes a batch. It may run during the flush of an earlier journal.
func (f *files) appendToJournal(j *journal, batch Summaries[cell]) error {
	if len(batch) == 0 {
		return nil
	}

	var payload []byte
	for key, summary := range batch {
		payload = record.AppendBytes(record.AppendUints(payload, uint64(key.minute)), key.service)
		payload = appendEntry(payload, key.series, summary.Encode())
	}
	frame := appendFrame(nil, payload)

	release, err := f.disk.Claim(writerName, disk.Expendable, int64(len(frame)))
	if err != nil {
		return err
	}
	defer release()

	if j.size == 0 {
		if err := os.MkdirAll(f.dir, 0o700); err != nil {
			return errs.DataFile("the statistics of traces in "+f.dir, err, "")
		}
	}
	out, err := os.OpenFile(f.journalPath(*j), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return errs.DataFile("the statistics of traces in "+f.dir, err, "")
	}
	if _, err = out.WriteAt(frame, j.size); err == nil { // otherwise the next frame replaces the torn one
		j.size += int64(len(frame))
	}
	return errors.Join(err, out.Close())
}

// readJournal returns the sum of the batches up to the first damaged one.
func (f *files) readJournal(j journal) (Summaries[cell], error) {
	data, err := os.ReadFile(f.journalPath(j))
	all := Summaries[cell]{}
	for frame, rest, ok := cutFrame(data); ok && frame.intact(); frame, rest, ok = cutFrame(rest) {
		for entries := frame.payload; len(entries) > 0; {
			r := record.NewReader(entries)
			key := cell{minute: int64(r.Uint()), series: series{string(r.Bytes()), string(r.Bytes()), role(r.Byte())}}
			summary := r.Bytes()
			entries = r.Rest()
			if err := r.Err("span metrics"); err != nil {
				return nil, err
			}
			if err := all.At(key).MergeEncoded(summary); err != nil {
				return nil, err
			}
		}
	}
	return all, err
}

// checkpoint appends the content of a journal to the files of its buckets, and deletes the journal.
func (f *files) checkpoint(j journal, content map[bucket]frames) (err error) {
	for b, frames := range content {
		err = cmp.Or(f.append(b, append(j.marker(), frames.encode()...)), err)
	}
	return cmp.Or(os.RemoveAll(f.journalPath(j)), err)
}

// replay completes the flushes of the journals that a crash has left. It undoes all before it appends
// anything, because an append may compact a file.
func (f *files) replay(journals []journal) (err error) {
	contents := make([]map[bucket]frames, len(journals))
	for i, j := range journals {
		cells, readErr := f.readJournal(j)
		contents[i], err = byBucket(cells), cmp.Or(readErr, err)
		for b := range contents[i] {
			err = cmp.Or(f.truncateAt(b, j.marker()), err)
		}
	}

	for i, j := range journals {
		err = cmp.Or(f.checkpoint(j, contents[i]), err)
	}
	return err
}

// truncateAt ends the file of a bucket before a marker, if it has that marker.
func (f *files) truncateAt(b bucket, marker []byte) error {
	info := f.index[b]
	if info == nil {
		return nil
	}
	data, err := os.ReadFile(f.path(b))
	size := int64(bytes.Index(data, marker))
	if err != nil || size < 0 {
		return err
	}

	f.bytes.Add(size - info.size)
	info.size = size
	return os.Truncate(f.path(b), size)
}
