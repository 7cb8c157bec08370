package natsserver

import (
	"io"
	"iter"
	"maps"
	"math"
	"strings"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"
)

// Extension changes the messages of a snapshot.
type Extension struct {
	First, Last uint64                     // the new range of sequences
	Keeps       func(sequence uint64) bool // selects among the snapshot's messages
	// After yields the messages that follow the last one that was kept, or 0.
	After func(sequence uint64) iter.Seq[*Entry]
	// OnMessage sees each message of the result.
	OnMessage func(*Entry)
}

// ExtendSnapshot rewrites a snapshot in the current format. With nil content, it makes one without consumers.
func ExtendSnapshot(stream string, content io.Reader, x Extension) io.ReadCloser {
	var r *SnapshotReader
	if content == nil {
		content = strings.NewReader("")
	} else {
		r = &SnapshotReader{stream: stream, archive: archive.NewReader(s2.NewReader(content)), keepOrigins: true}
	}

	return rewrite(content, func(w *SnapshotWriter) error {
		var last uint64
		write := func(e *Entry) error {
			last = e.Sequence
			x.OnMessage(e)
			return w.Write(e)
		}

		if err := x.copySnapshot(w, r, write); err != nil {
			return err
		}
		for e := range x.After(last) {
			if err := write(e); err != nil {
				return err
			}
		}
		return nil
	})
}

// copySnapshot writes the state, and what stays of r, which may be nil.
func (x *Extension) copySnapshot(w *SnapshotWriter, r *SnapshotReader, write func(*Entry) error) error {
	state := server.StreamState{FirstSeq: x.First, LastSeq: x.Last}
	if x.Last > 0 {
		state.Msgs = x.Last + 1 - x.First // at most; a restore counts them itself
	}
	if r == nil {
		return w.WriteState(state)
	}

	if _, err := r.decode(&r.State); err != nil {
		return err
	}
	state.Consumers = r.State.Consumers
	if err := w.WriteState(state); err != nil {
		return err
	}

	for range state.Consumers {
		var consumer server.SnapshotConsumerState
		name, err := r.decode(&consumer)
		if err != nil {
			return err
		}
		if consumer.ConsumerState != nil {
			limitConsumer(consumer.ConsumerState, x.Last)
		}
		if err := w.WriteConsumer(strings.TrimPrefix(name, consumerPrefix), consumer); err != nil {
			return err
		}
	}

	return r.EachMessage(func(e *Entry) error {
		if !x.Keeps(e.Sequence) {
			return nil
		}
		return write(e)
	})
}

// limitConsumer makes a consumer forget the sequences after last, as the server does for its own snapshots.
func limitConsumer(c *server.ConsumerState, last uint64) {
	c.Delivered.Stream = min(c.Delivered.Stream, last)
	c.AckFloor.Stream = min(c.AckFloor.Stream, last)
	maps.DeleteFunc(c.Pending, func(sequence uint64, _ *server.Pending) bool { return sequence > last })
	maps.DeleteFunc(c.Redelivered, func(sequence, _ uint64) bool { return sequence > last })
}

// LastSequenceAt returns the last sequence of a snapshot, without the messages at its end that are later than cut.
// A later one before an earlier one was stamped by a wrong clock.
func LastSequenceAt(stream string, content io.Reader, cut time.Time) (uint64, error) {
	r, err := ReadSnapshot(stream, content, math.MaxInt)
	if err != nil {
		return 0, err
	}

	last := r.State.LastSeq
	err = r.EachMessage(func(e *Entry) error {
		if e.Time > cut.UnixNano() {
			last = min(last, e.Sequence-1)
		} else {
			last = r.State.LastSeq
		}
		return nil
	})
	return last, err
}
