package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync/atomic"

	"nekoq/services/backup/api"
	"nekoq/services/errs"
)

// BackupRequest selects the contents of a backup.
type BackupRequest = api.TakeRequest

// Backup is a backup file that is streamed from a server. It is complete when Read returns io.EOF. Only
// one goroutine may read it.
type Backup struct {
	chunks *Messages[api.Chunk]
	cancel context.CancelFunc
	unread []byte
	broken atomic.Bool // the connection was lost, or the server gave up

	// Done and Total report the progress in uncompressed bytes. The file is compressed, and therefore smaller.
	Done, Total int64
}

// TakeBackup starts an online backup of all data. If streams or packages are unreachable, TakeBackup or
// the first Read fails, unless the request sets AllowIncomplete.
func (c *Client) TakeBackup(ctx context.Context, r BackupRequest) (*Backup, error) {
	ctx, cancel := context.WithCancel(ctx)
	b := &Backup{cancel: cancel}
	started := false
	var err error
	b.chunks, err = Watch(ctx, c, &api.Take, func() *api.TakeRequest {
		if started { // cannot resume, because another server has a different state
			b.broken.Store(true)
			cancel()
			return nil
		}
		started = true
		return &r
	})
	if err != nil {
		cancel()
		return nil, err
	}
	return b, nil
}

// Read implements io.Reader.
func (b *Backup) Read(p []byte) (int, error) {
	for len(b.unread) == 0 {
		chunk, err := b.chunks.Next(context.Background())
		switch {
		case errors.Is(err, io.EOF):
			return 0, io.EOF
		case err != nil && b.broken.Load():
			cause := errs.From(cmp.Or(b.chunks.s.lastErr, err))
			return 0, errs.New(errs.Unavailable, "the backup did not finish: %s", cause.Message).Wrap(cause)
		case err != nil:
			return 0, err
		}
		b.unread, b.Done, b.Total = chunk.Bytes, chunk.Done, chunk.Total
	}
	n := copy(p, b.unread)
	b.unread = b.unread[n:]
	return n, nil
}

// Close releases the backup, and aborts it if it is incomplete.
func (b *Backup) Close() {
	b.chunks.Close()
	b.cancel()
}
