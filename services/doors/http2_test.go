package doors

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
)

// HTTP/2 requests are charged like HTTP/1 requests, although they share a connection.
func TestStreamsShareMemory(t *testing.T) {
	cfg := DefaultConfig()
	cfg.MemoryBytes = 4 << 20
	door := New(cfg, slog.New(slog.DiscardHandler)).Door("http")
	srv := httptest.NewUnstartedServer(door.boundStreams(reserveBodies(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/large" {
			_, _ = w.Write(make([]byte, 3<<20))
			return
		}
		if _, err := io.ReadAll(r.Body); errs.Has(err, errs.TooManyRequests) {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))))
	srv.EnableHTTP2 = true
	srv.StartTLS()
	defer srv.Close()

	// With its default buffer, the client would accept the whole unread response.
	srv.Client().Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
	put := func(size int) int {
		res, err := srv.Client().Post(srv.URL, "text/plain", strings.NewReader(strings.Repeat("x", size)))
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if res.ProtoMajor != 2 {
			t.Fatalf("%s", res.Proto)
		}
		return res.StatusCode
	}

	for name, hold := range map[string]func() (end func()){
		"half a body": func() func() {
			body, rest := io.Pipe()
			done := make(chan struct{})
			go func() {
				defer close(done)
				if res, err := srv.Client().Post(srv.URL, "text/plain", body); err == nil {
					_ = res.Body.Close()
				}
			}()
			if _, err := io.WriteString(rest, strings.Repeat("x", 3<<20)); err != nil {
				t.Fatal(err)
			}
			return func() { _ = rest.Close(); <-done }
		},
		"an unread answer": func() func() {
			res, err := srv.Client().Get(srv.URL + "/large")
			if err != nil {
				t.Fatal(err)
			}
			return func() { _ = res.Body.Close() }
		},
	} {
		t.Run(name, func(t *testing.T) {
			end := hold()
			wait.For(t, "the share is used up", func() bool { return door.Memory.Used() >= 3<<20 })
			if got := put(1000); got != http.StatusOK {
				t.Errorf("a small request got %d", got)
			}
			wait.For(t, "a large request is served", func() bool { return put(2<<20) == http.StatusOK })
			wait.For(t, "what it held comes back", func() bool { return door.Memory.Used() == 0 })
			end()
		})
	}
}
