// Package release extracts and builds earlier commits for tests, in particular the last release, which
// this tree must stay compatible with (docs/reference/compatibility.md). Test code only.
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
	"syscall"

	"nekoq/services/testkit/process"
)

const (
	// Commit is the last release.
	Commit = "431f3cf7a2616767f227d4cc0b5be68f8078ce3a"

	// Version5Commit is the release whose clusters run at cluster version 5.
	Version5Commit = "447bb3f836a444901dc8c0b28a205827290183f3"

	// Version4Commit is the release whose clusters run at cluster version 4.
	Version4Commit = "bcface707b5a2fd874a789a384a1fc6495eba09f"

	// Version3Commit is the release whose clusters run at cluster version 3.
	Version3Commit = "b4c2d681af2a7d3cf94cdbbfdeeda07d9dd4c374"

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

// toolchainOf returns the Go that a release was built with. A newer standard library would change its behaviour, such
// as the output and the errors of encoding/json, and so hide a difference between the release and this tree.
func toolchainOf(commit string) string {
	if commit == Commit || commit == Version5Commit {
		return "go1.27.3"
	}
	return "go1.26.8"
}

// buildFlags leave most code unoptimised, because tests take longer to compile a release than to run it.
// With -trimpath, the releases share the packages that did not change between them.
const buildFlags = "-trimpath -buildvcs=false -tags=nomsgpack '-gcflags=all=-dwarf=false -N -l' " +
	"-gcflags=std=-dwarf=false -gcflags=golang.org/x/crypto/...=-dwarf=false"

// quickFlags are added to the flags of this tree, so they name only packages that the two cannot share.
const quickFlags = " -buildvcs=false '-gcflags=nekoq/...=-dwarf=false -N -l' '-gcflags=github.com/nats-io/...=-dwarf=false -N -l'"

// isQuick reports whether a release is built with the Go and the flags of this tree, and so reuses most of its
// compiled libraries. The gate asks for that, and make release-check repeats its tests with the release's own Go.
func isQuick() bool { return os.Getenv("TEST_QUICK_RELEASE") != "" }

// GoEnv returns the additional environment of a go command that compiles the files of a release.
func GoEnv(commit string) []string {
	if isQuick() {
		return []string{"GOFLAGS=" + os.Getenv("GOFLAGS") + quickFlags, "CGO_ENABLED=0", process.BuildGC}
	}
	return []string{"GOTOOLCHAIN=" + toolchainOf(commit), "GOFLAGS=" + buildFlags, "CGO_ENABLED=0", process.BuildGC}
}

// Build builds the nekoq command of a commit as the file bin.
func Build(ctx context.Context, root, commit, bin string) error {
	dir, err := os.MkdirTemp("", "nekoq-commit-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	if err := Extract(ctx, root, commit, dir); err != nil {
		return err
	}

	// The compiler costs less CPU time on one thread.
	cmd := exec.CommandContext(ctx, "go", "build", "-toolexec=env GOMAXPROCS=1", "-ldflags=-s -w", "-o", bin, "./cmd/nekoq")
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), GoEnv(commit)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build commit %s: %w\n%s", commit, err, out)
	}
	return nil
}

// Binary returns the path of the nekoq command of a commit, which is given by its full hash.
// It builds the command once, and keeps it in the user's cache directory.
func Binary(ctx context.Context, commit string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	bin := filepath.Join(cache, "nekoq", "commits", runtime.GOOS+"-"+runtime.GOARCH, "nekoq-"+commit)
	if isQuick() {
		bin += "-quick"
	}
	if _, err := os.Stat(bin); err == nil {
		return bin, nil
	}

	// Concurrent builds would each compile the packages that they share.
	lock, err := lockDirectory(filepath.Dir(bin))
	if err != nil {
		return "", err
	}
	defer lock.Close()

	if _, err := os.Stat(bin); err == nil {
		return bin, nil
	}
	return bin, buildAtomically(ctx, commit, bin)
}

// lockDirectory creates a directory, and waits for its lock. Closing the file releases it.
func lockDirectory(path string) (*os.File, error) {
	if err := os.MkdirAll(path, 0o755); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}

	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
		_ = dir.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return dir, nil
}

// buildAtomically builds into a temporary file and renames it, so that other processes never see a partial binary.
func buildAtomically(ctx context.Context, commit, bin string) error {
	root, err := Root(ctx)
	if err != nil {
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
