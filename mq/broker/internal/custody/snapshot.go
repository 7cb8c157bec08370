package custody

import (
	"context"
	"errors"
	"io"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/services/errs"
)

// takeSnapshot calls begin with the request that would restore a stream, and then writes its snapshot to content.
func takeSnapshot(ctx context.Context, s natsserver.Snapshot, begin func(*server.JSApiStreamRestoreRequest) error, content io.Writer) error {
	s.WindowBytes = 1 << 20
	return s.Take(ctx, begin, func(chunk []byte) error {
		_, err := content.Write(chunk)
		return err
	})
}

func restoreSnapshot(ctx context.Context, conn *nats.Conn, req *server.JSApiStreamRestoreRequest, content io.Reader) error {
	failed := func(err error) error {
		return errs.New(errs.Unavailable, "cannot restore stream %s: %v", req.Config.Name, err).Wrap(err)
	}
	writeChunk, err := natsserver.Over(conn).BeginRestore(ctx, req)
	if err != nil {
		return failed(err)
	}

	for chunk := make([]byte, 128<<10); ; {
		n, err := io.ReadFull(content, chunk)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			// nats-server never finishes a shutdown that overtakes the start of a restore, so end it first.
			_ = writeChunk(nil)
			return err
		}
		if err := writeChunk(chunk[:n]); err != nil {
			return failed(err)
		}
		if n == 0 {
			return nil
		}
	}
}
