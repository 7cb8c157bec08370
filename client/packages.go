package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"nekoq/hosts/api"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const (
	// transferTimeout bounds the wait for one part of a package.
	transferTimeout = time.Minute
	// replicationTimeout bounds a request during which nodes may copy a whole package.
	replicationTimeout = 10 * time.Minute
	// maxUploadRestarts is how often an upload moves to another node after its node has failed.
	maxUploadRestarts = 3
)

// Packages uploads and downloads the archives that apps are made of.
type Packages struct{ c *Client }

// Packages returns the client for packages.
func (c *Client) Packages() Packages { return Packages{c} }

// Upload stores a file as a package of an app, which need not exist yet. It sends nothing if the app has
// the package already, and resumes an interrupted upload.
func (p Packages) Upload(ctx context.Context, app api.AppRef, path string) (api.Package, error) {
	f, err := os.Open(path)
	if err != nil {
		return api.Package{}, errs.New(errs.InvalidArgument, "cannot read the package: %v", err).Wrap(err)
	}
	defer func() { _ = f.Close() }()

	pkg, err := describePackage(f)
	if err != nil {
		return api.Package{}, err
	}

	for restarts := 0; ; restarts++ {
		err := p.send(ctx, app, pkg, f)
		if err == nil {
			return pkg, nil
		}

		// not_found means that the node has left the cluster.
		code := errs.CodeOf(err)
		nodeFailed := canFailOver(code) || code == errs.DeadlineExceeded || code == errs.NotFound
		if !nodeFailed || restarts == maxUploadRestarts || ctx.Err() != nil {
			return api.Package{}, err
		}
	}
}

// Match returns the hash of the app's deployed package if that differs from the described one only in its
// compression. It returns "" if the described package should be uploaded.
func (p Packages) Match(ctx context.Context, req *api.MatchPackageRequest) (string, error) {
	match, err := callWithin(ctx, p.c.cfg.Timeout, p.c, &api.MatchPackage, req) // reports a cluster that is down soon
	if errs.Has(err, errs.DeadlineExceeded) && ctx.Err() == nil {
		match, err = callWithin(ctx, replicationTimeout, p.c, &api.MatchPackage, req)
	}
	if err != nil {
		return "", err
	}
	return match.Hash, nil
}

func describePackage(f *os.File) (api.Package, error) {
	info, err := f.Stat()
	switch {
	case err != nil:
		return api.Package{}, errs.File("the package "+f.Name(), err, "")
	case !info.Mode().IsRegular() || info.Size() == 0:
		return api.Package{}, errs.Invalid("package", f.Name(), "a file that is not empty")
	case info.Size() > api.MaxPackageBytes:
		return api.Package{}, errs.New(errs.TooLarge, "package %s has %d bytes; the limit is %d (1 GiB)",
			f.Name(), info.Size(), api.MaxPackageBytes)
	}

	sum := sha256.New()
	size, err := io.Copy(sum, f)
	if err != nil {
		return api.Package{}, errs.File("the package "+f.Name(), err, "")
	}
	return api.Package{Hash: hex.EncodeToString(sum.Sum(nil)), Size: size}, nil
}

// send asks for the upload's current offset, and sends the rest to the node that holds the partial upload.
func (p Packages) send(ctx context.Context, app api.AppRef, pkg api.Package, f *os.File) error {
	part := api.PackagePart{PackageRef: api.PackageRef{AppRef: app, Hash: pkg.Hash}, Size: pkg.Size}
	buf := make([]byte, min(pkg.Size, api.PartBytes))
	for {
		upload, err := p.sendPart(ctx, &part)
		if err != nil || upload.Complete {
			return err
		}
		if upload.Offset < 0 || upload.Offset > pkg.Size {
			return errs.New(errs.Conflict, "the server has %d bytes of a package of %d bytes", upload.Offset, pkg.Size)
		}

		part.Offset = upload.Offset
		// Pin the upload to a node only once that node holds data, because a new client soon switches to the leader.
		if upload.Offset > 0 {
			part.Node = upload.Node
		}
		part.Data = buf[:min(pkg.Size-part.Offset, api.PartBytes)]
		if _, err := f.ReadAt(part.Data, part.Offset); err != nil {
			return errs.New(errs.Conflict, "package %s changed or became unreadable during the upload: %v", f.Name(), err).Wrap(err)
		}
	}
}

