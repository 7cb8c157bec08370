package appfile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"nekoq/hosts/api"
)

// UploadFunc stores the file at a path in the cluster, like client.Packages.Upload.
type UploadFunc func(ctx context.Context, app api.AppRef, path string) (api.Package, error)

// Upload uploads the app's packages and returns its definition with their hashes. Relative paths
// start at dir. A directory is packed first. Nothing is uploaded unless every package is usable.
func (f *File) Upload(ctx context.Context, dir string, upload UploadFunc) (api.AppSpec, error) {
	spec := f.Spec
	if len(spec.Package) == 0 {
		return spec, nil
	}

	scratch, err := os.MkdirTemp("", "nekoq-package-")
	if err != nil {
		return spec, err
	}
	defer func() { _ = os.RemoveAll(scratch) }()

	platforms := slices.Sorted(maps.Keys(spec.Package))
	paths := make([]string, len(platforms))
	isPacked := make([]bool, len(platforms))
	for i, platform := range platforms {
		packed := filepath.Join(scratch, fmt.Sprintf("%s-%d.tar.gz", f.App.Name, i+1))
		if paths[i], err = f.packagePath(ctx, dir, spec.Package[platform], packed); err != nil {
			if ctx.Err() != nil {
				return spec, ctx.Err()
			}
			return spec, f.errorAt("package."+platform, "%v", err)
		}
		isPacked[i] = paths[i] == packed
	}

	if spec.PackageFile == "" {
		if spec.PackageFile, err = f.detectPackageFile(platforms, paths); err != nil {
			return spec, err
		}
		if err := validate(spec); err != nil {
			return spec, f.Locate(err)
		}
	}

	spec.Package = map[string]string{}
	for i, platform := range platforms {
		if isPacked[i] && f.Match != nil {
			deployed, err := f.matchDeployed(ctx, platform, paths[i])
			if err != nil {
				return spec, err
			}
			if deployed != "" {
				spec.Package[platform] = deployed
				continue
			}
		}

		p, err := upload(ctx, f.App, paths[i])
		if err != nil {
			return spec, err
		}
		spec.Package[platform] = p.Hash
	}
	return spec, nil
}

// packagePath returns the file to upload for a path of the app file. It packs a directory into the file packed.
func (f *File) packagePath(ctx context.Context, dir, path, packed string) (string, error) {
	if path == "" {
		return "", errors.New("want the path of a file or a directory")
	}
	if !filepath.IsAbs(path) {
		path = dir + string(filepath.Separator) + path // filepath.Join would resolve a ".." after a link wrongly
	}

	info, err := os.Stat(path)
	switch {
	case err != nil:
		return "", fmt.Errorf("%s: %w; paths are relative to the app file", path, errors.Unwrap(err))
	case info.Mode().IsRegular() && info.Size() > api.MaxPackageBytes:
		return "", fmt.Errorf("%s has %d bytes; the maximum of a package is 1 GiB", path, info.Size())
	case info.Mode().IsRegular() && info.Size() == 0:
		return "", fmt.Errorf("%s is empty; build the app first", path)
	case info.Mode().IsRegular():
		return path, nil
	case !info.IsDir():
		return "", fmt.Errorf("%s is neither a regular file nor a directory", path)
	case f.Spec.PackageFile != "":
		return "", fmt.Errorf("%s is a directory, but package_file needs a single file", path)
	}

	out, err := os.Create(packed)
	if err != nil {
		return "", err
	}
	if err := errors.Join(Pack(ctx, out, path), out.Close()); err != nil {
		return "", err
	}
	return packed, nil
}
