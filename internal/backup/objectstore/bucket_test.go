package objectstore

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

const (
	someEndpoint = "endpoint=http://store.test"
	// The library treats this host name specially. openStrictS3 never connects to it.
	googleEndpoint = "endpoint=http://storage.googleapis.com"
)

// stream hides the size of a text.
func stream(text string) io.Reader { return io.MultiReader(strings.NewReader(text)) }

func TestAStreamOfAnySizeIsStoredWhole(t *testing.T) {
	text := strings.Repeat("0123456789a", 1<<20)
	for _, endpoint := range []string{someEndpoint, googleEndpoint} {
		_, store := openStrictS3(t, endpoint)
		for _, size := range []int{0, 1, minPartBytes, 2*minPartBytes + 1} {
			require.NoError(t, store.Put(t.Context(), "x/a", stream(text[:size]), 1), size)
			requireContent(t, store, "x/a", text[:size])
		}
	}
}

func TestABrokenStreamLeavesNothing(t *testing.T) {
	s3, store := openStrictS3(t, someEndpoint)
	for _, size := range []int{1, minPartBytes + 1} {
		broken := io.MultiReader(stream(strings.Repeat("a", size)), iotest.ErrReader(io.ErrUnexpectedEOF))
		require.Error(t, store.Put(t.Context(), "x/a", broken, 0))
		s3.with(func() {
			require.Empty(t, s3.objects)
			require.Empty(t, s3.parts)
		})
	}
}

func TestDifferencesOfProvidersDoNotShow(t *testing.T) {
	s3, store := openStrictS3(t, googleEndpoint)
	s3.with(func() { s3.objects = map[string]string{"x/a": "", "x/b": "", "x/c": ""} })
	require.Equal(t, []string{"x/c"}, list(t, store, "x", "x/b"))
	require.NoError(t, store.Delete(t.Context(), "x/missing"))
}

func TestAddressing(t *testing.T) {
	for options, want := range map[string]string{
		someEndpoint:                         "store.test/bucket/x/a",
		someEndpoint + "&addressing=virtual": "bucket.store.test/x/a",
		googleEndpoint:                       "bucket.storage.googleapis.com/x/a",
		googleEndpoint + "&addressing=path":  "storage.googleapis.com/bucket/x/a",
	} {
		s3, store := openStrictS3(t, options)
		require.NoError(t, store.Put(t.Context(), "x/a", stream("a"), 1))
		s3.with(func() { require.Equal(t, want, s3.requests[0].Host+s3.requests[0].URL.Path) })
	}

	require.Contains(t, Check("s3://bucket?addressing=dns"), "addressing=path or addressing=virtual")
	require.Contains(t, Check("s3://bucket?addressing=virtual&endpoint=http://127.0.0.1:1"), "a host name")
}

func TestAmazonIsReachedAtTheGivenEndpoint(t *testing.T) {
	const privateLink = "bucket.vpce-1a2b-3c4d.s3.eu-west-1.vpce.amazonaws.com"
	for url, want := range map[string][]string{
		"s3://b-1?region=eu-west-1":  {"b-1.s3.eu-west-1.amazonaws.com"},
		"s3://b-1?region=cn-north-1": {"b-1.s3.cn-north-1.amazonaws.com.cn"},
		"s3://b-1":                   {"b-1.s3.amazonaws.com", "b-1.s3.eu-west-1.amazonaws.com"},

		"s3://b-1?endpoint=https://s3.eu-west-1.amazonaws.com":                 {"b-1.s3.eu-west-1.amazonaws.com"},
		"s3://b-1?endpoint=https://s3.eu-west-1.amazonaws.com&addressing=path": {"s3.eu-west-1.amazonaws.com"},
		"s3://b-1?endpoint=https://s3.eu-west-1.amazonaws.com:8443":            {"b-1.s3.eu-west-1.amazonaws.com:8443"},
		"s3://b-1?endpoint=https://s3-eu-west-1.amazonaws.com":                 {"b-1.s3-eu-west-1.amazonaws.com"},
		"s3://b-1?endpoint=https://s3.xx-new-9.amazonaws.com":                  {"b-1.s3.xx-new-9.amazonaws.com"},
		"s3://b-1?endpoint=https://s3.dualstack.eu-west-1.amazonaws.com":       {"b-1.s3.dualstack.eu-west-1.amazonaws.com"},
		"s3://b-1?endpoint=https://s3-fips.us-east-2.amazonaws.com":            {"b-1.s3-fips.us-east-2.amazonaws.com"},
		"s3://b-1?endpoint=https://" + privateLink:                             {"b-1." + privateLink},
		"s3://b-1?endpoint=https://s3.amazonaws.com&region=us-east-1":          {"b-1.s3.amazonaws.com"},
		"s3://b-1?endpoint=https://s3.amazonaws.com&region=eu-south-1":         {"b-1.s3.eu-south-1.amazonaws.com"},

		"s3://b.1?endpoint=https://s3.eu-west-1.amazonaws.com":           {"s3.eu-west-1.amazonaws.com"},
		"s3://b.1?endpoint=https://s3.dualstack.eu-west-1.amazonaws.com": {"s3.dualstack.eu-west-1.amazonaws.com"},
	} {
		s3, store := openStrictS3At(t, url)
		require.NoError(t, store.Put(t.Context(), "x/a", stream("a"), 1), url)
		requireContent(t, store, "x/a", "a")

		var hosts []string
		s3.with(func() {
			for _, r := range s3.requests {
				hosts = append(hosts, r.Host)
			}
		})
		require.Equal(t, want, slices.Compact(hosts), url)
	}
}

