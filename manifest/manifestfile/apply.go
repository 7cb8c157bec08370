package manifestfile

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"nekoq/client"
	hosts "nekoq/hosts/api"
	"nekoq/hosts/appfile"
	"nekoq/manifest/api"
	"nekoq/services/errs"
)

// Apply applies the files with the options of req. The packages of apps are uploaded first, but only after
// a dry run has succeeded.
func (f *Files) Apply(ctx context.Context, c *client.Client, req api.ApplyManifestRequest) (*api.AppliedManifest, error) {
	for _, app := range f.apps {
		app.Match = matchIfPermitted(c)
	}

	req.Manifest = f.Manifest
	req.Source = f.Source
	if f.Source != "" && req.Repository == "" {
		req.Repository = repositoryOf(f.Source)
	}
	req.DryRun = req.DryRun || req.Check
	trial := req
	trial.DryRun = true
	err := f.resolvePackages(ctx, func(_ context.Context, _ hosts.AppRef, path string) (hosts.Package, error) {
		hash, err := hashFile(path)
		trial.Uploads = append(trial.Uploads, hash)
		return hosts.Package{Hash: hash}, err
	})
	if err != nil {
		return nil, err
	}

	if req.DryRun || len(trial.Uploads) > 0 {
		if planned, err := f.send(ctx, c, &trial); err != nil || req.DryRun {
			return planned, err
		}
		if err := f.resolvePackages(ctx, c.Packages().Upload); err != nil {
			return nil, err
		}
	}
	return f.send(ctx, c, &req)
}

// matchIfPermitted leaves it to the dry run to reject an app, because its error has the item's file and line.
func matchIfPermitted(c *client.Client) appfile.MatchFunc {
	return func(ctx context.Context, req *hosts.MatchPackageRequest) (string, error) {
		hash, err := c.Packages().Match(ctx, req)
		if errs.Has(err, errs.Forbidden) { // as in a check by someone who may only read
			asReader := *req
			asReader.AsReader = true
			hash, err = c.Packages().Match(ctx, &asReader)
		}

		if errs.Has(err, errs.Forbidden) || errs.Has(err, errs.InvalidArgument) || errs.Has(err, errs.UnknownField) {
			return "", nil
		}
		return hash, err
	}
}

func (f *Files) send(ctx context.Context, c *client.Client, req *api.ApplyManifestRequest) (*api.AppliedManifest, error) {
	applied, err := client.Call(ctx, c, &api.Apply, req)
	if err != nil {
		return nil, f.locate(f.values.HideError(err))
	}

	for _, change := range applied.Changes {
		f.values.HideChanges(change.Fields)
	}
	return applied, nil
}

// resolvePackages puts hashes in place of the paths of packages. An export has hashes already.
func (f *Files) resolvePackages(ctx context.Context, upload appfile.UploadFunc) (err error) {
	isPath := func(text string) bool { return hosts.CheckHash("package", text) != nil }
	for i, app := range f.apps {
		if err == nil && slices.ContainsFunc(slices.Collect(maps.Values(app.Spec.Package)), isPath) {
			f.Apps[i].AppSpec, err = app.Upload(ctx, filepath.Dir(f.places[fmt.Sprintf("apps[%d]", i)].file), upload)
		}
	}
	return err
}

func hashFile(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }()

	hash := sha256.New()
	_, err = io.Copy(hash, file)
	return hex.EncodeToString(hash.Sum(nil)), err
}
