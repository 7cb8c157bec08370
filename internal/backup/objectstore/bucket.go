package objectstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"os"
	"path"
	"regexp"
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
	// An upload holds one part in memory. S3 allows 10,000 parts, so the estimate of the size may be four times too low.
	minPartBytes = 5 << 20
	plannedParts = 2500
)

var bucketOptions = []string{"endpoint", "region", "credentials_file", "cloud_credentials", "ca_file"}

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

	endpoint, err := url.Parse(cmp.Or(options.Get("endpoint"), defaultEndpoint))
	switch {
	case s3utils.CheckValidBucketName(u.Host) != nil || u.Port() != "":
		return "a bucket name of 3 to 63 characters after s3://; the server goes into the option endpoint"
	case err != nil || !slices.Contains([]string{"http://" + endpoint.Host, "https://" + endpoint.Host}, strings.TrimSuffix(endpoint.String(), "/")):
		return "an endpoint of the form https://HOST or http://HOST:PORT"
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
	client       *minio.Client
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
		b.client, err = minio.New(endpoint.Host, &minio.Options{
			Secure: endpoint.Scheme == "https", Region: options.Get("region"), Creds: credentialsOf(options), Transport: b.transport, MaxRetries: 3,
		})
	}
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "endpoint: %q cannot be used: %v", options.Get("endpoint"), err)
	}
	return b, nil
}

// credentialsOf asks a cloud's metadata service only on request. Without any credentials, requests are anonymous.
func credentialsOf(options url.Values) *credentials.Credentials {
	switch {
	case options.Has("cloud_credentials"):
		return credentials.NewIAM("")
	case options.Has("credentials_file"):
		return credentials.NewFileAWSCredentials(options.Get("credentials_file"), "")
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

// perRequest matches the URL and the local port in an error, which would make one outage look like many.
var perRequest = regexp.MustCompile(`^\w+ "http\S+ | http\S+ Retry again|\S+->`)

func (b *bucket) wrap(ctx context.Context, err error) error {
	if ctx.Err() != nil { // the library ends a cancelled listing without an error
		return errs.From(ctx.Err())
	}
	if _, ours := errors.AsType[*errs.Error](err); ours || err == nil {
		return err
	}

	reason := strings.TrimSuffix(perRequest.ReplaceAllString(err.Error(), ""), ".")
	if minio.ToErrorResponse(err).StatusCode == http.StatusForbidden {
		reason += "; check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the option credentials_file"
	} else if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		reason += "; name its CA in the option ca_file"
	}
	return errs.New(errs.Unavailable, "bucket %s at %s cannot be used: %.500s", b.name, b.client.EndpointURL().Host, reason)
}

func (b *bucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	// Content-MD5 is the checksum that every store knows. Some store the framing of signed chunks as content.
	options := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true}
	if _, exact := content.(io.Seeker); exact {
		options.DisableMultipart = true
	} else {
		options.PartSize = uint64(max(minPartBytes, size/plannedParts))
		size = -1
	}
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, content, size, options)
	return b.wrap(ctx, err)
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	switch {
	case minio.ToErrorResponse(err).Code == "NoSuchKey":
		return nil, notFound(name)
	case err != nil:
		return nil, b.wrap(ctx, err)
	}
	return download{body, func(err error) error { return b.wrap(ctx, err) }}, nil
}

// download keeps a broken connection from looking like a truncated object.
type download struct {
	io.ReadCloser
	wrap func(error) error
}

func (d download) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if err != io.EOF {
		err = d.wrap(err)
	}
	return n, err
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
	return func(yield func(Object, error) bool) {
		var err error
		for info := range b.client.ListObjectsIter(ctx, b.name, options) {
			if err = info.Err; err != nil {
				break
			}
			name, isDir := strings.CutSuffix(strings.TrimPrefix(info.Key, b.prefix), "/")
			if isDir != options.Recursive && !yield(Object{name, info.Size, info.LastModified}, nil) {
				return
			}
		}
		if err := b.wrap(ctx, err); err != nil {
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
	return b.wrap(ctx, b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
}

func (b *bucket) Prepare() {}

func (b *bucket) Close() { b.transport.CloseIdleConnections() }