func (p Packages) sendPart(ctx context.Context, part *api.PackagePart) (*api.Upload, error) {
	// A part first gets the client's own timeout, so that a cluster that is down is reported soon.
	upload, err := callWithin(ctx, p.c.cfg.Timeout, p.c, &api.UploadPackage, part)
	if !errs.Has(err, errs.DeadlineExceeded) || ctx.Err() != nil {
		return upload, err
	}

	if len(part.Data) == 0 || part.Offset+int64(len(part.Data)) == part.Size {
		return callWithin(ctx, replicationTimeout, p.c, &api.UploadPackage, part)
	}
	return callWithin(ctx, transferTimeout, p.c, &api.UploadPackage, part)
}

func callWithin[Q, A any](ctx context.Context, timeout time.Duration, c *Client, call *operation.Call[Q, A], req *Q) (*A, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return Call(ctx, c, call, req)
}

// Download writes a package of one of the calling host's apps to path. It needs a host key.
//
// The file appears only when it is complete, synced and matches the hash. Until then the bytes are in
// path + ".part", from which a later call resumes. Calls for the same path must not overlap.
func (p Packages) Download(ctx context.Context, pkg api.Package, path string) error {
	return download(ctx, p.c, &api.DownloadAsHost, pkg, path, func(r api.PackageRange) *api.PackageRange { return &r })
}

// DownloadOf is Download for users, who need read permission on package/AREA/APP.
func (p Packages) DownloadOf(ctx context.Context, app api.AppRef, pkg api.Package, path string) error {
	return download(ctx, p.c, &api.DownloadPackage, pkg, path, func(r api.PackageRange) *api.DownloadRequest {
		return &api.DownloadRequest{AppRef: app, PackageRange: r}
	})
}

func download[Q any](
	ctx context.Context, c *Client, op *operation.Stream[Q, api.PackageChunk], pkg api.Package, path string, request func(api.PackageRange) *Q,
) error {
	f, err := os.OpenFile(path+".part", os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return errs.File("the download "+path, err, "")
	}
	defer func() { _ = f.Close() }()

	// After a mismatch the download starts again, and the node checks its own copy first.
	for _, verify := range []bool{false, true} {
		hash, err := appendPackage(ctx, f, pkg.Size, func(ctx context.Context, offset func() int64) (*Messages[api.PackageChunk], error) {
			return Watch(ctx, c, op, func() *Q { return request(api.PackageRange{Hash: pkg.Hash, Offset: offset(), Verify: verify}) })
		})
		if err == nil && hash == pkg.Hash {
			return commitDownload(f, path)
		}
		if err == nil {
			err = errors.Join(f.Truncate(0), rewind(f))
		}
		if err != nil {
			if errs.DiskFull(err) {
				_ = os.Remove(f.Name())
			}
			return errs.File("the download "+path, err, "")
		}
	}

	_ = os.Remove(f.Name())
	return errs.New(errs.Corrupt, "the downloaded bytes do not match the hash %s; upload the package again", pkg.Hash)
}

func rewind(f *os.File) error {
	_, err := f.Seek(0, io.SeekStart)
	return err
}

// appendPackage fills a file up to size, and returns the hash of all of it.
func appendPackage(
	ctx context.Context, f *os.File, size int64, open func(ctx context.Context, offset func() int64) (*Messages[api.PackageChunk], error),
) (string, error) {
	sum := sha256.New()
	written, err := io.Copy(sum, f)
	if err != nil || written >= size {
		return hex.EncodeToString(sum.Sum(nil)), err
	}

	chunks, err := open(ctx, func() int64 { return written })
	if err != nil {
		return "", errs.From(err)
	}
	defer chunks.Close()

	// Before the first chunk the node may have to fetch the package itself.
	for timeout := replicationTimeout; written < size; timeout = transferTimeout {
		waitCtx, cancel := context.WithTimeout(ctx, timeout)
		chunk, err := chunks.Next(waitCtx)
		cancel()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return "", errs.From(err)
		}

		if _, err := f.Write(chunk.Data); err != nil {
			return "", err
		}
		sum.Write(chunk.Data)
		written += int64(len(chunk.Data))
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

func commitDownload(f *os.File, path string) error {
	err := f.Sync()
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err == nil {
		err = datafile.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return errs.File("the download "+path, err, "")
	}
	return nil
}
