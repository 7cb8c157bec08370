package natsserver

import (
	"bufio"
	"io"
	"os"

	"github.com/nats-io/nats-server/v2/server"
)

// The server lists the sequences that it loses to damage in a file, from the last intact message of that file to
// the end that its index states. If no message is intact before the damage, the list starts at 1.

// maxLostList is the longest such list that does no harm.
const maxLostList = 1_000_000

// damagedStarts returns the files whose damage would make the server exhaust its memory. It reads each file only
// up to its first remaining message.
func (r *repair) damagedStarts() (paths []string) {
	index := readIndex(r.dir)
	if index.last <= maxLostList {
		return nil
	}

	for _, path := range r.paths {
		blocks := blockReader{hash: r.hashOf(path), first: index.starts[numberOf(path)]}
		if blocks.hasDamagedStart(path) {
			paths = append(paths, path)
		}
	}
	return paths
}

func (r *blockReader) hasDamagedStart(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false // nor can the server read it
	}
	defer func() { _ = file.Close() }()
	records := bufio.NewReader(file)

	head, _ := records.Peek(recordHead) // the file may be shorter
	if start, _ := new(server.CompressionInfo).UnmarshalMetadata(head); start > 0 {
		return false // the server rejects a damaged compressed file as a whole
	}

	for {
		head, err := records.Peek(recordHead)
		if err != nil {
			return len(head) > 0
		}
		if lengthOf(head) > maxRecord {
			return true
		}

		record := make([]byte, lengthOf(head))
		if _, err := io.ReadFull(records, record); err != nil || !r.matches(record) {
			return true
		}
		if marked := le.Uint64(record[4:]); marked&isTombstone == 0 && marked&^isErased >= r.first {
			return false
		}
	}
}
