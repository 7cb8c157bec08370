package natsserver

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash"
	"io"
	"os"
	"slices"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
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

// decompress returns the records of a file. Of a damaged compressed file, it returns those before the damage.
func decompress(file []byte) (records []byte, wasCompressed bool) {
	var info server.CompressionInfo
	start, _ := info.UnmarshalMetadata(file)
	end := len(file) - 8 // the last checksum is not compressed
	if start == 0 || start > end {
		return file, false
	}

	records, err := io.ReadAll(s2.NewReader(bytes.NewReader(file[start:end])))
	if err != nil && lengthOf(file) <= len(file) {
		return file, false // the length of its first record resembles the mark
	}
	return append(records, file[end:]...), true
}

// lastIndexed returns the last sequence that an index knows, or 0. It is the fifth number after two bytes of format.
func lastIndexed(path string, sum hash.Hash64) (last uint64) {
	index, _ := os.ReadFile(path) // it may not exist yet
	if end := len(index) - 8; end > 2 && bytes.Equal(index[end:], checksum(sum, index[:end])) {
		numbers := bytes.NewReader(index[2:])
		for range 5 {
			last, _ = binary.ReadUvarint(numbers)
		}
	}
	return last
}

// blockReader reads the files of a stream in order.
type blockReader struct {
	hash    hash.Hash64 // of the current file
	last    uint64      // the highest sequence so far
	stored  uint64      // that of a message
	deleted uint64      // that of a true tombstone
	indexed uint64      // a sequence that the files must reach

	hasMessages bool // the current file does
}

// read returns the intact records of a file, without false tombstones. A write that a crash has interrupted is no damage.
func (r *blockReader) read(block []byte, isLast bool) (intact []byte, isDamaged bool) {
	intact, r.hasMessages = make([]byte, 0, len(block)), false
	tail := block // what follows the last intact record
	for rest := block; len(rest) >= minRecord; {
		n := lengthOf(rest)
		if n > len(rest) || !r.matches(rest[:n]) {
			rest = rest[1:]
			continue
		}

		sequence := le.Uint64(rest[4:]) &^ isErased
		r.last = max(r.last, sequence&^isTombstone)
		if sequence&isTombstone == 0 {
			r.stored, r.hasMessages, intact = max(r.stored, sequence), true, append(intact, rest[:n]...)
		} else if !r.isFalseTombstone(rest) {
			r.deleted, intact = max(r.deleted, sequence^isTombstone), append(intact, rest[:n]...)
		}
		isDamaged = isDamaged || len(rest) < len(tail)
		rest, tail = rest[n:], rest[n:]
	}
	if !isLast {
		return intact, isDamaged || len(tail) > 0
	}

	end := max(r.last, r.indexed)
	switch { // otherwise the tail is the start of a record
	case len(tail) < minRecord:
	case lengthOf(tail) == len(tail) || r.matches(tail): // one damaged record
		end = max(end, r.last+1)
	case lengthOf(tail) < len(tail) || lengthOf(tail) > maxRecord: // any number of them
		end = max(end, r.last+uint64(len(tail)/minRecord))
	}
	if end == r.last {
		return intact, isDamaged
	}

	// An erased record keeps the lost sequences from being used again.
	head := append(le.AppendUint64(le.AppendUint32(nil, minRecord), end|isErased), make([]byte, 10)...)
	return slices.Concat(intact, head, checksum(r.hash, head[4:20])), true
}

// isFalseTombstone reports whether a record would delete a message that nobody has removed. When the server drops a
// file that has only tombstones, it writes one for the stream's last sequence, and applies it after the next crash.
// That tombstone has no time.
func (r *blockReader) isFalseTombstone(record []byte) bool {
	return le.Uint64(record[4:])^isTombstone <= r.stored && le.Uint64(record[12:]) == 0
}

func lengthOf(record []byte) int { return int(le.Uint32(record) &^ hasHeader) }

// matches checks a record against its checksum, which covers none of its lengths.
func (r *blockReader) matches(record []byte) bool {
	if len(record) < minRecord {
		return false
	}
	subjectEnd, end := recordHead+int(le.Uint16(record[20:])), len(record)-8
	start := subjectEnd + 4*int(le.Uint32(record)/hasHeader)
	return start <= end && bytes.Equal(record[end:], checksum(r.hash, record[4:20], record[recordHead:subjectEnd], record[start:end]))
}
