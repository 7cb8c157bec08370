package backup

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"slices"

	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/errs"
)

// Packages provides access to the app packages on a node.
type Packages interface {
	// Recent returns the sizes, by hash, of the packages that belong in a backup.
	Recent(ctx context.Context) (map[string]int64, error)
	// Verify returns nil once the node has an intact copy of a package.
	Verify(ctx context.Context, hash string, size int64) error
	Open(hash string) (io.ReadCloser, error)
}

// packageSet collects the packages of one backup.
type packageSet struct {
	source Packages // nil if the node has none
	sizes  map[string]int64
}

func newPackageSet(find func() Packages) *packageSet {
	set := &packageSet{sizes: map[string]int64{}}
	if find != nil {
		set.source = find()
	}
	return set
}

func (s *packageSet) addRecent(ctx context.Context) error {
	if s.source == nil {
		return nil
	}
	recent, err := s.source.Recent(ctx)
	maps.Copy(s.sizes, recent)
	return err
}

// addToManifest lists the intact packages in the manifest, and records the others as missing.
func (s *packageSet) addToManifest(ctx context.Context, m *api.Manifest, log *slog.Logger) error {
	for _, hash := range slices.Sorted(maps.Keys(s.sizes)) {
		switch err := s.source.Verify(ctx, hash, s.sizes[hash]); {
		case ctx.Err() != nil:
			return errs.From(ctx.Err())
		case err != nil:
			log.Warn("a package cannot be backed up", "hash", hash, "error", err)
			m.LeftOutPackages = append(m.LeftOutPackages, hash)
		default:
			m.Packages = append(m.Packages, api.PackageFile{Hash: hash, Size: s.sizes[hash]})
		}
	}
	return nil
}

// save writes a package's section. content must be a writer that wraps file.
func (s *packageSet) save(p api.PackageFile, file *archive.Writer, content io.Writer) error {
	src, err := s.source.Open(p.Hash)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }()

	head, err := json.Marshal(p)
	if err != nil {
		return err
	}
	if err := file.Begin(archive.Section{Name: archive.Package, Head: head}); err != nil {
		return err
	}
	if _, err := io.Copy(content, src); err != nil {
		return err
	}
	return file.End()
}
