package relay

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/hosts/agent/internal/applog"
	"nekoq/services/errs"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/tracecontext"
	"nekoq/traces/api"
)

func TestMain(m *testing.M) { leaks.Main(m) }

const (
	traceID   = "4bf92f3577b34da6a3ce929d0e0e4736"
	spansJSON = `{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"` + traceID + `","spanId":"00f067aa0ba902b7","name":"pay"}]}]}]}`
)

// fixture is a relay with the app shop, and the cluster that it sends to.
type fixture struct {
	*testing.T
	relay    *Relay
	app      *App
	client   *http.Client
	failure  atomic.Pointer[errs.Error]
	attempts atomic.Int64

	mu    sync.Mutex
	rate  float64
	spans []ptrace.Span
	lines []string
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, client: loopback.Client(t), rate: 1}
	var log bytes.Buffer
	f.relay = New(Options{
		Host: "web1", ShipLogs: true, Export: f.export, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Listen: func() (net.Listener, error) { return loopback.For(t).Listen("127.0.0.1:0") },
	})
	f.relay.batch, f.relay.maxBackoff, f.relay.recheck = 5*time.Millisecond, 5*time.Millisecond, time.Hour
	f.app = f.relay.Add("shop", "KEY")
	t.Cleanup(func() {
		f.app.Close()
		f.relay.Close()
		require.Empty(t, log.String())
	})
	return f
}

func (f *fixture) export(_ context.Context, r *api.ExportRequest) (*api.Exported, error) {
	failure := f.failure.Load()
	f.attempts.Add(1)
	if failure != nil {
		return nil, failure
	}
	traces, err := new(ptrace.ProtoUnmarshaler).UnmarshalTraces(r.Traces)
	logs, logsErr := new(plog.ProtoUnmarshaler).UnmarshalLogs(r.Logs)
	if err != nil || logsErr != nil || r.Service != "shop" {
		return nil, errs.New(errs.InvalidArgument, "not a valid request")
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	for _, resource := range traces.ResourceSpans().All() {
		for _, span := range resource.ScopeSpans().At(0).Spans().All() {
			f.spans = append(f.spans, span)
		}
	}
	for _, resource := range logs.ResourceLogs().All() {
		for _, record := range resource.ScopeLogs().At(0).LogRecords().All() {
			f.lines = append(f.lines, record.Body().Str())
		}
	}
	return &api.Exported{Rate: f.rate}, nil
}

func (f *fixture) await(condition func() bool) {
	f.Helper()
	wait.For(f, "the relay", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return condition()
	})
}

func (f *fixture) post(url, body string, header ...string) *http.Response {
	req, err := http.NewRequest(http.MethodPost, url, strings.NewReader(body))
	require.NoError(f, err)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := f.client.Do(req)
	require.NoError(f, err)
	require.NoError(f, res.Body.Close())
	return res
}

func compress(text string) string {
	var b strings.Builder
	z, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed)
	_, _ = io.WriteString(z, text)
	_ = z.Close()
	return b.String()
}

