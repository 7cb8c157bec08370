package httpapi

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/stretchr/testify/require"

	"nekoq/services/internal/link"
)

// onTime reports whether a deadline expired within the sweeper's accuracy.
func onTime(took, limit time.Duration) bool { return took >= limit && took <= limit+link.SweepGrain }

func untilDone(c *gin.Context) {
	<-c.Request.Context().Done()
	c.String(200, "%v", c.Request.Context().Err())
}

// Requests that share the sweeper end independently, at their own deadline or soon after their client
// disconnects. Then the timer stops.
func TestSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, testConfig(), Deps{})
		var wg sync.WaitGroup
		timeouts := []time.Duration{0, 7 * time.Millisecond, 40 * time.Millisecond, 3 * time.Second, 31 * time.Second, time.Hour}
		for _, timeout := range timeouts {
			raw(s, "GET", "/"+timeout.String(), untilDone, Timeout(timeout))
		}
		for _, timeout := range timeouts {
			path := "/" + timeout.String()
			for _, gone := range []time.Duration{time.Second, 10 * time.Minute, 2 * time.Hour} {
				wg.Go(func() {
					ctx, cancel := context.WithCancel(t.Context())
					defer time.AfterFunc(gone, cancel).Stop()
					began, rec := time.Now(), httptest.NewRecorder()
					s.Handler().ServeHTTP(rec, httptest.NewRequestWithContext(ctx, "GET", path, nil))
					took, why := time.Since(began), rec.Body.String()
					if timeout > 0 && timeout < gone {
						if !onTime(took, timeout) || why != context.DeadlineExceeded.Error() {
							t.Errorf("%s is the limit: %s after %s", timeout, why, took)
						}
					} else if took < gone || took > gone+maxSweepInterval || why != context.Canceled.Error() {
						t.Errorf("gone after %s: %s after %s", gone, why, took)
					}
				})
			}
		}
		wg.Wait()
		time.Sleep(2 * maxSweepInterval) // of the bubble's clock
		s.sweeper.mu.Lock()
		defer s.sweeper.mu.Unlock()
		if len(s.sweeper.requests) != 0 || s.sweeper.timer.Armed() {
			t.Error("the timer goes on without requests")
		}
	})
}

// slowEnd is a body whose last read takes a while, as when it waits for memory.
type slowEnd time.Duration

func (d slowEnd) Read(p []byte) (int, error) {
	time.Sleep(time.Duration(d))
	return copy(p, "x"), io.EOF
}

// A read deadline after the end of the body makes net/http cancel this request and all later ones on the connection.
func TestBodyTimeoutDuringTheLastReadClosesTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		s := newServer(t, cfg, Deps{})
		raw(s, "PUT", "/echo", echo)

		rec := httptest.NewRecorder()
		s.Handler().ServeHTTP(rec, httptest.NewRequest("PUT", "/echo", slowEnd(cfg.BodyReadTimeout+time.Second)))
		require.Equal(t, http.StatusGatewayTimeout, rec.Code)
		require.Equal(t, "close", rec.Header().Get("Connection"))
	})
}

// Reading a body after its handler has returned must not leave the request registered.
func TestBodyReadAfterItsHandler(t *testing.T) {
	s := newServer(t, testConfig(), Deps{})
	var read func()
	raw(s, "PUT", "/late", func(c *gin.Context) {
		body := c.Request.Body
		read = func() { _, _ = body.Read(make([]byte, 1)) }
	})
	s.Handler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("PUT", "/late", strings.NewReader("some")))
	read()
	s.sweeper.mu.Lock()
	defer s.sweeper.mu.Unlock()
	if len(s.sweeper.requests) != 0 {
		t.Error("a request that has ended is looked after")
	}
}

// A disconnect on a real connection cancels the request and its child contexts. A second request on a
// connection is not affected by the first.
func TestDisconnectCancelsRequest(t *testing.T) {
	s := newServer(t, testConfig(), Deps{})
	waiting, ended := make(chan struct{}), make(chan error, 1)
	raw(s, "PUT", "/wait", func(c *gin.Context) {
		if _, err := c.GetRawData(); err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(c.Request.Context(), time.Hour)
		defer cancel()
		stopped := context.AfterFunc(ctx, func() { t.Error("a stopped function ran") })
		if !stopped() || stopped() {
			t.Error("a function that did not run yet is stopped once")
		}
		close(waiting)
		<-ctx.Done()
		ended <- ctx.Err()
	})
	raw(s, "PUT", "/echo", echo)
	base, _ := start(t, s)
	conn, err := net.Dial("tcp", strings.TrimPrefix(base, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	const put = " HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n\r\nbody"
	for range 3 {
		if _, err := conn.Write([]byte("PUT /echo" + put)); err != nil {
			t.Fatal(err)
		}
		answer := make([]byte, 4096)
		for got := ""; !strings.HasSuffix(got, "\r\n\r\nbody"); {
			n, err := conn.Read(answer)
			if err != nil {
				t.Fatalf("%v after %q", err, got)
			}
			got += string(answer[:n])
		}
	}
	if _, err := conn.Write([]byte("PUT /wait" + put)); err != nil {
		t.Fatal(err)
	}
	<-waiting
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != context.Canceled {
		t.Error(err)
	}
}
