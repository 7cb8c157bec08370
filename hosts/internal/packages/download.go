package packages

import (
	"context"
	"fmt"
	"io"
	"os"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// chunkBytes is small enough for the buffers that connections reuse.
const chunkBytes = 128 << 10

func (s *Service) download(ctx context.Context, q *api.DownloadRequest) (operation.Source[api.PackageChunk], error) {
	if err := checkRef(api.PackageRef{AppRef: q.AppRef, Hash: q.Hash}); err != nil {
		return nil, err
	}

	row, err := platform.Fetch(ctx, &s.Deps, replica.Linearizable, func(view *state.View) (table.Package, error) {
		return table.GetPackageRow(view, q.AppRef.String(), q.Hash)
	})
	if err != nil {
		return nil, err
	}
	return s.openRange(ctx, row.File(), &q.PackageRange)
}

func (s *Service) downloadAsHost(ctx context.Context, q *api.PackageRange) (operation.Source[api.PackageChunk], error) {
	var pkg api.Package
	err := s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		switch allowed, err := s.opts.HostHasPackage(ctx, view, q.Hash); {
		case err != nil:
			return err
		case !allowed:
			return errs.New(errs.Forbidden, "no app of this host uses package %s", q.Hash)
		}

		return table.ScanPackages(view, q.Hash, func(row *table.Package) bool {
			pkg = row.File()
			return false
		})
	})
	if err != nil {
		return nil, err
	}
	if pkg.Hash != q.Hash {
		return nil, errs.New(errs.NotFound, "package %s not found", q.Hash)
	}
	return s.openRange(ctx, pkg, q)
}

func (s *Service) openRange(ctx context.Context, p api.Package, q *api.PackageRange) (operation.Source[api.PackageChunk], error) {
	if q.Offset < 0 || q.Offset >= p.Size {
		return nil, errs.Invalid("offset", q.Offset, fmt.Sprintf("0 to %d", p.Size-1))
	}
	if err := s.ensure(ctx, p, "", q.Verify); err != nil {
		return nil, err
	}
	return s.openChunks(p, q.Offset)
}

func (s *Service) openChunks(p api.Package, offset int64) (operation.Source[api.PackageChunk], error) {
	f, err := os.Open(s.store.path(p.Hash))
	if err != nil {
		return nil, s.store.fileError(err)
	}
	return &chunks{file: f, offset: offset, size: p.Size, buf: make([]byte, min(chunkBytes, p.Size-offset))}, nil
}

// chunks streams a file. A chunk is valid until the next one is read.
type chunks struct {
	file         *os.File
	offset, size int64
	buf          []byte
}

func (c *chunks) Next(ctx context.Context) (*api.PackageChunk, error) {
	if c.offset == c.size {
		return nil, io.EOF
	}
	if err := ctx.Err(); err != nil {
		return nil, errs.From(err)
	}

	data := c.buf[:min(int64(len(c.buf)), c.size-c.offset)]
	if _, err := c.file.ReadAt(data, c.offset); err != nil {
		return nil, errs.New(errs.Unavailable, "cannot read %s: %v", c.file.Name(), err) // the client tries another node
	}
	c.offset += int64(len(data))
	return &api.PackageChunk{Size: c.size, Data: data}, nil
}

func (c *chunks) Close() { _ = c.file.Close() }
