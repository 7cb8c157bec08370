package appfile

import (
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash/crc32"
	"io"
	"os"

	"nekoq/hosts/api"
)

// MatchFunc finds the deployed package that has a packed directory's content, like client.Packages.Match.
// Another version of the CLI compresses the same files to another hash, which alone must not cause a rollout.
type MatchFunc func(ctx context.Context, req *api.MatchPackageRequest) (hash string, err error)

// matchDeployed returns the hash of the deployed package that can stand for a result of Pack, or "".
func (f *File) matchDeployed(ctx context.Context, platform, packed string) (string, error) {
	file, err := os.Open(packed)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }()

	fileHash := sha256.New()
	content, err := describeContent(io.TeeReader(file, fileHash))
	if err != nil {
		return "", err
	}

	return f.Match(ctx, &api.MatchPackageRequest{
		PackageRef: api.PackageRef{AppRef: f.App, Hash: hex.EncodeToString(fileHash.Sum(nil))},
		Platform:   platform,
		Content:    content,
	})
}

// describeContent reads a gzip file to its end.
func describeContent(compressed io.Reader) (api.PackageContent, error) {
	content, err := gzip.NewReader(compressed)
	if err != nil {
		return api.PackageContent{}, err
	}

	hash := sha256.New()
	checksum := crc32.NewIEEE()
	size, err := io.Copy(io.MultiWriter(hash, checksum), content)
	return api.PackageContent{Hash: hex.EncodeToString(hash.Sum(nil)), CRC32: checksum.Sum32(), Size: size}, err
}
