package packages

import (
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"os"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// match returns the app's deployed package if it differs from the caller's only in its compression.
func (s *Service) match(ctx context.Context, q *api.MatchPackageRequest) (*api.PackageMatch, error) {
	if err := checkRef(q.PackageRef); err != nil {
		return nil, err
	}
	if err := q.Content.Check(); err != nil {
		return nil, err
	}

	deployed, err := platform.Fetch(ctx, &s.Deps, replica.Linearizable, func(view *state.View) (api.Package, error) {
		return deployedPackage(view, q.AppRef.String(), q.Platform)
	})
	switch {
	case errs.Has(err, errs.NotFound):
		return &api.PackageMatch{}, nil // the app or the platform is new
	case err != nil:
		return nil, err
	case deployed.Hash == q.Hash:
		return &api.PackageMatch{}, nil // the upload sends nothing, unless it can replace lost copies
	}

	if s.hasContent(ctx, deployed, q.Content) {
		return &api.PackageMatch{Hash: deployed.Hash}, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, errs.From(err)
	}
	return &api.PackageMatch{}, nil
}

// hasContent is false for a package that is lost or damaged, because that must not prevent the next release.
func (s *Service) hasContent(ctx context.Context, p api.Package, content api.PackageContent) bool {
	if s.ensure(ctx, p, "", false /* verify */) != nil {
		return false
	}
	file, err := os.Open(s.store.path(p.Hash))
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }()

	return hasTrailer(file, p.Size, content) && decompressesTo(ctx, file, content)
}

// deployedPackage returns a package of the release with which an apply compares its definition.
func deployedPackage(view *state.View, appKey, platform string) (api.Package, error) {
	app, err := table.GetApp(view, appKey)
	if err != nil {
		return api.Package{}, err
	}
	release, err := table.GetRelease(view, appKey, app.Target())
	if err != nil {
		return api.Package{}, err
	}
	row, err := table.GetPackageRow(view, appKey, release.Packages[platform])
	return row.File(), err
}

// hasTrailer rules out nearly every other content without decompressing it. A gzip file ends with the
// checksum of its content, and the size modulo 2^32 (RFC 1952, section 2.3.1).
func hasTrailer(file io.ReaderAt, fileSize int64, content api.PackageContent) bool {
	var trailer [8]byte
	if _, err := file.ReadAt(trailer[:], fileSize-int64(len(trailer))); err != nil {
		return false
	}

	checksum := binary.LittleEndian.Uint32(trailer[:4])
	size := binary.LittleEndian.Uint32(trailer[4:])
	return checksum == content.CRC32 && size == uint32(content.Size)
}

// decompressesTo reports whether file is intact gzip with this content. It stops when it has exceeded the
// content's size, or ctx has ended.
func decompressesTo(ctx context.Context, file io.Reader, content api.PackageContent) bool {
	decompressed, err := gzip.NewReader(file)
	if err != nil {
		return false
	}

	sum := sha256.New()
	for size := int64(0); size <= content.Size && ctx.Err() == nil; size += api.PartBytes {
		if _, err := io.CopyN(sum, decompressed, api.PartBytes); err != nil {
			return errors.Is(err, io.EOF) && hex.EncodeToString(sum.Sum(nil)) == content.Hash
		}
	}
	return false
}
