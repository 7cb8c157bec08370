package hosts

import (
	"context"
	"io"
	"math"
	"path/filepath"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/packages"
	"nekoq/hosts/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Dir returns the directory of the service in a data directory.
func Dir(dataDir string) string { return filepath.Join(dataDir, "hosts") }

// PackagesDir returns the directory of the packages in a data directory.
func PackagesDir(dataDir string) string { return filepath.Join(Dir(dataDir), packages.DirName) }

// Packages returns the packages of this node, for backups.
func (s *Service) Packages() *packages.Service { return s.packages }

// HasRecentPackages reports whether the state names packages that belong in a backup.
func HasRecentPackages(view *state.View) bool {
	_, recent := table.PackagesInUse(view)
	return len(recent) > 0
}

// RecentPackages returns the sizes, by hash, of the packages that belong in a backup.
func RecentPackages(view *state.View) (map[string]int64, error) { return packages.Recent(view) }

// RestorePackage adds a package from a backup to a data directory that no server uses.
func RestorePackage(dataDir, hash string, size int64, content io.Reader) error {
	return packages.Restore(Dir(dataDir), api.Package{Hash: hash, Size: size}, content)
}

func (s *Service) hostHasPackage(ctx context.Context, view *state.View, hash string) (bool, error) {
	host, err := agents.Caller(ctx, view)
	return err == nil && s.apps.HostHasPackage(view, host, hash), err
}

// AssumePackage makes an app's package exist in the draft of ctx, which must be a dry run.
func AssumePackage(ctx context.Context, p replica.Proposer, app api.AppRef, hash string) error {
	return replica.Step(p, table.KindPutPackage, &table.PutPackage{Hash: hash, App: app.String(), Size: 1, MaxTotalBytes: math.MaxInt64})(ctx)
}
