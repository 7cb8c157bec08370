// Package localswitch runs a complete NekoQ server inside the calling process, for tests and development
// tools. By default it enables every service, opens no ports and leaves no files behind.
//
//	sw := localswitch.ForTest(t)
//	_, err := sw.Client().KV().Put(ctx, "greeting", []byte("hello"))
//
// [ForTest] stops the server when the test ends. [ForTestWith] also takes [Options], such as the application's
// manifest. Both work inside a [testing/synctest] bubble, without ports and without the NATS listener.
// Use [Start] outside tests. A [Switch] is safe for concurrent use.
package localswitch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	"nekoq/server"
	"nekoq/services/clock"
	"nekoq/services/doors/tlsdoor"
)

// stopTimeout limits the shutdown of a Switch started by ForTest.
const stopTimeout = 30 * time.Second

// applyTimeout limits the apply of Options.Manifest.
const applyTimeout = time.Minute

// anyLocalPort lets the system choose a free port.
const anyLocalPort = "127.0.0.1:0"

// Options configure [Start] and [ForTestWith]. The zero value runs a temporary server that logs nothing.
type Options struct {
	// DataDir is the data directory, to which every write is synced. If it is empty, the data is discarded on Stop.
	DataDir string
	// Log receives the server's log. If it is nil, the log is discarded.
	Log io.Writer
	// Clock, if set, replaces the system clock.
	Clock clock.Clock
	// Change, if set, adjusts the configuration before it is validated.
	Change func(*configs.Config)
	// Manifest, if set, is a file or directory that is applied at the start, as by "nekoq apply".
	Manifest string
	// Listen opens free ports on 127.0.0.1 for other processes; see [Switch.Endpoint].
	Listen bool
	// SetEnv points the environment of this process to the server until Stop, and hides the credentials and
	// contexts of other clusters. [client.ConfigFromEnv] and the CLI then reach this server. It implies Listen.
	SetEnv bool
}

// Switch is a running in-process server.
type Switch struct {
	app    *server.App
	client *client.Client

	endpoint, url string
	env           *redirection // nil without Options.SetEnv
}

// Start starts a server and returns when it is ready. The caller must call Stop.
func Start(ctx context.Context, o Options) (*Switch, error) {
	cfg := configs.Default()
	cfg.Node.DataDir = o.DataDir
	listen := o.Listen || o.SetEnv
	if listen {
		cfg.HTTP.Listen, cfg.Native.Listen, cfg.NATS.Listen = anyLocalPort, anyLocalPort, anyLocalPort
		cfg.Etcd.Listen, cfg.DNS.Listen, cfg.AMQP.Listen = "", "", ""
	}
	if inBubble() {
		// NATS's client reuses timers through a global pool. A timer from one bubble crashes the next test that gets it.
		cfg.NATS.Listen = ""
	}
	if o.Change != nil {
		o.Change(&cfg)
	}
	o.Log = cmp.Or(o.Log, io.Discard)

	a, err := server.New(cfg, server.Deps{Log: o.Log, Clock: o.Clock, InProcess: !listen})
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

	s := &Switch{app: a, client: c}
	if listen {
		s.endpoint, s.url = addresses(a, &cfg)
	}
	if err := s.prepare(ctx, o); err != nil {
		_ = s.Stop(ctx)
		return nil, err
	}
	return s, nil
}

// inBubble reports whether the caller runs inside testing/synctest, whose times have no monotonic reading.
func inBubble() bool {
	now := time.Now()
	return now == now.Round(0)
}

// addresses returns the open client port and HTTP listener, in the forms that clients accept.
func addresses(a *server.App, cfg *configs.Config) (endpoint, url string) {
	endpoint, url = a.NativeAddr().String(), "http://"+a.HTTPAddr().String()
	if cfg.TLS.ModeOf("native", false /* secure */) == tlsdoor.Required {
		endpoint = "tls://" + endpoint
	}
	if cfg.TLS.ModeOf("http", false /* secure */) == tlsdoor.Required {
		url = "https://" + a.HTTPAddr().String()
	}
	return endpoint, url
}

// prepare applies the manifest and sets the environment, if o asks for them.
func (s *Switch) prepare(ctx context.Context, o Options) (err error) {
	if o.Manifest != "" {
		if err := s.apply(ctx, o.Manifest); err != nil {
			return fmt.Errorf("cannot apply the manifest: %w", err)
		}
	}
	if o.SetEnv {
		s.env, err = redirect(s.endpoint, s.url)
	}
	return err
}

func (s *Switch) apply(ctx context.Context, path string) error {
	files, err := manifestfile.Read([]string{path}, os.Stdin, os.Getenv)
	if err != nil {
		return err
	}

	// The client's default of a few seconds is too short for a large manifest on a busy machine.
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	_, err = files.Apply(ctx, s.client, api.ApplyManifestRequest{})
	return err
}

// Endpoint returns the address of the client port, which the CLI and all SDKs accept, as in NEKOQ_ENDPOINTS.
// It is empty unless [Options.Listen] or [Options.SetEnv] is set.
func (s *Switch) Endpoint() string { return s.endpoint }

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

// Stop closes the client, shuts the server down gracefully, and undoes [Options.SetEnv].
func (s *Switch) Stop(ctx context.Context) error {
	err := s.client.Close()
	err = cmp.Or(s.app.Stop(ctx), err)
	if s.env != nil {
		err = errors.Join(err, s.env.undo())
	}
	return err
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
	return ForTestWith(t, Options{})
}

// ForTestWith is [ForTest] with options. With [Options.SetEnv], the test cannot be parallel.
func ForTestWith(t TB, o Options) *Switch {
	t.Helper()
	if test, ok := t.(interface{ Setenv(name, value string) }); ok && o.SetEnv {
		// Setenv fails a parallel test, which would otherwise redirect the clients of the other tests.
		test.Setenv(endpointsVariable, os.Getenv(endpointsVariable))
	}

	s, err := Start(t.Context(), o)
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
