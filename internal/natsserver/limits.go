package natsserver

import (
	"bytes"
	"hash"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/avl"
)

// The limit per subject leaves no tombstone, so overwritten messages return when the server rebuilds its index.
// It then enforces max_msgs and max_bytes first, which drops the oldest messages, although those may be live.

// fileTimeLag is how far the time of a file can be behind the clock.
const fileTimeLag = time.Second

// mayDisplace reports whether overwritten messages can push live ones over a total limit.
func mayDisplace(config *server.StreamConfig) bool {
	hasTotalLimit := config.MaxMsgs > 0 || config.MaxBytes > 0
	return hasTotalLimit && config.MaxMsgsPer > 0
}

// eraseExcess erases the messages above the limit per subject, which the starting server would remove too late,
// and those before a rollup of their subject. It keeps every sequence, and every replica has removed the same
// messages or will do so, so it is also safe in a replica.
func (r *repair) eraseExcess() error {
	index := readIndex(r.dir)
	paths := blockPaths(r.dir) // the salvage may have added one
	if index.describes(paths) {
		return nil
	}
	hasUnknownIndex := index.lastFile == 0 // the server might accept it

	excess := excessFinder{
		limit:        r.config.MaxMsgsPer,
		allowsRollup: r.config.AllowRollup && !r.config.DenyPurge,
		configured:   modTime(streamMeta(r.dir).path()).Add(fileTimeLag),
		newer:        map[string]int64{},
	}
	for _, path := range slices.Backward(paths) {
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}

		records := decompress(content)
		remaining := excess.erase(records, r.hashOf(path))
		if bytes.Equal(remaining, records) {
			continue
		}
		if err := r.replace(path, content, remaining, hasUnknownIndex /* changesIndex */); err != nil {
			return err
		}
	}
	return nil
}

// excessFinder reads a stream from its end, so it sees each tombstone before the message. It needs memory for one
// file, the tombstones and a counter for each subject, as the server does for the same files.
type excessFinder struct {
	limit        int64
	allowsRollup bool
	configured   time.Time // since then, the stream has had this configuration

	deleted avl.SequenceSet
	newer   map[string]int64 // the number of remaining messages by subject, or the limit after a rollup
	lowest  uint64           // the lowest sequence of a message so far, or zero
}

// erase returns the records of a file with the excess erased. h is the hash of the file. A damaged file stays as
// it is, and counts only up to the damage, where the server cuts it off.
func (f *excessFinder) erase(block []byte, h hash.Hash64) []byte {
	records, isIntact := splitRecords(block, h)
	for i, record := range slices.Backward(records) {
		if f.isExcess(record) {
			records[i] = erasedRecord(h, le.Uint64(record[4:]), int64(le.Uint64(record[12:])))
		}
	}

	if !isIntact {
		return block
	}
	return bytes.Join(records, nil)
}

// isExcess takes note of the next older record, and reports whether it is a message that has to go.
func (f *excessFinder) isExcess(record []byte) bool {
	sequence := le.Uint64(record[4:])
	if sequence&isTombstone != 0 {
		f.deleted.Insert(sequence &^ isTombstone)
		return false
	}
	if sequence&isErased != 0 {
		return false
	}

	if f.lowest > 0 && sequence >= f.lowest {
		return false // a repeated record must not count twice
	}
	f.lowest = sequence

	subject, header := subjectAndHeader(record)
	isDeleted := f.deleted.Exists(sequence)
	isFull := f.newer[subject] >= f.limit
	switch {
	case f.hasReplacedAll(record, header): // also a deleted one, such as an expired delete marker
		f.newer[subject] = f.limit
	case !isDeleted && !isFull:
		f.newer[subject]++
	}
	return isFull && !isDeleted
}

// hasReplacedAll reports whether a message has removed all earlier ones of its subject, by a limit of one or by a
// rollup. An earlier configuration may have had another limit, or have stored a source's rollup without that effect.
func (f *excessFinder) hasReplacedAll(record, header []byte) bool {
	stored := time.Unix(0, int64(le.Uint64(record[12:])))
	switch {
	case !stored.After(f.configured):
		return false
	case f.limit == 1:
		return true
	case !f.allowsRollup:
		return false
	}

	_, rest, _ := bytes.Cut(header, []byte("\r\n"+server.JSMsgRollup+":"))
	value, _, _ := bytes.Cut(rest, []byte("\r\n"))
	return string(bytes.ToLower(bytes.TrimLeft(value, " "))) == server.JSMsgRollupSubject
}

// subjectAndHeader takes an intact record.
func subjectAndHeader(record []byte) (subject string, header []byte) {
	subjectEnd := recordHead + int(le.Uint16(record[20:]))
	subject = string(record[recordHead:subjectEnd])
	if le.Uint32(record)&hasHeader == 0 {
		return subject, nil
	}

	rest := record[subjectEnd+4:]
	length := int(le.Uint32(record[subjectEnd:])) // no checksum covers it
	return subject, rest[:min(length, len(rest))]
}

// splitRecords returns the records of a file up to its first damage. h is the hash of the file.
func splitRecords(block []byte, h hash.Hash64) (records [][]byte, isIntact bool) {
	reader := blockReader{hash: h}
	for len(block) >= minRecord {
		length := lengthOf(block)
		if length > len(block) || !reader.matches(block[:length]) {
			break
		}
		records = append(records, block[:length])
		block = block[length:]
	}
	return records, len(block) == 0
}
