package objectstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"nekoq/services/errs"
)

const (
	defaultEndpoint = "https://s3.amazonaws.com"
	// stallTimeout ends a connection on which nothing moves. Requests have no deadline, since objects have any size.
	stallTimeout = 20 * time.Second
	// libraryAttempts is how often the library itself sends a request that fails, which takes under a second.
	libraryAttempts = 3
)

var bucketOptions = []string{"endpoint", "region", "addressing", "credentials_file", "cloud_credentials", "ca_file"}

// addressingStyles has the values of the option addressing. Without it, the library decides by the endpoint.
var addressingStyles = map[string]minio.BucketLookupType{
	"":        minio.BucketLookupAuto,
	"path":    minio.BucketLookupPath,
	"virtual": minio.BucketLookupDNS,
}

func checkBucketURL(u *url.URL) (want string) {
	options, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return "options of the form NAME=VALUE, separated by &"
	}
	for name, values := range options {
		if !slices.Contains(bucketOptions, name) || len(values) > 1 || values[0] == "" {
			return fmt.Sprintf("only the options %s, each with one value; check %.40q", strings.Join(bucketOptions, ", "), name)
		}
	}

	_, isStyle := addressingStyles[options.Get("addressing")]
	endpoint, err := url.Parse(cmp.Or(options.Get("endpoint"), defaultEndpoint))
	switch {
	case s3utils.CheckValidBucketName(u.Host) != nil || u.Port() != "":
		return "a bucket name of 3 to 63 characters after s3://; the server goes into the option endpoint"
	case err != nil || !slices.Contains([]string{"http://" + endpoint.Host, "https://" + endpoint.Host}, strings.TrimSuffix(endpoint.String(), "/")):
		return "an endpoint of the form https://HOST or http://HOST:PORT"
	case !isStyle:
		return "addressing=path or addressing=virtual"
	case options.Get("addressing") == "virtual" && net.ParseIP(endpoint.Hostname()) != nil:
		return "addressing=virtual only with an endpoint that has a host name"
	case options.Has("cloud_credentials") && (options.Get("cloud_credentials") != "true" || options.Has("credentials_file")):
		return "either cloud_credentials=true or credentials_file"
	case !path.IsAbs(cmp.Or(options.Get("ca_file"), "/")) || !path.IsAbs(cmp.Or(options.Get("credentials_file"), "/")):
		return "absolute paths in ca_file and credentials_file"
	case options.Has("ca_file") && endpoint.Scheme != "https":
		return "ca_file only with an https endpoint"
	}
	return ""
}

// bucket is a Store below a prefix of an S3 bucket.
type bucket struct {
	client       *minio.Core
	transport    *http.Transport
	name, prefix string // prefix is empty or ends with a slash
}

func openBucket(u *url.URL) (Store, error) {
	options := u.Query()
	b := &bucket{
		name: u.Host, prefix: strings.TrimPrefix(strings.Trim(u.Path, "/")+"/", "/"),
		transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dial, DisableCompression: true, MaxIdleConnsPerHost: 32},
	}
	if file := options.Get("ca_file"); file != "" {
		b.transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if text, err := os.ReadFile(file); err != nil || !b.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(text) {
			return nil, errs.Invalid("ca_file", file, "a readable file with PEM certificates")
		}
	}

	endpoint, err := url.Parse(cmp.Or(options.Get("endpoint"), defaultEndpoint))
	if err == nil {
		b.client, err = minio.NewCore(endpoint.Host, &minio.Options{
			Secure:       endpoint.Scheme == "https",
			Region:       options.Get("region"),
			BucketLookup: addressingStyles[options.Get("addressing")],
			Creds:        credentialsOf(options),
			Transport:    listingGuard{b.transport},
			MaxRetries:   libraryAttempts,
		})
	}
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "endpoint: %q cannot be used: %v", options.Get("endpoint"), err)
	}
	b.keepEndpoint(options)
	return b, nil
}

