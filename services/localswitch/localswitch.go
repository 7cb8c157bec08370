// Package localswitch runs a complete NekoQ server inside the calling process, for tests and development
// tools. By default it enables every service, opens no ports and leaves no files behind.
//
//	sw := localswitch.ForTest(t)
//	_, err := sw.Client().KV().Put(ctx, "greeting", []byte("hello"))
//
// [ForTest] stops the server when the test ends. Use [Start] outside tests, or to change settings or keep
// data. A [Switch] is safe for concurrent use.
package localswitch

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"time"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/clock"
)

// stopTimeout limits the shutdown of a Switch started by ForTest.
const stopTimeout = 30 * time.Second

// Options configure [Start]. The zero value runs a temporary server that logs nothing.
type Options struct {
	// DataDir is the data directory, to which every write is synced. If it is empty, the data is discarded on Stop.
	DataDir string
	// Log receives the server's log. If it is nil, the log is discarded.
	Log io.Writer
	// Clock, if set, replaces the system clock.
	Clock clock.Clock
	// Change, if set, adjusts the configuration before it is validated.
	Change func(*configs.Config)
}

// Switch is a running in-process server.
type Switch struct {
	app    *server.App
	client *client.Client
}

// Start starts a server and returns when it is ready. The caller must call Stop.
func Start(ctx context.Context, o Options) (*Switch, error) {
	cfg := configs.Default()
	cfg.Node.DataDir = o.DataDir
	if o.Change != nil {
		o.Change(&cfg)
	}
	o.Log = cmp.Or(o.Log, io.Discard)

	a, err := server.New(cfg, server.Deps{Log: o.Log, Clock: o.Clock, InProcess: true})
	if err != nil {
		return nil, err
	}
	if err := a.Start(ctx); err != nil {
		return nil, err
	}

	c, err := client.New(client.Config{
		Endpoints: []string{"in-process"},
		Dialer:    func(ctx context.Context, _ string) (net.Conn, error) { return a.Dial(ctx) },
	})
	if err != nil {
		_ = a.Stop(ctx)
		return nil, err
	}
	return &Switch{app: a, client: c}, nil
}

// Client returns a client with an in-process connection to the server. Stop closes it.
func (s *Switch) Client() *client.Client { return s.client }

// Handler returns the handler of the server's HTTP API.
func (s *Switch) Handler() http.Handler { return s.app.Handler() }

// HTTPClient returns a client that sends every request to Handler, regardless of the URL's host. It
// buffers whole responses, so it is not suitable for streams.
func (s *Switch) HTTPClient() *http.Client {
	return &http.Client{Transport: handlerTransport{s.app.Handler()}}
}

// App returns the underlying server, for tests that need its internals.
func (s *Switch) App() *server.App { return s.app }

// Stop closes the client and shuts the server down gracefully.
func (s *Switch) Stop(ctx context.Context) error {
	err := s.client.Close()
	return cmp.Or(s.app.Stop(ctx), err)
}

// handlerTransport is an http.RoundTripper that calls a handler directly.
type handlerTransport struct{ handler http.Handler }

func (t handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w := httptest.NewRecorder()
	t.handler.ServeHTTP(w, r)
	res := w.Result()
	res.Request = r
	return res, nil
}

// TB is the part of testing.TB that ForTest needs.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
	Errorf(format string, args ...any)
	Cleanup(func())
	Context() context.Context
}

// ForTest starts a Switch that stops at the end of the test.
func ForTest(t TB) *Switch {
	t.Helper()
	s, err := Start(t.Context(), Options{})
	if err != nil {
		t.Fatalf("localswitch: %v", err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		if err := s.Stop(ctx); err != nil {
			t.Errorf("localswitch: stop: %v", err)
		}
	})
	return s
}
