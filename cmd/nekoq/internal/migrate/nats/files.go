package nats

import (
	"context"
	"io"
	"log/slog"
	"os"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker"
)

// Before 2.15, a snapshot was a compressed tar archive of the stream's storage files. This file converts in
// both directions, through a temporary server without ports.

// minMessagesForFiles is the size from which the conversion costs less than syncing each message.
const minMessagesForFiles = 1000

// fromFiles converts the snapshot of an older server.
func fromFiles(ctx context.Context, config server.StreamConfig, files *snapshot) (*snapshot, error) {
	// Keep the messages that only an omitted consumer is interested in.
	config.Retention = server.LimitsPolicy

	return spool(config.Name, func(w io.Writer) error {
		return withFolder(ctx, config, files.content(), func(f *broker.Folder) error { return f.SaveStream(ctx, config.Name, w) })
	})
}

// prefersFiles reports whether to restore a stream from its files, which NekoQ syncs once. Files lack what
// is in memory, and their consumers are added after the messages, which another retention may remove meanwhile.
func (t *target) prefersFiles(m move) bool {
	if m.Config.MaxBytes > 0 && float64(m.State.Bytes) > t.spareBytes/2 { // the server counts the files on top of max_bytes
		return false
	}
	if m.Config.AllowMsgSchedules { // the temporary server must not fire them, and so does not index them
		return false
	}
	for _, c := range m.consumers {
		if c.Config.MemoryStorage {
			return false
		}
	}
	return m.Config.Storage == server.FileStorage && m.Config.Retention == server.LimitsPolicy && m.State.Msgs >= minMessagesForFiles
}

// toFiles converts the snapshot that fill writes.
func toFiles(ctx context.Context, config server.StreamConfig, fill func(io.Writer) error) (*snapshot, error) {
	content, pipe := io.Pipe()
	defer content.Close()
	go func() { _ = pipe.CloseWithError(fill(pipe)) }()

	return spool(config.Name, func(w io.Writer) error {
		return withFolder(ctx, config, content, func(f *broker.Folder) error {
			f.Close() // completes the files
			return natsserver.WriteTar(w, f.StreamFiles(config.Name))
		})
	})
}

// withFolder calls use with a temporary server that has restored a snapshot.
func withFolder(ctx context.Context, config server.StreamConfig, content io.Reader, use func(*broker.Folder) error) error {
	dir, err := os.MkdirTemp("", tempPattern)
	if err != nil {
		return tempError(err)
	}
	defer os.RemoveAll(dir)

	folder, err := broker.OpenFolder(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer folder.Close()

	config.Mirror, config.MirrorDirect, config.AllowMsgSchedules = nil, false, false
	head := encode(server.JSApiStreamRestoreRequest{Config: stageStream(config)})
	if err := folder.RestoreStream(context.WithoutCancel(ctx), head, content); err != nil { // Close may hang during a restore
		return err
	}
	return use(folder)
}
