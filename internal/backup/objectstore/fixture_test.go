package objectstore

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// strictS3 is a bucket with the strictest rule of each provider.
type strictS3 struct {
	mu       sync.Mutex
	objects  map[string]string
	parts    []string // of the one multipart upload
	requests []*http.Request
	// intercept may respond instead of the bucket, or change the request.
	intercept func(w http.ResponseWriter, r *http.Request) (responded bool)
}

// openStrictS3 returns a store whose connections all lead to a strictS3, whichever host its options name.
func openStrictS3(t *testing.T, options string) (*strictS3, Store) {
	return openStrictS3At(t, "s3://bucket?region=auto&"+options)
}

// openStrictS3At is openStrictS3 for a whole URL. Its connections have no TLS, even for https.
func openStrictS3At(t *testing.T, url string) (*strictS3, Store) {
	t.Setenv("AWS_ACCESS_KEY_ID", "example")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "example")
	s := &strictS3{objects: map[string]string{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)

	store, err := Open(url, nil)
	require.NoError(t, err)
	t.Cleanup(store.Close)
	transport := store.(*bucket).transport
	transport.Proxy = nil
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return dial(ctx, network, server.Listener.Addr().String())
	}
	transport.DialTLSContext = transport.DialContext
	return s, store
}

// with runs fn between two requests.
func (s *strictS3) with(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
}

func reject(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

func etag(content string) string { return fmt.Sprintf(`"%x"`, md5.Sum([]byte(content))) }

func (s *strictS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, r)
	if s.intercept != nil && s.intercept(w, r) {
		return
	}

	key := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/bucket"), "/")
	content, exists := s.objects[key]
	switch query := r.URL.Query(); {
	case query.Has("list-type"):
		s.list(w)
	case query.Has("location"):
		fmt.Fprint(w, "<LocationConstraint>eu-west-1</LocationConstraint>")
	case query.Has("uploads"):
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPut:
		s.put(w, r, key, body)
	case r.Method == http.MethodPost:
		s.complete(w, key, body)
	case query.Has("uploadId"):
		s.parts = nil
		w.WriteHeader(http.StatusNoContent)
	case !exists: // Google, also for a deletion
		reject(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("ETag", etag(content))
		http.ServeContent(w, r, "", time.Unix(1, 0), strings.NewReader(content))
	}
}

// list ignores start-after.
func (s *strictS3) list(w http.ResponseWriter) {
	fmt.Fprint(w, "<ListBucketResult>")
	for _, key := range slices.Sorted(maps.Keys(s.objects)) {
		fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

func (s *strictS3) put(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	sum := md5.Sum(body)
	w.Header().Set("ETag", etag(string(body)))
	switch {
	case r.ContentLength < 0:
		reject(w, http.StatusLengthRequired, "MissingContentLength")
	case r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]): // Amazon with object lock
		reject(w, http.StatusBadRequest, "InvalidDigest")
	case r.Header.Get("X-Amz-Content-Sha256") != "UNSIGNED-PAYLOAD": // Google has no signed chunks or trailers
		reject(w, http.StatusBadRequest, "InvalidArgument")
	case r.URL.Query().Has("uploadId"):
		s.parts = append(s.parts, string(body))
	default:
		s.objects[key] = string(body)
	}
}

func (s *strictS3) complete(w http.ResponseWriter, key string, body []byte) {
	if s.parts == nil {
		reject(w, http.StatusNotFound, "NoSuchUpload")
		return
	}

	var request struct{ Part []struct{ ETag string } }
	if err := xml.Unmarshal(body, &request); err != nil || len(request.Part) != len(s.parts) {
		reject(w, http.StatusBadRequest, "MalformedXML")
		return
	}

	for i, part := range s.parts {
		isLast := i == len(s.parts)-1
		fits := len(part) >= 5<<20 && len(part) == len(s.parts[0]) // R2
		if request.Part[i].ETag != etag(part) || part == "" || (!fits && !isLast) {
			reject(w, http.StatusBadRequest, "InvalidPart")
			return
		}
	}
	s.objects[key] = strings.Join(s.parts, "")
	s.parts = nil
	fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>bucket</Bucket></CompleteMultipartUploadResult>")
}
