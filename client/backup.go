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

// BackupRequest says what a backup is to have.
type BackupRequest = api.TakeRequest

// Backup is a backup file that comes from a server, read by one goroutine. It is whole when Read has
// given io.EOF.
type Backup struct {
	chunks *Messages[api.Chunk]
	cancel context.CancelFunc
	left   []byte
	broken atomic.Bool // the connection was lost, or the server gave up

	// Done and Total are bytes of what is backed up; the file is smaller, as it is compressed.
	Done, Total int64
}

// TakeBackup has a server take a backup of everything while it runs. If streams or packages
// cannot be reached, it or the first Read fails, unless the request has AllowIncomplete.
func (c *Client) TakeBackup(ctx context.Context, r BackupRequest) (*Backup, error) {
	ctx, cancel := context.WithCancel(ctx)
	b := &Backup{cancel: cancel}
	begun := false
	var err error
	b.chunks, err = Watch(ctx, c, &api.Take, func() *api.TakeRequest {
		if begun { // another server has another state, so there is no going on
			b.broken.Store(true)
			cancel()
			return nil
		}
		begun = true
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
	for len(b.left) == 0 {
		chunk, err := b.chunks.Next(context.Background())
		switch {
		case errors.Is(err, io.EOF):
			return 0, io.EOF
		case err != nil && b.broken.Load():
			why := errs.From(cmp.Or(b.chunks.s.last, err))
			return 0, errs.New(errs.Unavailable, "the backup did not finish: %s", why.Message).Wrap(why)
		case err != nil:
			return 0, err
		}
		b.left, b.Done, b.Total = chunk.Bytes, chunk.Done, chunk.Total
	}
	n := copy(p, b.left)
	b.left = b.left[n:]
	return n, nil
}

// Close ends the backup, whole or not.
func (b *Backup) Close() {
	b.chunks.Close()
	b.cancel()
}
