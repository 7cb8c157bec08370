package nats

import (
	"context"
	"io"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/natsserver"
	"nekoq/services/errs"
)

// maxSnapshotOverhead is how much larger than its messages a snapshot may be. An older server sends its files,
// which may hold many deleted messages.
const maxSnapshotOverhead = 64 << 30

// canSnapshot reports whether the source can take a snapshot of a stream.
func (c *connection) canSnapshot(s *stream) bool {
	return s.Config.Storage == server.FileStorage || c.isAtLeast(2, 15)
}

// checkReadable checks the permission to download a stream, with an empty request that the server rejects.
func (c *connection) checkReadable(ctx context.Context, s *stream) error {
	method := "STREAM.SNAPSHOT." + s.Config.Name
	if !c.canSnapshot(s) {
		method = "STREAM.MSG.GET." + s.Config.Name
	}
	_, err := c.send(ctx, server.JSApiPrefix+"."+method, nil)
	return c.wrap(err, method)
}

// snapshot downloads a stream in the format of the embedded server, whichever version the source has.
func (c *connection) snapshot(ctx context.Context, s *stream) (*snapshot, error) {
	name := s.Config.Name
	if !c.canSnapshot(s) {
		return spool(name, func(w io.Writer) error { return c.getMessages(ctx, s, natsserver.NewSnapshotWriter(w)) })
	}

	snap, err := spool(name, func(w io.Writer) error { return c.download(ctx, name, w) })
	if err != nil || natsserver.HasCurrentFormat(snap.content()) {
		return snap, err
	}
	defer snap.close()
	return fromFiles(ctx, s.Config, snap)
}

func (c *connection) download(ctx context.Context, name string, w io.Writer) error {
	var size, limit uint64
	err := natsserver.Snapshot{Conn: c.Conn, Stream: name, Request: c.send}.Take(ctx, func(head *server.JSApiStreamRestoreRequest) error {
		limit = head.State.Bytes + maxSnapshotOverhead
		return nil
	}, func(chunk []byte) error {
		if size += uint64(len(chunk)); size > limit {
			return errs.New(errs.FailedPrecond, "the snapshot of stream %q exceeds %d bytes, far more than its messages; upgrade the source", name, limit)
		}
		_, err := w.Write(chunk)
		return err
	})
	return c.wrap(err, "STREAM.SNAPSHOT."+name)
}

// getMessages reads a stream message by message. A consumer would be faster, but would change the source.
func (c *connection) getMessages(ctx context.Context, s *stream, w *natsserver.SnapshotWriter) error {
	state := s.State
	state.Consumers = 0
	if err := w.WriteState(state); err != nil {
		return err
	}

	for next := max(state.FirstSeq, 1); next <= state.LastSeq; {
		var resp struct{ Message server.StoredMsg }
		err := c.call(ctx, "STREAM.MSG.GET."+s.Config.Name, server.JSApiMsgGetRequest{Seq: next, NextFor: ">"}, &resp)
		if migrate.IgnoreNotFound(err) != nil {
			return err
		}
		m := resp.Message
		if m.Sequence < next || m.Sequence > state.LastSeq {
			break
		}

		if err := w.Write(&natsserver.Entry{Subject: m.Subject, Sequence: m.Sequence, Time: m.Time.UnixNano(), Header: m.Header, Data: m.Data}); err != nil {
			return err
		}
		next = m.Sequence + 1
	}
	return w.Close()
}
