package workloads_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/hosts/api"
	"nekoq/hosts/appfile"
	"nekoq/services/errs"
)

// shopFiles is a directory that has the files of an app in dist, and also in dist.tar.gz as another compressor packs them.
type shopFiles struct {
	t   *testing.T
	dir string
}

func newShopFiles(t *testing.T) shopFiles {
	files := shopFiles{t: t, dir: t.TempDir()}
	require.NoError(t, os.Mkdir(filepath.Join(files.dir, "dist"), 0o700))
	files.writeProgram("version 1")

	var packed, repacked bytes.Buffer
	require.NoError(t, appfile.Pack(t.Context(), &packed, filepath.Join(files.dir, "dist")))
	content, err := gzip.NewReader(&packed)
	require.NoError(t, err)
	compressor, err := gzip.NewWriterLevel(&repacked, gzip.NoCompression)
	require.NoError(t, err)
	_, err = io.Copy(compressor, content)
	require.NoError(t, err)
	require.NoError(t, compressor.Close())
	require.NoError(t, os.WriteFile(filepath.Join(files.dir, "dist.tar.gz"), repacked.Bytes(), 0o600))
	return files
}

// writeProgram writes a file that is longer than one part of a package.
func (f shopFiles) writeProgram(end string) {
	program := strings.Repeat("#", api.PartBytes) + end
	require.NoError(f.t, os.WriteFile(filepath.Join(f.dir, "dist", "run"), []byte(program), 0o700))
}

// apply deploys a path as the CLI does, and reports whether that made a release.
func (f shopFiles) apply(c *client.Client, match appfile.MatchFunc, path string) bool {
	file, err := appfile.Parse("shop.yaml", []byte("{name: shop, command: [./run], package: "+path+"}"), nil)
	require.NoError(f.t, err)
	file.Match = match

	spec, err := file.Upload(f.t.Context(), f.dir, c.Packages().Upload)
	require.NoError(f.t, err)
	applied, err := c.Apps().Apply(f.t.Context(), file.App, spec)
	require.NoError(f.t, err)
	return applied.Changed
}

func TestOnlyChangedFilesMakeARelease(t *testing.T) {
	s := startHosts(t, func(c *configs.Config) { c.Node.DataDir = t.TempDir() })
	s.enableAuthentication()
	deployer := s.grant("deployer", "allow write app/default/shop", "allow write telemetry/shop")
	files := newShopFiles(t)

	var sent api.MatchPackageRequest
	match := func(ctx context.Context, req *api.MatchPackageRequest) (string, error) {
		sent = *req
		return deployer.Packages().Match(ctx, req)
	}

	require.True(t, files.apply(deployer, match, "dist"), "a new app")
	require.False(t, files.apply(deployer, match, "dist"), "the same compression")
	require.True(t, files.apply(deployer, match, "dist.tar.gz"), "an archive is uploaded as it is")
	require.False(t, files.apply(deployer, match, "dist"), "another compression")

	sameChecksum := sent
	sameChecksum.Content.Hash = strings.Repeat("0", 64)
	require.Empty(t, succeed(t, deployer, &api.MatchPackage, &sameChecksum).Hash)

	otherPlatform := sent
	otherPlatform.Platform = "linux/arm64"
	require.Empty(t, succeed(t, deployer, &api.MatchPackage, &otherPlatform).Hash)

	tooLarge := sent
	tooLarge.Content.Size += 8 << 30
	failWith(t, errs.InvalidArgument, "6 GiB", deployer, &api.MatchPackage, &tooLarge)
	failWith(t, errs.Forbidden, "shop", s.grant("reader", "allow read app/default/shop"), &api.MatchPackage, &sent)

	asReader := sent
	asReader.AsReader = true
	failWith(t, errs.Forbidden, "shop", s.grant("lister", "allow read app/default/shop"), &api.MatchPackage, &asReader)
	downloader := s.grant("downloader", "allow read package/default/shop")
	require.Equal(t, succeed(t, deployer, &api.MatchPackage, &sent), succeed(t, downloader, &api.MatchPackage, &asReader))

	files.writeProgram("version 2")
	require.True(t, files.apply(deployer, match, "dist"), "other content of the same size")
}
