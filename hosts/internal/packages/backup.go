package packages

import (
	"context"
	"errors"
	"io"
	"os"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Recent returns the sizes, by hash, of the packages of current, previous and rolling releases.
func (s *Service) Recent(ctx context.Context) (map[string]int64, error) {
	return platform.Fetch(ctx, &s.Deps, replica.Stale, Recent)
}

// Recent is Service.Recent for any state.
func Recent(view *state.View) (map[string]int64, error) {
	sizes := map[string]int64{}
	_, recent := table.PackagesInUse(view)
	return sizes, table.ScanPackages(view, "", func(row *table.Package) bool {
		if recent[row.Hash] {
			sizes[row.Hash] = row.Size
		}
		return true
	})
}

// Verify returns when this node has an intact copy of a package.
func (s *Service) Verify(ctx context.Context, hash string, size int64) error {
	return s.ensure(ctx, api.Package{Hash: hash, Size: size}, "", true)
}

// Open reads this node's copy of a package.
func (s *Service) Open(hash string) (io.ReadCloser, error) {
	f, err := os.Open(s.store.path(hash))
	if err != nil {
		return nil, s.store.fileError(err)
	}
	return f, nil
}

// Restore adds a package to the directory of a service that is not running.
func Restore(dir string, p api.Package, content io.Reader) error {
	if err := checkPackage(p); err != nil {
		return errs.New(errs.Corrupt, "the backup describes an invalid package: %s", errs.From(err).Message)
	}

	s := newStore(dir, clock.System())
	file := s.partial(p.Hash + copySuffix)
	file.discard()
	defer file.discard()
	if _, err := io.CopyBuffer(file, io.LimitReader(content, p.Size+1), make([]byte, api.PartBytes)); err != nil {
		return s.fileError(err)
	}

	err := file.commit(p)
	if errors.Is(err, errMismatch) {
		return errs.New(errs.Corrupt, "package %s in the backup does not match its hash", p.Hash)
	}
	return s.fileError(err)
}
