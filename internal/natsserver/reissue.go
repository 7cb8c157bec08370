package natsserver

import (
	"encoding/json"
	"io"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// Reissue gives the messages of a stream and of its mirrors new sequences, so that a reader beyond their end gets
// them again. They keep their order, times and content, and a message has the same sequence in all these streams.
type Reissue struct {
	After uint64 // the first message gets the next sequence

	old []uint64 // the sequences that any of the streams has, sorted
}

// Add includes the messages of a snapshot in the current format.
func (p *Reissue) Add(stream string, content io.Reader) error {
	r, err := readVerbatim(stream, content)
	if err != nil {
		return err
	}

	err = r.EachMessage(func(e *Entry) error {
		if e.Sequence > 0 { // otherwise it is a consumer
			p.old = append(p.old, e.Sequence)
		}
		return nil
	})
	slices.Sort(p.old)
	p.old = slices.Compact(p.old)
	return err
}

// Last returns the highest new sequence.
func (p *Reissue) Last() uint64 { return p.After + uint64(len(p.old)) }

// Position returns where a reader that has the messages up to an old sequence continues, so that it misses none and
// gets none twice. For the sequence of a message, that is its new one.
func (p *Reissue) Position(old uint64) uint64 {
	read, isMessage := slices.BinarySearch(p.old, old)
	if isMessage {
		read++
	}
	return p.After + uint64(read)
}

// Apply rewrites a snapshot that was added, and gives it a new last sequence. The result must be closed.
func (p *Reissue) Apply(stream string, content io.Reader, last uint64) (io.ReadCloser, error) {
	r, err := readVerbatim(stream, content)
	if err != nil {
		return nil, err
	}

	state := r.State
	state.FirstSeq, state.LastSeq = p.After+1, last
	state.Msgs = min(state.Msgs, last-p.After) // it counts those that were removed during the snapshot

	return rewrite(content, func(w *SnapshotWriter) error {
		if err := w.WriteState(state); err != nil {
			return err
		}
		return r.EachMessage(func(e *Entry) error {
			if e.Sequence == 0 {
				return p.writeConsumer(w, e)
			}
			e.Sequence = p.Position(e.Sequence)
			return w.Write(e)
		})
	}), nil
}

func (p *Reissue) writeConsumer(w *SnapshotWriter, e *Entry) error {
	var c server.SnapshotConsumerState
	isDamaged := json.Unmarshal(e.Data, &c) != nil || c.ConsumerConfig == nil || c.ConsumerState == nil
	if isDamaged || mayServeWatcher(c.ConsumerConfig) {
		return w.Write(e) // the server rejects a damaged one
	}

	p.moveConsumer(c.ConsumerState)
	return w.encode(e.Subject, c)
}

// mayServeWatcher reports whether a consumer stays behind, and so gets all messages again. The consumer of a watcher is
// ephemeral and takes no acknowledgements.
func mayServeWatcher(c *server.ConsumerConfig) bool {
	return c.Durable == "" && c.AckPolicy == server.AckNone
}

// moveConsumer moves a consumer together with the messages, so that it does not repeat its work.
func (p *Reissue) moveConsumer(state *server.ConsumerState) {
	state.Pending = moveOutstanding(p, state.Pending, state)
	state.Redelivered = moveOutstanding(p, state.Redelivered, state)
	state.AckFloor.Stream = p.Position(state.AckFloor.Stream)
	state.Delivered.Stream = p.Position(state.Delivered.Stream)
}

// moveOutstanding renumbers what a consumer knows about its unacknowledged messages. It leaves out the deleted ones,
// and those outside the consumer's two old positions, which the server would reject.
func moveOutstanding[V any](p *Reissue, bySequence map[uint64]V, state *server.ConsumerState) map[uint64]V {
	moved := map[uint64]V{}
	for old, v := range bySequence {
		_, exists := slices.BinarySearch(p.old, old)
		if exists && state.AckFloor.Stream < old && old <= state.Delivered.Stream {
			moved[p.Position(old)] = v
		}
	}
	return moved
}