func TestVariables(t *testing.T) {
	f := newFixture(t)
	f.app.SetRelease(7)
	env := f.app.Serve(nil)
	require.Equal(t, "host.name=web1,service.version=7", env["OTEL_RESOURCE_ATTRIBUTES"])
	require.Len(t, env, 4)

	require.NotContains(t, f.app.Serve(map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "own"}), "OTEL_EXPORTER_OTLP_PROTOCOL")
	require.NotContains(t, f.app.Serve(map[string]string{"OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}), "OTEL_EXPORTER_OTLP_ENDPOINT")
}

func TestReceiver(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.rate = 0.25
		endpoint := f.app.Serve(nil)["OTEL_EXPORTER_OTLP_ENDPOINT"]
		url := endpoint + "/v1/traces"

		res, err := f.client.Get(endpoint + "/sampling?service=shop")
		require.NoError(t, err)
		strategy, _ := io.ReadAll(res.Body)
		require.NoError(t, res.Body.Close())
		require.JSONEq(t, `{"strategyType":"PROBABILISTIC","probabilisticSampling":{"samplingRate":0.25}}`, string(strategy))

		require.Equal(t, "0.25", f.post(url, spansJSON).Header.Get(api.RateHeader))
		require.Equal(t, 200, f.post(url, compress(spansJSON), "Content-Encoding", "gzip").StatusCode)
		require.Equal(t, 200, f.post(endpoint+"/v1/logs", `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"hi"}}]}]}]}`).StatusCode)

		require.Equal(t, 400, f.post(url, "{").StatusCode)
		require.Equal(t, 400, f.post(url, "\xff", "Content-Type", "application/x-protobuf").StatusCode)
		require.Equal(t, 415, f.post(url, spansJSON, "Content-Type", "text/plain").StatusCode)
		require.Equal(t, 403, f.post(url, spansJSON, "Origin", "https://page.example").StatusCode)
		require.Equal(t, 404, f.post(strings.Replace(url, "KEY", "shop", 1), spansJSON).StatusCode)
		require.Equal(t, 413, f.post(url, compress(strings.Repeat(" ", api.MaxRequestBytes+1)), "Content-Encoding", "gzip").StatusCode)
		require.Equal(t, 413, f.post(url, `{"resourceSpans":[`+strings.Repeat("{},", 400_000)+`{}]}`).StatusCode)

		for code, status := range map[errs.Code]int{errs.TooManyRequests: 429, errs.DeadlineExceeded: 503, errs.StorageFull: 503} {
			f.failure.Store(errs.New(code, "no"))
			res := f.post(url, spansJSON)
			require.Equal(t, status, res.StatusCode)
			require.NotEmpty(t, res.Header.Get("Retry-After"))
		}
		f.await(func() bool { return len(f.spans) == 2 && f.spans[1].TraceID().String() == traceID && len(f.lines) == 1 })
		f.await(func() bool { used, _ := f.relay.budget.Usage(); return used == 0 })
	})
}

func TestClusterWithoutTraces(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for _, code := range []errs.Code{errs.ServiceOff, errs.Unimplemented} {
			f := newFixture(t)
			f.failure.Store(errs.New(code, "no"))
			for range 3 {
				require.Equal(t, 200, f.post(f.app.Serve(nil)["OTEL_EXPORTER_OTLP_ENDPOINT"]+"/v1/traces", spansJSON).StatusCode)
			}
			require.EqualValues(t, 1, f.attempts.Load())

			req := newCall("")
			require.Nil(t, f.app.StartCall(req, "orders"))
			require.Empty(t, req.Header)
		}
	})
}

func newCall(traceparent string) *http.Request {
	req, _ := http.NewRequest(http.MethodGet, "http://localhost/orders/1?secret=1", nil)
	tracecontext.Parse(traceparent, "a=1").SetHTTP(req.Header)
	return req
}

func TestCallsContinueATrace(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		unsampled := newCall("00-" + traceID + "-00f067aa0ba902b7-00")
		require.Nil(t, f.app.StartCall(unsampled, "orders"))
		require.Equal(t, "00-"+traceID+"-00f067aa0ba902b7-00", unsampled.Header.Get("Traceparent"))

		req := newCall("00-" + traceID + "-00f067aa0ba902b7-01")
		f.app.StartCall(req, "orders").End(502, "")
		f.await(func() bool { return len(f.spans) == 1 })

		span := f.spans[0]
		require.Equal(t, tracecontext.Trace{Parent: "00-" + traceID + "-" + span.SpanID().String() + "-01", State: "a=1"}, tracecontext.FromHTTP(req.Header))
		require.Equal(t, "00f067aa0ba902b7", span.ParentSpanID().String())
		require.Equal(t, ptrace.StatusCodeError, span.Status().Code())
		require.Equal(t, "/orders/1", span.Attributes().AsRaw()["url.path"])
	})
}

func TestCallsFollowTheSamplingRate(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.rate = 0.25
		f.app.StartCall(newCall(""), "orders") // which fetches the rate
		f.await(func() bool { rate, _ := f.app.samplingRate(time.Now()); return rate == 0.25 })

		for range 1000 {
			req := newCall("")
			call := f.app.StartCall(req, "orders")
			trace := tracecontext.FromHTTP(req.Header)
			id, _, flags := trace.Fields()

			sampled := id[9] >= 0xc0
			require.Equal(t, sampled, call != nil)
			require.Equal(t, sampled, flags == sampledFlag)
			require.Equal(t, sampled, trace.State == "ot=th:c")
		}
		require.EqualValues(t, randomRange, thresholdOf(0))
		require.Zero(t, thresholdOf(1))
	})
}

func TestCallsWaitForTheClusterWithinALimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.failure.Store(errs.New(errs.Unavailable, "no"))
		for range maxQueuedCalls + 10 {
			f.app.StartCall(newCall(""), "orders").End(200, "")
		}
		f.failure.Store(nil)
		f.await(func() bool {
			f.app.calls.mu.Lock()
			defer f.app.calls.mu.Unlock()
			return len(f.spans) == maxQueuedCalls && !f.app.calls.sending
		})
	})
}

func TestOutputSurvivesAnOutageAndARestart(t *testing.T) {
	f, dir := newFixture(t), t.TempDir()
	var watcher applog.Watcher
	defer watcher.Close()
	log, err := applog.Open(dir, &watcher, f.relay.Logger)
	require.NoError(t, err)
	defer log.Close()
	output, err := log.Output(os.Getuid())
	require.NoError(t, err)
	defer output.Close()

	f.app.ShipLogs(log, filepath.Join(dir, "shipped"))
	_, _ = output.WriteString("one\r\n\n\xff\n")
	f.await(func() bool { return len(f.lines) == 2 })

	f.failure.Store(errs.New(errs.Unavailable, "no"))
	attempts := f.attempts.Load()
	_, _ = output.WriteString(strings.Repeat("x\n", 2*maxBatchLines) + "unfinished")
	f.await(func() bool { return f.attempts.Load() > attempts })
	f.app.Close()

	f.failure.Store(nil)
	f.app = f.relay.Add("shop", "KEY")
	defer f.app.Close()
	f.app.ShipLogs(log, filepath.Join(dir, "shipped"))
	f.await(func() bool { return f.lines[len(f.lines)-1] == "unfinished" })
	require.Equal(t, []string{"one", "\uFFFD", "x"}, f.lines[:3])
	require.Len(t, f.lines, 2+2*maxBatchLines+1)
}

func TestLongLineIsSplitBetweenCharacters(t *testing.T) {
	records, line := plog.NewLogRecordSlice(), strings.Repeat("猫", maxLineBytes/2)
	require.Equal(t, "next", string(appendLines(records, []byte(line+"\nnext"), false, time.Now())))
	require.Equal(t, line, records.At(0).Body().Str()+records.At(1).Body().Str())
}

func TestLevels(t *testing.T) {
	for line, want := range map[string]string{
		`{"level":"ERROR","msg":"level=info"}`:             "Error",
		`{"level":40}`:                                     "Warn",
		`{"severity":"critical"}`:                          "Fatal",
		`{"msg":"ERROR"}`:                                  "Unspecified",
		`time=now msg="not level=error here" level=debug`:  "Debug",
		`2026/12/26 10:00:00 [error] 7#7: open() failed`:   "Error",
		`2026-12-26 10:00:00.123  WARN 1 --- [main] start`: "Warn",
		`2026-12-26 10:00:00,123 - root - ERROR - failed`:  "Error",
		`WARNING:root:low disk`:                            "Warn",
		`panic: runtime error`:                             "Fatal",
		"10:00 \x1b[31mERR\x1b[0m failed":                  "Error",
		"\uFEFF{\"level\":\"info\"}":                       "Info",
		`no error was found`:                               "Unspecified",
		`{"level":"error"`:                                 "Unspecified",
		`a="`:                                              "Unspecified",
	} {
		record := plog.NewLogRecord()
		fillRecord(record, line, time.Now())
		require.Equal(t, want, record.SeverityNumber().String(), line)
	}

	record := plog.NewLogRecord()
	fillRecord(record, `{"traceId":"`+traceID+`","span_id":"00f067aa0ba902b7","time":"2026-12-24T18:00:00Z"}`, time.Now())
	require.Equal(t, traceID+" 00f067aa0ba902b7", record.TraceID().String()+" "+record.SpanID().String())
	require.Equal(t, time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC), record.Timestamp().AsTime())
}

// BenchmarkCall is what a span adds to a request through the sidecar, including its encoding.
func BenchmarkCall(b *testing.B) {
	discard := func(context.Context, *api.ExportRequest) (*api.Exported, error) { return &api.Exported{Rate: 1}, nil }
	app := New(Options{Export: discard, Logger: slog.New(slog.DiscardHandler)}).Add("shop", "KEY")
	defer app.Close()

	req, batch := newCall(""), make([]*Call, 0, callsPerBatch)
	for b.Loop() {
		clear(req.Header)
		if batch = append(batch, app.StartCall(req, "orders")); len(batch) == callsPerBatch {
			require.NoError(b, app.exportCalls(batch))
			batch = batch[:0]
		}
	}
}
