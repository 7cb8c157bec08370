package objectstore

import (
	"context"
	"io"

	"nekoq/services/errs"
)

// download is the content of an object from some offset on. Its errors are those of its store, so that a broken
// connection or disk does not look like a truncated object.
type download struct {
	io.ReadCloser
	wrap func(error) error

	start   int64 // the offset of the first byte
	version version
	err     error // ends all later reads
}

// version tells apart the objects that have had one name.
type version struct {
	tag  string // empty if the store has none
	size int64  // negative if the store does not say
}

func (v version) differsFrom(other version) bool {
	tagDiffers := v.tag != "" && other.tag != "" && v.tag != other.tag
	sizeDiffers := v.size >= 0 && other.size >= 0 && v.size != other.size
	return tagDiffers || sizeDiffers
}

func (d *download) Read(p []byte) (int, error) {
	if d.err != nil {
		return 0, d.err
	}

	n, err := d.ReadCloser.Read(p)
	if err != io.EOF {
		err = d.wrap(err)
	}
	d.err = err
	return n, err
}

// rangeGetter is a Store that can start a download within an object.
type rangeGetter interface {
	// getFrom starts at offset, or else at 0. size is that of the object in an earlier download, or negative.
	getFrom(ctx context.Context, name string, offset, size int64) (*download, error)
}

// getFrom starts a download at offset if the store can, and otherwise at 0.
func getFrom(ctx context.Context, store Store, name string, offset, size int64) (*download, error) {
	if ranges, ok := store.(rangeGetter); ok {
		return ranges.getFrom(ctx, name, offset, size)
	}
	content, err := store.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	return &download{ReadCloser: content, wrap: func(err error) error { return err }, version: version{size: -1}}, nil
}

// resumingDownload reads one version of an object, through as many downloads as that takes.
type resumingDownload struct {
	ctx   context.Context
	store *retrying
	name  string

	current *download // nil after a failure
	offset  int64     // of the next byte
	version version   // of the bytes before offset
}

// open starts a download, and brings it to the offset.
func (d *resumingDownload) open() error {
	next, err := getFrom(d.ctx, d.store.Store, d.name, d.offset, d.version.size)
	if err != nil {
		return err
	}
	if d.offset == 0 {
		d.version = next.version
	}

	if err := d.skipToOffset(next); err != nil {
		_ = next.Close()
		return err
	}
	d.current = next
	return nil
}

// skipToOffset discards what was read before, which a server that ignores the range sends again.
func (d *resumingDownload) skipToOffset(next *download) error {
	switch {
	case next.version.differsFrom(d.version):
		return errs.New(errs.Unavailable, "object %s was replaced while it was being read; try again", d.name).Wrap(errPermanent)
	case next.start > d.offset:
		return errs.New(errs.Unavailable, "the store sent object %s from byte %d instead of byte %d", d.name, next.start, d.offset)
	}

	_, err := io.CopyN(io.Discard, next, d.offset-next.start)
	if err == io.EOF {
		return d.endedEarly()
	}
	return err
}

func (d *resumingDownload) endedEarly() error {
	return errs.New(errs.Unavailable, "the download of object %s ended early", d.name).Wrap(errTemporary)
}

func (d *resumingDownload) Read(p []byte) (n int, err error) {
	err = d.store.do(d.ctx, func() (err error) {
		n, err = d.readOnce(p)
		return err
	})
	return n, err
}

// readOnce returns either bytes or an error, so that only an attempt without progress counts as failed.
func (d *resumingDownload) readOnce(p []byte) (int, error) {
	if d.offset > 0 && d.offset == d.version.size {
		return 0, io.EOF // a range may not be empty
	}
	if d.current == nil {
		if err := d.open(); err != nil {
			return 0, err
		}
	}

	n, err := d.current.Read(p)
	d.offset += int64(n)
	if n > 0 {
		return n, nil // the next read meets the error again
	}

	if err == io.EOF && d.offset < d.version.size {
		err = d.endedEarly()
	}
	if err != nil && err != io.EOF {
		_ = d.Close()
	}
	return 0, err
}

func (d *resumingDownload) Close() error {
	if d.current == nil {
		return nil
	}
	err := d.current.Close()
	d.current = nil
	return err
}