func TestEachRequestOfAStreamOutlastsAnOverload(t *testing.T) {
	for _, size := range []int{1, minPartBytes + 1} {
		s3, store := openStrictS3(t, someEndpoint)
		rejected := map[string]int{}
		s3.with(func() {
			s3.intercept = func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodGet || rejected[r.URL.RawQuery] == libraryAttempts {
					return false
				}
				rejected[r.URL.RawQuery]++
				reject(w, http.StatusServiceUnavailable, "SlowDown")
				return true
			}
		})

		text := strings.Repeat("a", size)
		require.NoError(t, store.Put(t.Context(), "x/a", stream(text), 1), size)
		requireContent(t, store, "x/a", text)
	}
}

func TestAnUploadThatIsGoneHasSucceededOnlyIfItsObjectExists(t *testing.T) {
	for _, isCompleted := range []bool{true, false} {
		s3, store := openStrictS3(t, someEndpoint)
		s3.with(func() {
			s3.intercept = func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method != http.MethodPost || s3.parts == nil {
					return false
				}
				if isCompleted {
					s3.objects["x/a"] = strings.Join(s3.parts, "")
				}
				s3.parts = nil
				reject(w, http.StatusInternalServerError, "InternalError")
				return true
			}
		})

		err := store.Put(t.Context(), "x/a", stream(strings.Repeat("a", minPartBytes+1)), 1)
		require.Equal(t, isCompleted, err == nil, err)
	}
}

func TestABrokenDownloadResumes(t *testing.T) {
	const text = "0123456789"
	for name, c := range map[string]struct {
		afterBreak func(s3 *strictS3, r *http.Request)
		wantErr    string
	}{
		"with a range":                   {func(*strictS3, *http.Request) {}, ""},
		"if the server ignores a range":  {func(_ *strictS3, r *http.Request) { r.Header.Del("Range") }, ""},
		"if the range starts too early":  {func(_ *strictS3, r *http.Request) { r.Header.Set("Range", "bytes=2-") }, ""},
		"unless the object is replaced":  {func(s3 *strictS3, _ *http.Request) { s3.objects["x/a"] = "abcdefghij" }, "was replaced"},
		"unless the object has vanished": {func(s3 *strictS3, _ *http.Request) { delete(s3.objects, "x/a") }, "is missing"},
	} {
		s3, store := openStrictS3(t, someEndpoint)
		var askedFor string
		s3.with(func() {
			s3.objects["x/a"] = text
			s3.intercept = func(w http.ResponseWriter, r *http.Request) bool {
				if len(s3.requests) > 1 {
					askedFor = r.Header.Get("Range")
					c.afterBreak(s3, r)
					return false
				}
				w.Header().Set("Content-Length", strconv.Itoa(len(text)))
				w.Header().Set("ETag", etag(text))
				w.Header().Set("Last-Modified", time.Unix(1, 0).UTC().Format(http.TimeFormat))
				_, _ = io.WriteString(w, text[:4])
				return true
			}
		})

		got, err := read(t.Context(), WithRetries(store, Retry{Limit: time.Minute}), "x/a")
		s3.with(func() { require.Equal(t, "bytes=4-", askedFor, name) })
		if c.wantErr != "" {
			require.ErrorContains(t, err, c.wantErr, name)
			continue
		}
		require.NoError(t, err, name)
		require.Equal(t, text, got, name)
	}
}

