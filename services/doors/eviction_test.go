package doors

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/internal/link"
)

// slowLog delays an eviction, which is logged before its owner is told.
type slowLog time.Duration

func (d slowLog) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(d))
	return len(b), nil
}

// readAndWork reads the body, works for a second, and responds with the status of the error, if there is one.
func readAndWork(w http.ResponseWriter, r *http.Request) {
	_, err := io.ReadAll(r.Body)
	if err == nil {
		time.Sleep(time.Second)
		err = r.Context().Err()
	}
	if err != nil {
		w.WriteHeader(errs.InfoOf(errs.From(err).Code).Status)
	}
}

func TestRequestThatIsEvictedAtItsLastByteMayBeRetried(t *testing.T) {
	const (
		head     = "PUT / HTTP/1.1\r\nHost: localhost\r\n"
		logDelay = 100 * time.Millisecond
	)
	large := strings.Repeat("x", 100_000)
	chunked := fmt.Sprintf("%sTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", head, len(large), large)

	for name, c := range map[string]struct {
		request string
		pause   time.Duration // between the choice of the victim and its last byte
		want    int
	}{
		"body":         {fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", head, len(large), large), 0, http.StatusTooManyRequests},
		"chunks":       {chunked, 0, http.StatusTooManyRequests},
		"late trailer": {chunked, 2 * logDelay, http.StatusTooManyRequests},
		"header":       {head + "X-Long: " + large + "\r\n\r\n", 0, http.StatusServiceUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := DefaultConfig()
				door := New(cfg, slog.New(slog.NewTextHandler(slowLog(logDelay), nil))).Door("http")
				srv := &http.Server{Handler: http.HandlerFunc(readAndWork)}
				defer srv.Close()
				ln := make(pipeListener)
				go func() { _ = door.ServeHTTP(srv, ln, nil) }()

				near, far := net.Pipe()
				defer near.Close()
				ln <- far
				last := len(c.request) - 1
				_, err := io.WriteString(near, c.request[:last])
				require.NoError(t, err)

				time.Sleep(2 * StallTime)
				other := link.Holder{Share: door.Memory}
				other.MakeRoom(cfg.MemoryBytes)
				time.AfterFunc(c.pause, func() { _, _ = io.WriteString(near, c.request[last:]) })

				res, err := http.ReadResponse(bufio.NewReader(near), nil)
				require.NoError(t, err)
				defer res.Body.Close()

				time.Sleep(time.Second) // net/http waits before it closes the connection
				require.Equal(t, c.want, res.StatusCode)
				require.Zero(t, door.Memory.Used())
			})
		})
	}
}
