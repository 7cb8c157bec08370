package httpapi

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/operation"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

var quiet = slog.New(slog.DiscardHandler)

func testConfig() Config {
	c := DefaultConfig()
	c.Listen = "127.0.0.1:0"
	return c
}

func newServer(t testing.TB, cfg Config, deps Deps) *Server {
	t.Helper()
	if deps.Log == nil {
		deps.Log = quiet
	}
	if virtual.Network(t) != nil {
		guard := doors.New(doors.DefaultConfig(), quiet)
		guard.Listen = loopback.For(t).Listen
		deps.Door = guard.Door("http")
	}

	s, err := New(cfg, deps)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// start starts s on a free port, and returns its base URL and a dedicated client.
func start(t testing.TB, s *Server) (string, *http.Client) {
	t.Helper()
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	tr := loopback.Transport(t)
	tr.DisableCompression = true
	t.Cleanup(func() {
		tr.CloseIdleConnections()
		ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
		defer cancel()
		if err := s.Stop(ctx); err != nil {
			t.Error(err)
		}
	})
	return "http://" + s.Addr().String(), &http.Client{Transport: tr}
}

var anyone = On(auth.Read, "test", "thing")

func rawOp(id, method, path string, params ...*huma.Param) huma.Operation {
	op := huma.Operation{
		OperationID: id, Method: method, Path: path, Summary: id, Tags: []string{"test"}, Parameters: params,
		Responses: map[string]*huma.Response{"200": Text("text")},
	}
	if method == "POST" || method == "PUT" {
		op.RequestBody = &huma.RequestBody{Content: map[string]*huma.MediaType{"text/plain": {}}}
	}
	return op
}

func raw(s *Server, method, path string, h gin.HandlerFunc, opts ...Option) {
	Raw(s, rawOp(method+path, method, path), anyone, h, opts...)
}

// serve adds a public operation.
func serve[Q, A any](s *Server, name, route string, do func(context.Context, *Q) (*A, error)) {
	op := operation.Call[Q, A]{Name: name, Method: 1, Route: route, Summary: name, Needs: operation.Public[Q]}
	s.Serve([]*operation.Operation{op.Do(do)})
}

func call(s *Server, method, target, body string, header ...string) *httptest.ResponseRecorder {
	var r io.Reader
	if body != "" {
		r = strings.NewReader(body)
	}
	req := httptest.NewRequest(method, target, r)
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	rec := httptest.NewRecorder()
	s.Handler().ServeHTTP(rec, req)
	return rec
}

// problemIn reads a problem and checks what every one of them must have.
func problemIn(t testing.TB, status int, h http.Header, body []byte) Problem {
	t.Helper()
	var p Problem
	if err := json.Unmarshal(body, &p); err != nil {
		t.Fatalf("no problem document: %v: %q", err, body)
	}
	if h.Get("Content-Type") != ProblemType {
		t.Errorf("content type %q", h.Get("Content-Type"))
	}
	if p.Status != status || p.Code == "" || p.Title == "" || p.Detail == "" || p.Type != "/docs#code-"+p.Code {
		t.Errorf("incomplete problem for status %d: %s", status, body)
	}
	if p.RequestID == "" || p.RequestID != h.Get("X-Request-Id") {
		t.Errorf("request_id %q, header %q", p.RequestID, h.Get("X-Request-Id"))
	}
	return p
}

func problemOfRec(t testing.TB, rec *httptest.ResponseRecorder) Problem {
	t.Helper()
	return problemIn(t, rec.Code, rec.Header(), rec.Body.Bytes())
}