func TestRangeOf(t *testing.T) {
	for _, c := range []struct {
		contentRange         string
		length, offset, size int64
		want                 [2]int64
	}{
		{"", 10, 0, -1, [2]int64{0, 10}},
		{"bytes 4-9/10", 6, 4, 10, [2]int64{4, 10}},
		{"bytes 4-9/*", 6, 4, 10, [2]int64{4, -1}},
		{"", 6, 4, 10, [2]int64{4, 10}},
		{"", 10, 4, 10, [2]int64{0, 10}},
		{"", -1, 4, -1, [2]int64{0, -1}},
	} {
		start, total := rangeOf(c.contentRange, c.length, c.offset, c.size)
		require.Equal(t, c.want, [2]int64{start, total}, c)
	}
}

func TestARejectionNamesItsCause(t *testing.T) {
	hasKey := func() bool { return false }
	for want, response := range map[string]minio.ErrorResponse{
		"clock":                   {StatusCode: 403, Code: "RequestTimeTooSkewed"},
		"session token":           {StatusCode: 400, Code: "ExpiredToken"},
		"AWS_SECRET_ACCESS_KEY":   {StatusCode: 403, Code: "SignatureDoesNotMatch"},
		"quota or cap":            {StatusCode: 403, Code: "AccessDenied", Message: "Cannot upload files, storage cap exceeded."},
		"is full":                 {StatusCode: 507, Code: "XMinioStorageFull"},
		"object lock":             {StatusCode: 403, Code: "AccessDenied", Message: "Access Denied because object protected by object lock."},
		"retention rule":          {StatusCode: 403, Code: "RetentionPolicyNotMet"},
		"region=eu-west-1":        {StatusCode: 400, Code: "AuthorizationHeaderMalformed", Region: "eu-west-1"},
		"region and endpoint":     {StatusCode: 301, Code: "PermanentRedirect"},
		"archive storage class":   {StatusCode: 403, Code: "InvalidObjectState"},
		"create it":               {StatusCode: 404, Code: "NoSuchBucket"},
		"permission s3:PutObject": {StatusCode: 403, Code: "AccessDenied", Region: "eu-west-1"},
	} {
		advice, class := diagnoseResponse(response, putObject, hasKey)
		require.Contains(t, advice, want)
		require.Equal(t, errPermanent, class, want)
	}

	advice, _ := diagnoseResponse(minio.ErrorResponse{StatusCode: 403, Code: "AccessDenied"}, putObject, func() bool { return true })
	require.Contains(t, advice, "no credentials were found")

	for _, response := range []minio.ErrorResponse{
		{StatusCode: 500},
		{StatusCode: 503, Code: "SlowDown"},
		{StatusCode: 429, Message: "Rate quota exceeded"},
		{StatusCode: 400, Code: "RequestTimeout"},
	} {
		_, class := diagnoseResponse(response, getObject, hasKey)
		require.Equal(t, errTemporary, class, response)
	}

	advice, class := diagnoseConnection(&tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}})
	require.Contains(t, advice, "ca_file")
	require.Equal(t, errPermanent, class)
}

func TestADenialNamesThePermissionOfItsRequest(t *testing.T) {
	s3, store := openStrictS3(t, someEndpoint)
	s3.with(func() {
		s3.intercept = func(w http.ResponseWriter, _ *http.Request) bool {
			reject(w, http.StatusForbidden, "AccessDenied")
			return true
		}
	})
	store = WithRetries(store, Retry{Limit: time.Hour})

	_, getErr := store.Get(t.Context(), "x/a")
	_, listErr := store.Dirs(t.Context())
	for want, err := range map[permission]error{
		getObject:    getErr,
		listBucket:   listErr,
		putObject:    store.Put(t.Context(), "x/a", strings.NewReader("a"), 1),
		deleteObject: store.Delete(t.Context(), "x/a"),
	} {
		require.Equal(t, errs.Unavailable, errs.CodeOf(err))
		require.ErrorContains(t, err, "lack the permission "+string(want))
	}
}

func TestAnotherPageIsNotTheEndOfAListing(t *testing.T) {
	for _, page := range []string{
		`<?xml version="1.0" encoding="UTF-8"?> <Error><Code>InternalError</Code></Error>`,
		"<!DOCTYPE html><html><body>Down for maintenance</body></html>",
		`{"error": "busy"}`,
		"",
	} {
		s3, store := openStrictS3(t, someEndpoint)
		s3.with(func() {
			s3.objects = map[string]string{"x/a": ""}
			s3.intercept = func(w http.ResponseWriter, _ *http.Request) bool {
				s3.intercept = nil
				_, _ = io.WriteString(w, page)
				return true
			}
		})
		require.Equal(t, []string{"x/a"}, list(t, store, "x", ""), page)
	}
}