// keepEndpoint stops the library from replacing a host of Amazon with the dual-stack name of the region, which
// private endpoints do not serve, and firewalls do not expect.
func (b *bucket) keepEndpoint(options url.Values) {
	endpoint := b.client.EndpointURL()
	b.client.SetS3EnableDualstack(strings.Contains(endpoint.Host, ".dualstack."))

	// The global host does not serve all regions, so for that, the library still chooses the one of the bucket's region.
	isGlobalRegion := options.Has("endpoint") && options.Get("region") == "us-east-1"
	servesBucket := s3utils.GetRegionFromURL(*endpoint) != "" || isGlobalRegion

	// Its table lacks the newest regions, and this is its only way to take a host as it is. It rejects that for
	// a bucket with a dot.
	if servesBucket && !strings.Contains(b.name, ".") {
		b.client.SetS3TransferAccelerate(endpoint.Host)
	}
}

// credentialsOf asks a cloud's metadata service only on request. Without any credentials, requests are anonymous.
func credentialsOf(options url.Values) *credentials.Credentials {
	switch {
	case options.Has("cloud_credentials"):
		return credentials.NewIAM("")
	case options.Has("credentials_file"):
		return newCredentialsFile(options.Get("credentials_file"))
	}
	return credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}})
}

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return stallGuard{conn}, nil
}

// stallGuard renews the deadline of both directions, because the read of a response waits during the whole upload.
type stallGuard struct{ net.Conn }

func (c stallGuard) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Read(p)
}

func (c stallGuard) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Write(p)
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	d, err := b.getFrom(ctx, name, 0, -1)
	if err != nil {
		return nil, err
	}
	return d, nil
}

func (b *bucket) getFrom(ctx context.Context, name string, offset, size int64) (*download, error) {
	var options minio.GetObjectOptions
	if offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}

	wrap := func(err error) error { return b.wrap(ctx, getObject, err) }
	body, info, header, err := b.client.GetObject(ctx, b.name, b.prefix+name, options)
	switch {
	case minio.ToErrorResponse(err).Code == minio.NoSuchKey:
		return nil, notFound(name)
	case err != nil:
		return nil, wrap(err)
	}

	start, total := rangeOf(header.Get("Content-Range"), info.Size, offset, size)
	return &download{ReadCloser: body, wrap: wrap, start: start, version: version{tag: info.ETag, size: total}}, nil
}

// rangeOf returns where a response of this length starts, and the size of its object. offset and size are as in getFrom.
func rangeOf(contentRange string, length, offset, size int64) (start, total int64) {
	var last int64
	switch fields, _ := fmt.Sscanf(contentRange, "bytes %d-%d/%d", &start, &last, &total); {
	case fields == 3:
		return start, total
	case fields == 2: // the total is "*"
		return start, -1
	case offset > 0 && length >= 0 && length == size-offset: // the library does not show the status 206
		return offset, size
	default:
		return 0, length
	}
}

func (b *bucket) List(ctx context.Context, dir, after string) iter.Seq2[Object, error] {
	options := minio.ListObjectsOptions{Prefix: b.prefix + dir + "/", Recursive: true}
	if after != "" {
		options.StartAfter = b.prefix + after
	}
	return b.list(ctx, options)
}

// list yields objects if the listing is recursive, and otherwise directories.
func (b *bucket) list(ctx context.Context, options minio.ListObjectsOptions) iter.Seq2[Object, error] {
	options.FetchOwner = new(false)
	return func(yield func(Object, error) bool) {
		var err error
		for info := range b.client.ListObjectsIter(ctx, b.name, options) {
			if err = info.Err; err != nil {
				break
			}
			if info.Key <= options.StartAfter {
				continue // the server ignores that option
			}
			name, isDir := strings.CutSuffix(strings.TrimPrefix(info.Key, b.prefix), "/")
			if isDir != options.Recursive && !yield(Object{name, info.Size, info.LastModified}, nil) {
				return
			}
		}
		if err := b.wrap(ctx, listBucket, err); err != nil {
			yield(Object{}, err)
		}
	}
}

func (b *bucket) Dirs(ctx context.Context) (names []string, _ error) {
	for dir, err := range b.list(ctx, minio.ListObjectsOptions{Prefix: b.prefix}) {
		if err != nil {
			return nil, err
		}
		names = append(names, dir.Name)
	}
	return names, nil
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	err := b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil // Google reports what Amazon ignores
	}
	return b.wrap(ctx, deleteObject, err)
}

func (b *bucket) Prepare() {}

func (b *bucket) Close() { b.transport.CloseIdleConnections() }
