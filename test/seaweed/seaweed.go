// Package seaweed runs SeaweedFS on loopback, as the S3 store of tests and benchmarks.
package seaweed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

const bucket, accessKey, secretKey = "backups", "nekoq", "test-secret"

// Store is a server with one bucket, which needs credentials.
type Store struct {
	*process.Process
	Addr string

	credentialsFile string
}

// Start runs the program that `make deps` installs, with its files in dir, and waits until it stores objects.
func Start(ctx context.Context, dir string) (*Store, error) {
	flags := []string{"s3.port", "s3.port.grpc", "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc"}
	addrs, err := process.FreePorts(len(flags))
	if err != nil {
		return nil, err
	}
	s := &Store{Addr: addrs[0], credentialsFile: filepath.Join(dir, "credentials")}
	args := []string{
		"-logtostderr", "server", "-s3", "-ip=127.0.0.1", "-dir=" + dir, "-s3.port.iceberg=0", "-master.peers=none", "-master.telemetry=false",
		"-volume.max=64", "-volume.minFreeSpace=0",
	}
	for i, flag := range flags {
		_, port, _ := net.SplitHostPort(addrs[i])
		args = append(args, "-"+flag+"="+port)
	}

	profile := fmt.Appendf(nil, "[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", accessKey, secretKey)
	cache, err := os.UserCacheDir()
	if err := errors.Join(err, os.MkdirAll(dir, 0o700), os.WriteFile(s.credentialsFile, profile, 0o600)); err != nil {
		return nil, err
	}
	env := []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey}
	if s.Process, err = process.Start(dir, "weed", env, filepath.Join(cache, "nekoq", "seaweedfs", "bin", "weed"), args...); err != nil {
		return nil, fmt.Errorf("%w; run make deps", err)
	}

	if err := process.Until(ctx, wait.Timeout, s.createBucket); err != nil {
		s.Kill()
		return nil, fmt.Errorf("%w\n%s", err, s.Logs())
	}
	return s, nil
}

func (s *Store) createBucket(ctx context.Context) error {
	c, err := minio.New(s.Addr, &minio.Options{Creds: credentials.NewStaticV4(accessKey, secretKey, ""), MaxRetries: 1})
	if err != nil {
		return err
	}
	_ = c.MakeBucket(ctx, bucket, minio.MakeBucketOptions{}) // an earlier attempt may have created it
	_, err = c.PutObject(ctx, bucket, "ready", strings.NewReader("x"), 1, minio.PutObjectOptions{})
	return err
}

// URL returns a backup.url with a prefix of its own. addr is s.Addr, or that of a proxy.
func (s *Store) URL(addr, prefix string) string {
	return fmt.Sprintf("s3://%s/%s?endpoint=http://%s&credentials_file=%s", bucket, prefix, addr, s.credentialsFile)
}
