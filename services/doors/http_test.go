package doors

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// serveAt serves srv at a free port until the test ends.
func serveAt(t *testing.T, door *Door, srv *http.Server) net.Addr {
	t.Helper()
	ln, err := door.Listen("http.listen", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		done <- door.ServeHTTP(srv, ln, func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusForbidden)
		})
	}()
	t.Cleanup(func() {
		_ = srv.Close()
		if err := <-done; err != http.ErrServerClosed {
			t.Error(err)
		}
	})
	return ln.Addr()
}

// serve starts an HTTP listener that reads no bodies.
func serve(t *testing.T) net.Addr {
	t.Helper()
	return serveAt(t, (*Guard)(nil).Door("http"), &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "refused", http.StatusNotFound) }),
	})
}

// A client that sends its whole request before reading must receive the response, whether the handler or
// net/http wrote it.
func TestRejectionIsReadableAfterFullUpload(t *testing.T) {
	addr := serve(t)
	const size = 24 << 20 // more than the buffers of both sides hold
	for name, c := range map[string]struct {
		head string
		want int
	}{
		"no such path":       {"PUT / HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", 404},
		"chunked":            {"PUT / HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n", 404},
		"foreign page":       {"PUT / HTTP/1.1\r\nHost: evil.example\r\nContent-Length: %d\r\n\r\n", 403},
		"malformed request":  {"PUT / HTTP/1.1\r\nHost: localhost\r\nbad header\r\nContent-Length: %d\r\n\r\n", 400},
		"unknown encoding":   {"PUT / HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: zip\r\nX-Length: %d\r\n\r\n", 501},
		"unknown expectance": {"PUT / HTTP/1.1\r\nHost: localhost\r\nExpect: miracles\r\nContent-Length: %d\r\n\r\n", 417},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conn, err := net.Dial("tcp", addr.String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := fmt.Fprintf(conn, c.head, size); err != nil {
				t.Fatal(err)
			}
			if _, err := io.CopyN(conn, zeros{}, size); err != nil {
				t.Fatalf("the upload was cut off: %v", err)
			}
			res, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatalf("no answer: %v", err)
			}
			defer res.Body.Close()
			if res.StatusCode != c.want {
				t.Errorf("status %d, want %d", res.StatusCode, c.want)
			}
			if _, err := io.Copy(io.Discard, res.Body); err != nil {
				t.Errorf("the answer is cut off: %v", err)
			}
		})
	}
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// Lingering goroutines must not outlive the listener. TestMain detects leaks.
func TestClosingListenerEndsLingering(t *testing.T) {
	addr := serve(t)
	conn, err := net.Dial("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "PUT / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n"+strings.Repeat("x", 1000)); err != nil {
		t.Fatal(err)
	}
	_ = conn.SetReadDeadline(time.Now().Add(wait.Timeout))
	if b, err := io.ReadAll(conn); err != nil || !strings.Contains(string(b), "404") {
		t.Errorf("%v: %q", err, b)
	}
}

// pipeListener accepts what is sent to it.
type pipeListener chan net.Conn

func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }
func (l pipeListener) Close() error   { close(l); return nil }

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// A client that announces a body but sends none is disconnected, whichever handler responds.
func TestMissingBodyTimesOut(t *testing.T) {
	for _, head := range []string{"OPTIONS * HTTP/1.1\r\nHost: localhost", "PUT / HTTP/1.1\r\nHost: localhost", "PUT / HTTP/1.1\r\nHost: foreign.example"} {
		synctest.Test(t, func(t *testing.T) {
			srv, ln := &http.Server{Handler: http.NotFoundHandler()}, make(pipeListener)
			defer srv.Close()
			go func() {
				_ = (*Guard)(nil).Door("http").ServeHTTP(srv, ln, func(w http.ResponseWriter, r *http.Request, _ error) { http.NotFound(w, r) })
			}()

			near, far := net.Pipe()
			defer near.Close()
			ln <- far
			_ = near.SetDeadline(time.Now().Add(time.Hour))
			_, _ = io.WriteString(near, head+"\r\nContent-Length: 9\r\n\r\n")
			if _, err := io.ReadAll(near); err != nil {
				t.Errorf("%q: %v", head, err)
			}

			// net/http sleeps for half a second after it abandons a body, and the clock stops when this function returns.
			time.Sleep(time.Second)
		})
	}
}

func TestManyHeadersAreAccepted(t *testing.T) {
	addr := serveAt(t, (*Guard)(nil).Door("http"), &http.Server{Handler: http.NotFoundHandler()})
	conn, err := net.Dial("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: localhost\r\n"+strings.Repeat("A: b\r\n", 4096)+"\r\n")
	status, err := bufio.NewReader(conn).ReadString('\n')
	if !strings.HasPrefix(status, "HTTP/1.1 404") {
		t.Errorf("got %q, %v", status, err)
	}
}
