package natsserver

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// Pending is a message that a consumer has delivered, and that waits for its acknowledgement.
type Pending struct {
	Stream, Consumer string
	Sequence         uint64 // in the stream

	// Since is where a new leader of the consumer starts the wait: the time of the message, unless a client has
	// extended or delayed it. The present leader counts from the delivery, and does not store that time.
	Since time.Time
}

// AckSubject returns the subject on which the message can be acknowledged, or its wait be restarted.
func (p Pending) AckSubject() string {
	return fmt.Sprintf("$JS.ACK.%s.%s.1.%d.0.0.0", p.Stream, p.Consumer, p.Sequence)
}

// PendingMessages returns those of all consumers of a stream that have files. The API only counts them.
func PendingMessages(store, stream string) (all []Pending) {
	for _, path := range glob(StreamDir(store, stream), "obs/*/o.dat") {
		file, _ := os.ReadFile(path) // the consumer may have been deleted
		rest, isKnown := bytes.CutPrefix(file, consumerFormat)
		if !isKnown {
			continue
		}

		r := bytes.NewBuffer(rest)
		state := readNumbers(r, 5) // as in lastDelivered, and the number of pending messages
		ackFloor, count := state[1], state[4]
		written, _ := binary.ReadVarint(r)
		for range count {
			offsets := readNumbers(r, 2) // from the ack floor, as the stream's and the consumer's sequence
			age, err := binary.ReadVarint(r)
			if err != nil {
				break
			}
			all = append(all, Pending{stream, filepath.Base(filepath.Dir(path)), ackFloor + offsets[0], time.Unix(written-age, 0)})
		}
	}
	return all
}
