package upload

import (
	"context"
	"io"
	"sync"

	"nekoq/internal/backup/objectstore"
)

// maxReceipts limits the receipts that pile up while the store cannot be listed. An object without one is read.
const maxReceipts = 10_000

// receiptStore remembers what this leader has put, so that a check need not read those objects.
type receiptStore struct {
	objectstore.Store

	mu    sync.Mutex
	sizes map[string]int64 // by name; -1 for an unconfirmed put, whose object may exist all the same
}

func newReceiptStore(store objectstore.Store) *receiptStore {
	return &receiptStore{Store: store, sizes: map[string]int64{}}
}

func (s *receiptStore) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	s.note(name, -1)
	counted := &countingReader{Reader: content}
	if _, exact := content.(io.Seeker); exact {
		counted.bytes = size
	} else {
		content = counted
	}

	if err := s.Store.Put(ctx, name, content, size); err != nil {
		return err
	}
	s.note(name, counted.bytes)
	return nil
}

func (s *receiptStore) note(name string, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.sizes) >= maxReceipts {
		clear(s.sizes)
	}
	s.sizes[name] = size
}

// redeem reports whether this leader has put a listed object, and whether it has the size that was put. A receipt
// is valid once, so that a later change of the object shows.
func (s *receiptStore) redeem(object objectstore.Object) (own, intact bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size, own := s.sizes[object.Name]
	delete(s.sizes, object.Name)
	return own, own && size == object.Size
}

type countingReader struct {
	io.Reader
	bytes int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.bytes += int64(n)
	return n, err
}
