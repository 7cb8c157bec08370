package natsserver

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/avl"
)

// A stream keeps its messages in the files msgs/N.blk. A record there has, in little-endian order:
//
//	length (4), sequence (8), time (8), subject length (2), subject, [header length (4), header], body, checksum (8)
const (
	recordHead, minRecord = 22, 30
	maxRecord             = 32 << 20
	hasHeader             = 1 << 31 // in the length
	isErased, isTombstone = 1 << 63, 1 << 62
)

var le = binary.LittleEndian

// blockPaths returns the message files of the stream in dir, oldest first.
func blockPaths(dir string) []string {
	paths := glob(dir, "msgs/*.blk")
	slices.SortFunc(paths, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	return paths
}

func numberOf(path string) uint64 {
	number, _ := strconv.ParseUint(strings.TrimSuffix(filepath.Base(path), ".blk"), 10, 64) // the server names them
	return number
}

// decompress returns the records of a file. Of a damaged compressed file, it returns those before the damage.
func decompress(file []byte) []byte {
	var info server.CompressionInfo
	start, _ := info.UnmarshalMetadata(file)
	end := len(file) - 8 // the last checksum is not compressed
	if start == 0 || start > end {
		return file
	}

	records, err := io.ReadAll(s2.NewReader(bytes.NewReader(file[start:end])))
	if err != nil && lengthOf(file) <= len(file) {
		return file // the length of its first record resembles the mark
	}
	return append(records, file[end:]...)
}

// compressLike returns the content of a file with records, which is compressed if the original was.
func compressLike(original, records []byte) ([]byte, error) {
	var info server.CompressionInfo
	start, _ := info.UnmarshalMetadata(original)
	if start == 0 || lengthOf(original) <= len(original) || len(records) == 0 {
		return records, nil
	}

	info.OriginalSize = uint64(len(records))
	compressed, err := info.Algorithm.Compress(records)
	return append(info.MarshalMetadata(), compressed...), err
}

// blockReader reads the files of a stream in order.
type blockReader struct {
	known   uint64          // a sequence that the files must reach
	last    uint64          // the highest sequence so far
	stored  uint64          // that of a message, also an erased one
	stamp   int64           // the latest time of a message so far
	deleted avl.SequenceSet // by true tombstones

	// These describe the current file.
	hash                 hash.Hash64
	first                uint64           // its messages before this were removed
	removed              *avl.SequenceSet // and so were these; may be nil
	hasMessages, hasLive bool
}

// read returns the intact records of a file. It drops false tombstones, and erases the messages that it knows
// to be removed. A write that a crash has interrupted is no damage.
func (r *blockReader) read(block []byte, isLast bool) (intact []byte, isDamaged bool) {
	intact = make([]byte, 0, len(block))
	r.hasMessages = false
	r.hasLive = false
	tail := block // what follows the last intact record
	for rest := block; len(rest) >= minRecord; {
		n := lengthOf(rest)
		if n > len(rest) || !r.matches(rest[:n]) {
			rest = rest[1:]
			continue
		}
		intact = append(intact, r.accept(rest[:n])...)
		isDamaged = isDamaged || len(rest) < len(tail)
		rest = rest[n:]
		tail = rest
	}
	if !isLast {
		return intact, isDamaged || len(tail) > 0
	}

	end := r.last
	switch { // otherwise the tail is the start of a record
	case len(tail) < minRecord:
	case lengthOf(tail) == len(tail) || r.matches(tail): // one damaged record
		end++
	case lengthOf(tail) < len(tail) || lengthOf(tail) > maxRecord: // any number of them
		end += uint64(len(tail) / minRecord)
	}
	if max(end, r.known) == r.last {
		return intact, isDamaged
	}

	// An erased record keeps the missing sequences from being used again. Where only tombstones follow, the server
	// has dropped those of the last messages.
	isDamaged = isDamaged || end > r.last || r.hasMessages || len(intact) == 0
	if r.hasMessages && r.known > end+maxGapInFile {
		return intact, isDamaged // the record needs a file of its own
	}
	return append(intact, r.erased(max(end, r.known))...), isDamaged
}

// accept takes note of an intact record, and returns what takes its place.
func (r *blockReader) accept(record []byte) []byte {
	marked := le.Uint64(record[4:])
	sequence := marked &^ (isErased | isTombstone)
	r.last = max(r.last, sequence)
	if marked&isTombstone != 0 {
		// When nats-server 2.15.3 dropped a file that had only tombstones, it wrote a false one for the stream's last
		// sequence. Any version would delete that message after the next crash. That tombstone has no time.
		if sequence <= r.stored && le.Uint64(record[12:]) == 0 {
			return nil
		}
		r.deleted.Insert(sequence)
		return record
	}

	r.stored = max(r.stored, sequence)
	r.stamp = max(r.stamp, int64(le.Uint64(record[12:])))
	r.hasMessages = true

	isIndexedAsRemoved := sequence < r.first || (r.removed != nil && r.removed.Exists(sequence))
	isRemoved := isIndexedAsRemoved || r.deleted.Exists(sequence)
	if isRemoved && marked&isErased == 0 {
		return r.erased(sequence)
	}
	r.hasLive = r.hasLive || marked&isErased == 0
	return record
}

// erased returns an erased record with a time. A starting server expires a whole file by the time of its last record.
func (r *blockReader) erased(sequence uint64) []byte { return erasedRecord(r.hash, sequence, r.stamp) }

// erasedRecord returns a record that only uses up a sequence. h is the hash of its file.
func erasedRecord(h hash.Hash64, sequence uint64, unixNano int64) []byte {
	head := le.AppendUint32(nil, minRecord)
	head = le.AppendUint64(head, sequence|isErased)
	head = le.AppendUint64(head, uint64(unixNano))
	head = le.AppendUint16(head, 0 /* the length of the subject */)
	return append(head, checksum(h, head[4:20])...)
}

func lengthOf(record []byte) int { return int(le.Uint32(record) &^ hasHeader) }

// matches checks a record against its checksum, which covers none of its lengths.
func (r *blockReader) matches(record []byte) bool {
	if len(record) < minRecord {
		return false
	}
	subjectEnd := recordHead + int(le.Uint16(record[20:]))
	end := len(record) - 8
	start := subjectEnd + 4*int(le.Uint32(record)/hasHeader)
	return start <= end && bytes.Equal(record[end:], checksum(r.hash, record[4:20], record[recordHead:subjectEnd], record[start:end]))
}
