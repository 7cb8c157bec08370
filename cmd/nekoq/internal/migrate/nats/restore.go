package nats

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

// messagesPerChunk is small, because NekoQ may sync each message, and its server gives up on a restore when
// a chunk takes five seconds.
const messagesPerChunk = 200

// restoreAttempts allows for a restore that fails because a chunk was sent twice, or because the server was
// still cleaning up after a killed command. The error does not tell those from a lasting one.
const restoreAttempts = 3

// createCopy creates the staged copy of a stream, and starts over after an outage.
func (t *target) createCopy(ctx context.Context, m move, snap *snapshot) (restored *stream, err error) {
	content := func(w io.Writer) error { return t.writeStaged(ctx, m, snap, natsserver.NewSnapshotWriter(w)) }
	if t.prefersFiles(m) {
		files, err := toFiles(ctx, m.Config, content)
		if err != nil {
			return nil, err
		}
		defer files.close()
		content = files.copyTo
	}

	attempt := 0
	err = t.run.Retry(ctx, func() error {
		if attempt++; attempt > 1 {
			if err := t.deleteCopy(ctx, m.Config.Name, true /* incomplete */); err != nil {
				return err
			}
		}

		err := t.restore(ctx, m, content)
		if err == nil {
			restored, err = t.awaitRestored(ctx, m)
		}
		if errs.Has(err, errs.NotFound) || (errs.Has(err, errs.FailedPrecond) && attempt < restoreAttempts) {
			return errs.New(errs.Unavailable, "%s", errs.From(err).Message)
		}
		return err
	})
	return restored, err
}

func (t *target) restore(ctx context.Context, m move, content func(io.Writer) error) error {
	writeChunk, err := t.write.request.BeginRestore(ctx, &server.JSApiStreamRestoreRequest{Config: stageStream(m.Config), State: m.State})
	if err == nil {
		err = content(&chunkWriter{target: t, stream: m.Config.Name, writeChunk: writeChunk})
	}
	if err == nil {
		err = writeChunk(nil)
	}
	return t.write.wrap(err, "STREAM.RESTORE."+m.Config.Name)
}

// writeStaged writes the snapshot with the consumers of m in their staged form.
func (t *target) writeStaged(ctx context.Context, m move, snap *snapshot, w *natsserver.SnapshotWriter) error {
	r, err := snap.open()
	if err != nil {
		return err
	}
	r.State.Consumers = len(m.consumers)
	if err := w.WriteState(r.State); err != nil {
		return err
	}

	for name, c := range m.consumers {
		staged := server.SnapshotConsumerState{ConsumerConfig: stageConsumer(*c.Config), ConsumerState: stateOf(c, r.Consumers[name])}
		if err := w.WriteConsumer(name, staged); err != nil {
			return err
		}
		if err := w.Flush(); err != nil {
			return err
		}
	}

	count := 0
	err = r.EachMessage(func(msg *natsserver.Entry) error {
		if count++; count%messagesPerChunk == 0 {
			t.run.Progress("copying stream %s: %d of %d messages", m.Config.Name, count, r.State.Msgs)
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := w.Flush(); err != nil {
				return err
			}
		}
		return w.Write(msg)
	})
	if err != nil {
		return err
	}
	return w.Close()
}

// stateOf returns the state with which to restore a consumer. A snapshot of an older server omits consumers
// that are in memory or on another node, and may have a follower's stale state. The consumer's info does not
// say which messages are pending, so all after the ack floor are then delivered again.
func stateOf(c *server.ConsumerInfo, inSnapshot *server.ConsumerState) *server.ConsumerState {
	done := server.SequencePair{Consumer: c.Delivered.Consumer, Stream: c.Delivered.Stream}
	if c.NumAckPending > 0 {
		done = server.SequencePair{Consumer: c.AckFloor.Consumer, Stream: c.AckFloor.Stream}
	}

	// Without a delivery, the position in a converted snapshot may come from applying the deliver policy again.
	if inSnapshot != nil && inSnapshot.Delivered.Consumer > 0 && inSnapshot.Delivered.Stream >= done.Stream {
		if inSnapshot.Delivered.Consumer == c.Delivered.Consumer { // an older server does not store what a filter has passed over
			inSnapshot.Delivered.Stream = max(inSnapshot.Delivered.Stream, c.Delivered.Stream)
		}
		return inSnapshot
	}
	return &server.ConsumerState{Delivered: done, AckFloor: done}
}

type chunkWriter struct {
	writeChunk func([]byte) error
	target     *target
	stream     string
	sent       int64
}

func (w *chunkWriter) Write(p []byte) (int, error) {
	for chunk := range slices.Chunk(p, int(w.target.MaxMessageBytes)) {
		if err := w.writeChunk(chunk); err != nil {
			return 0, err
		}
	}

	w.sent += int64(len(p))
	w.target.run.Progress("restoring stream %s: %d compressed bytes", w.stream, w.sent)
	return len(p), nil
}

// awaitRestored returns the copy when it has all consumers, which a cluster assigns after the restore.
func (t *target) awaitRestored(ctx context.Context, m move) (*stream, error) {
	ctx, cancel := context.WithTimeout(ctx, t.run.Patience/2) // leaves time for another restore
	defer cancel()

	for {
		restored, err := t.readRestored(ctx, m)
		if err == nil {
			return restored, nil
		}
		if !sleep.For(ctx, 50*time.Millisecond) {
			return nil, errs.New(errs.Unavailable, "the copy of stream %q is incomplete: %s", m.Config.Name, errs.From(err).Message)
		}
	}
}

func (t *target) readRestored(ctx context.Context, m move) (*stream, error) {
	restored, err := t.read.stream(ctx, m.Config.Name)
	if err != nil {
		return nil, err
	}

	for name, c := range m.consumers {
		if found := restored.consumers[name]; !feedsStream(c.Config) && (found == nil || lacksLeader(found.Cluster)) {
			return nil, errs.New(errs.Unavailable, "consumer %q is missing", name)
		}
	}
	return restored, nil
}
