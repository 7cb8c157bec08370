package natsserver

import (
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

	leavesNone bool // Moved has every message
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
	messages := 0
	err = r.EachMessage(func(e *Entry) error {
		if e.Sequence == 0 { // a consumer
			return nil
		}

		messages++
		if prefix == "" {
			plan.Moved = append(plan.Moved, e.Sequence)
		} else if strings.HasPrefix(e.Subject, prefix) {
			lastOf[e.Subject] = e.Sequence
		}
		return nil
	})

	for _, sequence := range lastOf {
		plan.Moved = append(plan.Moved, sequence)
	}
	slices.Sort(plan.Moved)
	plan.leavesNone = len(plan.Moved) == messages
	return plan, r.State, err
}

// Last returns the last sequence of the rewritten stream.
func (p *Reissue) Last() uint64 { return p.After + uint64(len(p.Moved)) }

// Position returns where a reader that has the messages up to an old sequence continues, so that it gets none twice.
func (p *Reissue) Position(old uint64) uint64 {
	read, _ := slices.BinarySearch(p.Moved, old+1)
	if read == 0 {
		return old
	}
	return p.After + uint64(read)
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
	if p.leavesNone {
		state.FirstSeq = p.After + 1
		state.Msgs = uint64(len(p.Moved))
	}
	if err := w.WriteState(state); err != nil {
		return err
	}

	return r.EachMessage(func(e *Entry) error {
		if _, isMoved := slices.BinarySearch(p.Moved, e.Sequence); isMoved {
			return nil
		}
		return w.Write(e)
	})
}

func (p *Reissue) writeMoved(w *SnapshotWriter, r *SnapshotReader) error {
	return r.EachMessage(func(e *Entry) error {
		i, isMoved := slices.BinarySearch(p.Moved, e.Sequence)
		if !isMoved {
			return nil
		}
		e.Sequence = p.After + uint64(i) + 1
		return w.Write(e)
	})
}
