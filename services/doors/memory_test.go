package doors

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
)

func dial(t *testing.T, addr net.Addr) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// While one client holds nearly all of a listener's memory, small requests are served, and other listeners are
// unaffected. Once it has stalled, it loses the memory to a large request.
func TestUnfinishedRequestsShareMemory(t *testing.T) {
	cfg := DefaultConfig()
	cfg.MemoryBytes = 4 << 20
	const put = "PUT / HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n"
	for name, hold := range map[string]string{
		"half a body":      fmt.Sprintf(put, 4<<20) + strings.Repeat("x", 3<<20),
		"half a header":    "PUT / HTTP/1.1\r\nX-Long: " + strings.Repeat("x", 3<<20),
		"an unread answer": "GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			guard := New(cfg, slog.New(slog.DiscardHandler))
			door := guard.Door("http")
			addr := serveAt(t, door, &http.Server{MaxHeaderBytes: 8 << 20, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/large" {
					// With a small buffer the write blocks, and keeps its memory.
					_ = r.Context().Value(connKey{}).(*httpConn).Conn.(*limitedConn).SetWriteBuffer(16 << 10)
					_, _ = w.Write(make([]byte, 3<<20))
					return
				}
				if _, err := io.ReadAll(r.Body); errs.Has(err, errs.TooManyRequests) {
					w.WriteHeader(http.StatusTooManyRequests)
				}
			})})
			put := func(size int) string {
				c := dial(t, addr)
				if _, err := io.WriteString(c, fmt.Sprintf(put, size)+strings.Repeat("x", size)); err != nil {
					t.Fatal(err)
				}
				answer := make([]byte, len("HTTP/1.1 200"))
				if _, err := io.ReadFull(c, answer); err != nil {
					t.Fatalf("%d bytes: %v", size, err)
				}
				return string(answer[len("HTTP/1.1 "):])
			}
			greedy := dial(t, addr)
			if _, err := io.WriteString(greedy, hold); err != nil {
				t.Fatal(err)
			}
			// Wait for all bytes: a request that races with the last ones could get the greedy client
			// rejected instead.
			wait.For(t, "the share is used up", func() bool { return door.Memory.Used() >= int64(max(len(hold), 5<<19)) })

			if got := put(1000); got != "200" {
				t.Errorf("a small request got %s", got)
			}
			if !guard.Door("native").Memory.Take(100 << 10) {
				t.Error("another door has nothing left")
			}
			wait.For(t, "a large request is served", func() bool { return put(2<<20) == "200" })
			wait.For(t, "what it held comes back", func() bool { return door.Memory.Used() == 0 })
		})
	}
}

func TestReserveLeavesDescriptorsForOtherListeners(t *testing.T) {
	g := New(DefaultConfig(), slog.New(slog.DiscardHandler))
	all := int(min(maxConnections(g.cfg.SpareFiles), 1<<40))
	greedy := g.Door("greedy")
	reserved := greedy.Reserve(2 * all)
	if reserved == 0 || reserved > all/2 {
		t.Errorf("%d of %d", reserved, all)
	}
	if !g.files.reserve(int64(all / 4)) {
		t.Error("nothing is left for others")
	}
	greedy.Return(reserved)
	if n := greedy.Reserve(10); n != 10 {
		t.Errorf("%d of 10", n)
	}
}

func TestConnectionsLeaveDescriptorsForTheNode(t *testing.T) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	all := int64(limit.Cur)
	if n := maxConnections(1); n != all-1 {
		t.Errorf("%d of %d", n, all)
	}
	if n := maxConnections(all); n != all/2 {
		t.Errorf("%d of %d", n, all)
	}
}
