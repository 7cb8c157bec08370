package natsserver

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/datafile"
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

// StoredStreams returns the names of the streams that have messages in their files.
func StoredStreams(store string) (names []string) {
	for _, dir := range StreamDirs(store) {
		hasRecords := slices.ContainsFunc(glob(dir, "msgs/*.blk"), func(path string) bool {
			info, err := os.Stat(path)
			return err == nil && info.Size() > minRecord
		})
		if name := filepath.Base(dir); hasRecords && !strings.HasPrefix(name, ".") { // otherwise it is being deleted
			names = append(names, name)
		}
	}
	return names
}

// Salvage checks the files of a stream before a server starts. Unless its index is current, the server silently cuts
// a file off at its first damaged record, and uses the sequences again. Salvage passes each such file to keep, and
// then removes only the damaged records. It leaves a replica as it is, since Raft expects every sequence there.
func Salvage(dir string, keep func(file string, content []byte) error) error {
	index, paths := filepath.Join(dir, "msgs", "index.db"), glob(dir, "msgs/*.blk")
	if indexed, err := os.Stat(index); err == nil && !slices.ContainsFunc(paths, func(path string) bool {
		info, err := os.Stat(path)
		return err != nil || !info.ModTime().Before(indexed.ModTime())
	}) {
		return nil
	}

	var config server.StreamConfig
	meta, _ := os.ReadFile(filepath.Join(dir, server.JetStreamMetaFile))
	_ = json.Unmarshal(meta, &config) // the server does not load a stream without it
	blocks := blockReader{}
	if config.Replicas <= 1 { // Raft may have cut a replica back
		blocks.indexed = lastIndexed(index, newHash(filepath.Base(dir)))
	}

	slices.SortFunc(paths, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	for i, path := range paths {
		content, err := os.ReadFile(path)
		blocks.hash = newHash(filepath.Base(dir) + "-" + strings.TrimSuffix(filepath.Base(path), ".blk"))
		if bytes.HasPrefix(content, []byte("cmp\x01")) {
			blocks.indexed = 0 // the server does not load a stream with a damaged compressed file
		} else if intact, isDamaged := blocks.read(content, i == len(paths)-1); isDamaged && err == nil {
			if err = keep(filepath.Base(path), content); err == nil && config.Replicas <= 1 {
				err = errors.Join(os.RemoveAll(index), datafile.Replace(path, intact))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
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
	indexed uint64      // a sequence that the files must reach
}

// read returns the intact records of a file. A write that a crash has interrupted is no damage.
func (r *blockReader) read(block []byte, isLast bool) (intact []byte, isDamaged bool) {
	intact = make([]byte, 0, len(block))
	tail := block // what follows the last intact record
	for rest := block; len(rest) >= minRecord; {
		if n := lengthOf(rest); n <= len(rest) && r.matches(rest[:n]) {
			r.last = max(r.last, le.Uint64(rest[4:])&^(isErased|isTombstone))
			intact, rest, tail = append(intact, rest[:n]...), rest[n:], rest[n:]
		} else {
			rest = rest[1:]
		}
	}
	if !isLast {
		return intact, len(intact) < len(block)
	}

	end := max(r.last, r.indexed)
	switch {
	case len(tail) < minRecord:
	case lengthOf(tail) == len(tail) || r.matches(tail):
		end = max(end, r.last+1)
	case lengthOf(tail) < len(tail) || lengthOf(tail) > maxRecord:
		end = max(end, r.last+uint64(len(tail)/minRecord))
	}
	if end == r.last {
		return intact, len(intact)+len(tail) < len(block)
	}

	// An erased record keeps the lost sequences from being used again.
	head := append(le.AppendUint64(le.AppendUint32(nil, minRecord), end|isErased), make([]byte, 10)...)
	return slices.Concat(intact, head, checksum(r.hash, head[4:20])), true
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
