package apps

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"nekoq/hosts/agent/internal/supervise"
	"nekoq/hosts/agent/internal/unpack"
	"nekoq/hosts/api"
	"nekoq/internal/sleep"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// packageDir names the directory of a release's package, or is empty if it has none. Releases with
// the same package and user share one.
func packageDir(r *api.HostRelease) string {
	if r == nil || r.Package == nil {
		return ""
	}

	key := r.Package.Hash + "/" + r.Spec.User
	if r.Spec.PackageFile != "" {
		key += "/" + r.Spec.PackageFile
	}
	return shortHash(key)
}

func (a *app) workDir(r *api.HostRelease) string {
	if r.Package == nil {
		return a.path(dataDir)
	}
	return a.path(releasesDir, packageDir(r))
}

func (a *app) program(r *api.HostRelease, command []string) string {
	if filepath.IsAbs(command[0]) {
		return command[0]
	}
	return filepath.Join(a.workDir(r), command[0])
}

// prepare does all that can be done for a release while another one runs. It runs beside the app's
// goroutine, and uses only fields that never change.
func (a *app) prepare(ctx context.Context, r *api.HostRelease) error {
	if reason := r.Rejection(); reason != "" {
		return errors.New(reason)
	}
	if err := a.m.Allow(a.ref, r.Spec.User); err != nil {
		return err
	}
	if len(r.Spec.Command) == 0 {
		return nil
	}

	user, err := supervise.LookupUser(r.Spec.User)
	if err != nil {
		return err
	}
	if err := makeTraversable(a.path(releasesDir)); err != nil {
		return err
	}
	if err := checkReachable(a.dir, user); err != nil {
		return err
	}

	if _, err := os.Stat(a.workDir(r)); r.Package != nil && err != nil {
		if err := a.install(ctx, r, user); err != nil {
			return err
		}
	}
	if err := unpack.CheckProgram(a.workDir(r), r.Spec.Command[0], runtime.GOOS, runtime.GOARCH); err != nil {
		return errors.New(errs.From(err).Message)
	}
	return nil
}

// describe returns why a package could not be installed, without the paths of temporary files.
func (a *app) describe(err error) string {
	text := err.Error()
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Code != errs.Internal {
		text = e.Message // Error repeats the cause
	}

	if errno, ok := errors.AsType[syscall.Errno](err); ok && strings.Contains(text, a.path(releasesDir)) {
		text = fmt.Sprintf("cannot write to %s: %v", a.dir, errno)
		if errs.DiskFull(err) {
			text += "; free some disk space"
		}
	}
	return text
}

// install downloads and unpacks the package of a release.
func (a *app) install(ctx context.Context, r *api.HostRelease, user supervise.User) error {
	// The agent's own directory hides the files until their directory is private.
	scratch := a.workDir(r) + ".partial"
	if err := os.MkdirAll(scratch, 0o700); err != nil {
		return errors.New(a.describe(err))
	}
	defer func() {
		if a.m.ctx.Err() == nil { // after Close, the next agent resumes the download
			_ = removeAll(scratch)
		}
	}()

	archive, files := filepath.Join(scratch, "archive"), filepath.Join(scratch, "files")
	if err := a.download(ctx, *r.Package, archive); err != nil {
		return fmt.Errorf("download the package: %s", a.describe(err))
	}

	options := unpack.Options{OS: runtime.GOOS, Arch: runtime.GOARCH, UID: -1, GID: -1, SingleFile: r.Spec.PackageFile}
	if program := r.Spec.Command[0]; !filepath.IsAbs(program) {
		options.Program = program
	}
	if user.Other() {
		options.UID, options.GID = user.UID, user.GID
	}
	if err := removeAll(files); err != nil {
		return err
	}
	if err := unpack.Archive(ctx, archive, files, options); err != nil {
		return fmt.Errorf("unpack the package: %s", a.describe(err))
	}
	if err := makePrivate(files, user); err != nil {
		return err
	}
	if err := os.Rename(files, a.workDir(r)); err != nil {
		return err
	}
	return datafile.SyncDir(a.path(releasesDir))
}

// download retries while the cluster is away.
func (a *app) download(ctx context.Context, p api.Package, path string) error {
	for failures := 1; ; failures++ {
		err := a.m.cluster.Download(ctx, p, path)
		if err == nil || errs.DiskFull(err) || !errs.From(err).Retryable() || !sleep.For(ctx, a.m.backoff(failures)) {
			return err
		}
	}
}

// prune deletes the packages that no release needs. No preparation may be running.
func (a *app) prune() {
	keep := []string{a.Spare, packageDir(a.Completed), packageDir(a.Active), packageDir(a.Task.Run), packageDir(a.Task.Stage)}
	if a.hook != nil {
		keep = append(keep, a.hook.Package)
	}
	entries, _ := os.ReadDir(a.path(releasesDir))
	for _, entry := range entries {
		if slices.Contains(keep, strings.TrimSuffix(entry.Name(), ".partial")) {
			continue
		}

		// Renamed first, so that a crash leaves no half of a package under a valid name.
		old := a.path(releasesDir, entry.Name())
		if os.Rename(old, old+".old") == nil {
			old += ".old"
		}
		if err := removeAll(old); err != nil {
			a.logger.Warn("cannot delete an old release", "error", err)
		}
	}
}
