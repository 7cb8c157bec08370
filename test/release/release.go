// Package release extracts and builds earlier commits for tests, in particular the last release, which
// this tree must stay compatible with (docs/compatibility.md). Test code only.
package release

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"nekoq/services/testkit/process"
)

const (
	// Commit is the last release.
	Commit = "b4c2d681af2a7d3cf94cdbbfdeeda07d9dd4c374"

	// Version2Commit is the release whose clusters run at cluster version 2.
	Version2Commit = "51e4335d5073a5f215da3d515418634c9c77a963"

	// Version1Commit is the release whose clusters run at cluster version 1.
	Version1Commit = "8969f98333c74453cd095749125a78e862ef23db"
)

// Root returns the top directory of the repository that holds the working directory.
func Root(ctx context.Context) (string, error) {
	return run(ctx, ".", "git", "rev-parse", "--show-toplevel")
}

// Extract copies the files of a commit of the repository at root into the directory dir.
func Extract(ctx context.Context, root, commit, dir string) error {
	archive := filepath.Join(dir, "files.tar")
	if _, err := run(ctx, root, "git", "archive", "--output", archive, commit); err != nil {
		return fmt.Errorf("the tests need the repository with its history (git fetch --unshallow): %w", err)
	}

	if _, err := run(ctx, dir, "tar", "-xf", archive); err != nil {
		return err
	}
	return os.Remove(archive)
}

// Build builds the nekoq command of a commit as the file bin. With -trimpath in GOFLAGS, as make sets
// it, the build cache has the packages of earlier runs and those that have not changed since the commit.
func Build(ctx context.Context, root, commit, bin string) error {
	dir, err := os.MkdirTemp("", "nekoq-commit-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	if err := Extract(ctx, root, commit, dir); err != nil {
		return err
	}
	return process.BuildNekoq(ctx, dir, bin)
}

// building serialises the builds, which would otherwise each compile the packages that they share.
var buildMu sync.Mutex

// Binary returns the path of the nekoq command of a commit, which is given by its full hash.
// It builds the command once, and keeps it in the user's cache directory.
func Binary(ctx context.Context, commit string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	bin := filepath.Join(cache, "nekoq", "commits", runtime.GOOS+"-"+runtime.GOARCH, "nekoq-"+commit)
	if _, err := os.Stat(bin); err == nil {
		return bin, nil
	}

	buildMu.Lock()
	defer buildMu.Unlock()
	if _, err := os.Stat(bin); err == nil {
		return bin, nil
	}
	return bin, buildAtomically(ctx, commit, bin)
}

// buildAtomically builds into a temporary file and renames it, so that other processes never see a partial binary.
func buildAtomically(ctx context.Context, commit, bin string) error {
	root, err := Root(ctx)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(bin), 0o755); err != nil {
		return err
	}

	partial := bin + "." + rand.Text()
	defer os.Remove(partial)
	if err := Build(ctx, root, commit, partial); err != nil {
		return err
	}
	return os.Rename(partial, bin)
}

func run(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = dir, &stderr

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
