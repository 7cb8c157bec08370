package apps

import (
	"context"
	"encoding/json"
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

// hasDir reports whether a release has a directory. Otherwise it runs in the data directory.
func hasDir(r *api.HostRelease) bool { return r != nil && (r.Package != nil || len(r.Files) > 0) }

// releaseDir names the directory of a release, or is empty if it has none. Releases with the same
// package, files and user share one.
func (a *app) releaseDir(r *api.HostRelease) string {
	if !hasDir(r) {
		return ""
	}

	key := "/" + r.Spec.User
	if r.Package != nil {
		key = r.Package.Hash + key
	}
	if r.Spec.PackageFile != "" {
		key += "/" + r.Spec.PackageFile
	}
	if len(r.Files) > 0 {
		files, _ := json.Marshal(r.Files) // strings always encode
		key += a.Salt + string(files)
	}
	return shortHash(key)
}

func (a *app) workDir(r *api.HostRelease) string {
	if !hasDir(r) {
		return a.path(dataDir)
	}
	return a.path(releasesDir, a.releaseDir(r))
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

	if _, err := os.Stat(a.workDir(r)); hasDir(r) && err != nil {
		if err := a.install(ctx, r, user); err != nil {
			return err
		}
	}

	programs := []string{r.Spec.Command[0]}
	if service := r.Spec.Service; service != nil && service.Check.Command != nil {
		programs = append(programs, (*service.Check.Command)[0])
	}
	for _, program := range programs {
		if err := unpack.CheckProgram(a.workDir(r), program, runtime.GOOS, runtime.GOARCH); err != nil {
			return errors.New(errs.From(err).Message)
		}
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

// install downloads and unpacks the package of a release, and adds its rendered files.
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

	archive, files := "", filepath.Join(scratch, "files")
	if r.Package != nil {
		archive = filepath.Join(scratch, "archive")
		if err := a.download(ctx, *r.Package, archive); err != nil {
			return fmt.Errorf("download the package: %s", a.describe(err))
		}
	}

	options := unpack.Options{OS: runtime.GOOS, Arch: runtime.GOARCH, UID: -1, GID: -1, SingleFile: r.Spec.PackageFile, Files: r.Files}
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
	keep := []string{a.Spare, a.releaseDir(a.Completed), a.releaseDir(a.Active), a.releaseDir(a.Task.Run), a.releaseDir(a.Task.Stage)}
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
