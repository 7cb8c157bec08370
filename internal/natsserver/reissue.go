package natsserver

import (
	"encoding/json"
	"io"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// Reissue gives some messages of a snapshot new sequences, so that a reader beyond its end gets them again.
// They keep their order, times and content.
type Reissue struct {
	After uint64   // the first of them gets the next sequence
	Moved []uint64 // their old sequences, sorted

	lastKept uint64 // the last message that keeps its sequence, or 0 if all move
}

// PlanReissue reads a snapshot in the current format. It selects the last message of each subject that has a
// prefix, or all messages if that is "".
func PlanReissue(stream string, content io.Reader, prefix string) (*Reissue, server.StreamState, error) {
	r, err := readVerbatim(stream, content)
	if err != nil {
		return nil, r.State, err
	}

	plan := &Reissue{}
	lastOf := map[string]uint64{}
	err = r.EachMessage(func(e *Entry) error {
		switch {
		case e.Sequence == 0: // a consumer
		case prefix == "":
			plan.Moved = append(plan.Moved, e.Sequence)
		case strings.HasPrefix(e.Subject, prefix):
			plan.lastKept = max(plan.lastKept, lastOf[e.Subject])
			lastOf[e.Subject] = e.Sequence
		default:
			plan.lastKept = e.Sequence
		}
		return nil
	})

	for _, sequence := range lastOf {
		plan.Moved = append(plan.Moved, sequence)
	}
	slices.Sort(plan.Moved)
	return plan, r.State, err
}

// Last returns the last sequence of the rewritten stream.
func (p *Reissue) Last() uint64 { return p.After + uint64(len(p.Moved)) }

// Position returns where a reader that has the messages up to an old sequence continues. It misses none. It gets
// none twice either, unless it has yet to read one that keeps its sequence, and so cannot pass the moved ones.
func (p *Reissue) Position(old uint64) uint64 {
	if old < p.lastKept {
		return old
	}
	read, _ := slices.BinarySearch(p.Moved, old+1)
	return p.After + uint64(read)
}

// sequenceOf returns the sequence that a message has in the rewritten stream.
func (p *Reissue) sequenceOf(old uint64) (sequence uint64, isMoved bool) {
	i, isMoved := slices.BinarySearch(p.Moved, old)
	if !isMoved {
		return old, false
	}
	return p.After + uint64(i) + 1, true
}

// Apply returns the rewritten snapshot, which must be closed. open is called for each pass over the original.
func (p *Reissue) Apply(stream string, open func() io.Reader) io.ReadCloser {
	return rewrite(strings.NewReader(""), func(w *SnapshotWriter) error {
		r, err := readVerbatim(stream, open())
		if err != nil {
			return err
		}
		if err := p.writeUnmoved(w, r); err != nil {
			return err
		}

		if r, err = readVerbatim(stream, open()); err != nil {
			return err
		}
		return p.writeMoved(w, r)
	})
}

// writeUnmoved writes the state, the consumers, and the messages that keep their sequences.
func (p *Reissue) writeUnmoved(w *SnapshotWriter, r *SnapshotReader) error {
	state := r.State
	state.LastSeq = p.Last()
	if p.lastKept == 0 {
		state.FirstSeq = p.After + 1
		state.Msgs = uint64(len(p.Moved))
	}
	if err := w.WriteState(state); err != nil {
		return err
	}

	return r.EachMessage(func(e *Entry) error {
		if e.Sequence == 0 {
			return p.writeConsumer(w, e)
		}
		if _, isMoved := p.sequenceOf(e.Sequence); isMoved {
			return nil
		}
		return w.Write(e)
	})
}

// writeConsumer moves a durable consumer together with the messages, so that it does not repeat its work. The others
// stay behind, because they may serve watchers.
func (p *Reissue) writeConsumer(w *SnapshotWriter, e *Entry) error {
	var c server.SnapshotConsumerState
	if json.Unmarshal(e.Data, &c) != nil || c.ConsumerConfig == nil || c.ConsumerState == nil || c.Durable == "" {
		return w.Write(e) // the server rejects a damaged one
	}

	c.AckFloor.Stream = p.Position(c.AckFloor.Stream)
	c.Delivered.Stream = p.Position(c.Delivered.Stream)
	c.Pending = moveOutstanding(p, c.Pending, c.ConsumerState)
	c.Redelivered = moveOutstanding(p, c.Redelivered, c.ConsumerState)
	return w.encode(e.Subject, c)
}

// moveOutstanding renumbers what a moved consumer knows about its unacknowledged messages. The server allows only
// those between its two positions. One that falls below them was deleted, and one above them is delivered again.
func moveOutstanding[V any](p *Reissue, bySequence map[uint64]V, moved *server.ConsumerState) map[uint64]V {
	outstanding := map[uint64]V{}
	for old, v := range bySequence {
		if sequence, _ := p.sequenceOf(old); moved.AckFloor.Stream < sequence && sequence <= moved.Delivered.Stream {
			outstanding[sequence] = v
		}
	}
	return outstanding
}

func (p *Reissue) writeMoved(w *SnapshotWriter, r *SnapshotReader) error {
	return r.EachMessage(func(e *Entry) error {
		sequence, isMoved := p.sequenceOf(e.Sequence)
		if !isMoved {
			return nil
		}
		e.Sequence = sequence
		return w.Write(e)
	})
}
