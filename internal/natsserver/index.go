package natsserver

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server/avl"
)

// index is the state that the server saves of a stream every two minutes. After a crash it rebuilds that from the
// message files alone, which still contain some removed messages.
type index struct {
	first, last uint64 // sequences
	lastFile    uint64
	lastSum     [8]byte // the checksum of the last record in that file

	// These are by the number of a file.
	hasLive map[uint64]bool
	starts  map[uint64]uint64           // the first sequence
	removed map[uint64]*avl.SequenceSet // the removed messages after that
}

func indexPath(dir string) string { return filepath.Join(dir, "msgs", "index.db") }

// readIndex returns the zero value unless the stream in dir has an intact index of the current format.
func readIndex(dir string) index {
	file, _ := os.ReadFile(indexPath(dir))
	end := len(file) - 8
	if end < 2 || !bytes.HasPrefix(file, []byte{11, 4}) || !bytes.Equal(file[end:], checksum(newHash(filepath.Base(dir)), file[:end])) {
		return index{}
	}

	r := bytes.NewBuffer(file[2:end])
	state := readNumbers(r, 7) // messages, bytes, first sequence, its time, last sequence, its time, subjects
	for range state[6] {
		r.Next(int(readNumbers(r, 1)[0])) // the subject
		readNumbers(r, 3)
	}

	x := index{first: state[2], last: state[4], hasLive: map[uint64]bool{}, starts: map[uint64]uint64{}}
	x.removed = map[uint64]*avl.SequenceSet{}
	for range readNumbers(r, 1)[0] {
		block := readNumbers(r, 9) // number, bytes, first sequence, its time, last sequence, its time, deleted messages, ...
		x.lastFile = block[0]
		x.hasLive[block[0]] = block[2] <= block[4]
		x.starts[block[0]] = block[2]
		if block[6] > 0 {
			removed, size, _ := avl.Decode(r.Bytes()) // the checksum has matched
			x.removed[block[0]] = removed
			r.Next(size)
		}
	}

	readNumbers(r, 1) // the last file again
	copy(x.lastSum[:], r.Bytes())
	return x
}

// describes reports whether the server will accept the index for these message files, instead of rebuilding it.
func (x *index) describes(paths []string) bool {
	if len(paths) == 0 || numberOf(paths[len(paths)-1]) != x.lastFile {
		return false
	}

	exists := map[uint64]bool{}
	for _, path := range paths {
		exists[numberOf(path)] = true
	}
	for file, hasLive := range x.hasLive {
		if hasLive && !exists[file] {
			return false
		}
	}

	content, err := os.ReadFile(paths[len(paths)-1])
	var lastSum [8]byte
	if len(content) >= len(lastSum) {
		copy(lastSum[:], content[len(content)-len(lastSum):])
	}
	return err == nil && lastSum == x.lastSum
}

// firstIn returns the sequence before which all messages in a file were removed.
func (x *index) firstIn(file uint64) uint64 {
	if file <= x.lastFile && !x.hasLive[file] {
		return x.last + 1
	}
	return max(x.first, x.starts[file])
}

// consumerFormat begins the file with a consumer's state.
var consumerFormat = []byte{22, 2}

// lastDelivered returns the highest sequence that a consumer of the stream in dir has delivered.
func lastDelivered(dir string) (last uint64) {
	for _, path := range glob(dir, "obs/*/o.dat") {
		file, _ := os.ReadFile(path)
		rest, isKnown := bytes.CutPrefix(file, consumerFormat)
		state := readNumbers(bytes.NewBuffer(rest), 4) // the ack floor and the last delivery, each as the consumer's and the stream's sequence
		if isKnown && state[2] > 0 && state[3] < isTombstone {
			last = max(last, state[3])
		}
	}
	return last
}

// readNumbers returns zeros after the end.
func readNumbers(r *bytes.Buffer, count int) []uint64 {
	numbers := make([]uint64, count)
	for i := range numbers {
		numbers[i], _ = binary.ReadUvarint(r)
	}
	return numbers
}
