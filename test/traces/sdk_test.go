package traces_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlplog/otlploggrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlplog/otlploghttp"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/log"
	sdklog "go.opentelemetry.io/otel/sdk/log"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"nekoq/services/testkit/slow"
	"nekoq/test/harness"
	"nekoq/traces/api"
)

// goService is a service with the Go SDK.
type goService struct {
	t      *testing.T
	traces *sdktrace.TracerProvider
	logs   *sdklog.LoggerProvider
}

func startGoService(t *testing.T, env map[string]string, overGRPC bool) *goService {
	for name, value := range env {
		t.Setenv(name, value)
	}
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "60000") // for a machine that stalls

	var spans sdktrace.SpanExporter
	var records sdklog.Exporter
	var spansErr, recordsErr error
	if overGRPC {
		spans, spansErr = otlptracegrpc.New(t.Context())
		records, recordsErr = otlploggrpc.New(t.Context())
	} else {
		spans, spansErr = otlptracehttp.New(t.Context())
		records, recordsErr = otlploghttp.New(t.Context())
	}
	require.NoError(t, spansErr)
	require.NoError(t, recordsErr)

	// Only flush exports, so that it sees the errors.
	r := resource.Environment()
	s := &goService{
		t:      t,
		traces: sdktrace.NewTracerProvider(sdktrace.WithResource(r), sdktrace.WithBatcher(spans, sdktrace.WithBatchTimeout(time.Hour))),
		logs:   sdklog.NewLoggerProvider(sdklog.WithResource(r), sdklog.WithProcessor(sdklog.NewBatchProcessor(records, sdklog.WithExportInterval(time.Hour)))),
	}
	t.Cleanup(func() {
		_ = s.traces.Shutdown(context.Background())
		_ = s.logs.Shutdown(context.Background())
	})
	return s
}

func (s *goService) flush() {
	require.NoError(s.t, s.traces.ForceFlush(s.t.Context()))
	require.NoError(s.t, s.logs.ForceFlush(s.t.Context()))
}

func (s *goService) warn(ctx context.Context, text string) {
	var record log.Record
	record.SetSeverity(log.SeverityWarn)
	record.SetBody(attribute.StringValue(text))
	s.logs.Logger("test").Emit(ctx, record)
}

// handleCart does what testdata/node/service.js does, and returns the trace ID.
func (s *goService) handleCart() string {
	tracer := s.traces.Tracer("test")
	ctx, root := tracer.Start(s.t.Context(), "GET /cart", trace.WithSpanKind(trace.SpanKindServer))
	_, query := tracer.Start(ctx, "query", trace.WithAttributes(attribute.Int("rows", 3)))
	query.SetStatus(codes.Error, "timeout")
	query.End()
	s.warn(ctx, "the cart is empty")
	root.End()

	s.flush()
	return root.SpanContext().TraceID().String()
}

func (c *cluster) requireCart(t *testing.T, service, traceID string) {
	found := await(c, &api.GetTrace, &api.TraceRequest{TraceID: traceID}, func(a *api.Trace) bool { return len(a.Spans) == 2 })
	root, query := found.Spans[0], found.Spans[1]
	if root.ParentID != "" {
		root, query = query, root
	}
	assert.Equal(t, []string{service, "GET /cart", "server"}, []string{root.Service, root.Name, root.Kind})
	assert.Equal(t, []any{root.SpanID, true, "timeout"}, []any{query.ParentID, query.Error, query.Message})
	assert.Equal(t, []api.Attribute{{Key: "rows", Value: "3"}}, query.Attributes)

	record := await(c, &api.FindLogs, &api.LogsRequest{TraceID: traceID}, func(a *api.LogList) bool { return len(a.Records) > 0 }).Records[0]
	assert.Equal(t, []string{service, "warn", "the cart is empty", root.SpanID}, []string{record.Service, record.Level, record.Body, record.SpanID})
}

// run returns the standard output of a program that must succeed.
func run(t *testing.T, dir string, env map[string]string, program string, args ...string) string {
	ctx, cancel := context.WithTimeout(t.Context(), 5*harness.Patience)
	defer cancel()

	cmd := exec.CommandContext(ctx, program, args...)
	var out, errOut bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, os.Environ(), &out, &errOut
	for name, value := range env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	require.NoError(t, cmd.Run(), "%s%s", &out, &errOut)
	return strings.TrimSpace(out.String())
}

func TestOfficialSDKs(t *testing.T) {
	c := startCluster(t)
	overGRPC, overHTTP := "https://"+c.enableGRPC(c.Nodes[2]), c.Nodes[1].URL("")

	for protocol, endpoint := range map[string]string{"http": overHTTP, "grpc": overGRPC} {
		for _, compression := range []string{"none", "gzip"} {
			service := "shop-go-" + protocol + "-" + compression
			t.Run(service, func(t *testing.T) {
				t.Setenv("OTEL_EXPORTER_OTLP_COMPRESSION", compression)
				c.requireCart(t, service, startGoService(t, c.sdkEnv(service, endpoint), protocol == "grpc").handleCart())
			})
		}

		t.Run("rejections over "+protocol, func(t *testing.T) {
			anonymous := c.sdkEnv("shop", endpoint)
			anonymous["OTEL_EXPORTER_OTLP_HEADERS"] = ""
			for want, env := range map[string]map[string]string{"telemetry/bank": c.sdkEnv("bank", endpoint), "401|Unauthenticated": anonymous} {
				s := startGoService(t, env, protocol == "grpc")
				_, span := s.traces.Tracer("test").Start(t.Context(), "work")
				span.End()
				assert.Regexp(t, want, s.traces.ForceFlush(t.Context()))
			}
		})
	}

	t.Run("Node", func(t *testing.T) {
		slow.Test(t, "needs Node.js and npm")
		dir := t.TempDir()
		for _, name := range []string{"package.json", "package-lock.json", "service.js", "sampler.js"} {
			content, err := os.ReadFile("testdata/node/" + name)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(dir+"/"+name, content, 0o600))
		}
		run(t, dir, nil, "npm", "ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline")

		// grpc-js gives the host to TLS as the server's name, and Node.js rejects an IP address there.
		overGRPCByName := strings.Replace(overGRPC, "127.0.0.1", "localhost", 1)
		for protocol, endpoint := range map[string]string{"": overHTTP, "http/json": overHTTP, "grpc": overGRPCByName} {
			service := "shop-node-" + protocol
			env := c.sdkEnv(service, endpoint)
			env["OTEL_EXPORTER_OTLP_PROTOCOL"], env["OTEL_EXPORTER_OTLP_TIMEOUT"] = protocol, "60000"
			traceID := run(t, dir, env, "node", "service.js")
			c.requireCart(t, service, traceID)
		}

		await(c, &api.SetSampling, &api.Sampling{SamplingRequest: api.SamplingRequest{Service: "shop"}, Rate: 0.125}, func(*api.Sampling) bool { return true })
		c.Eventually("the rate has reached the node", func(ctx context.Context) error {
			strategy, err := c.Nodes[1].Get(ctx, "/sampling?service=shop")
			if err == nil && !bytes.Contains(strategy, []byte("0.125")) {
				err = errors.New(string(strategy))
			}
			return err
		})
		sampler := run(t, dir, map[string]string{"NODE_EXTRA_CA_CERTS": c.CAFile}, "node", "sampler.js", overHTTP)
		assert.Contains(t, sampler, "TraceIdRatioBased{0.125}")
	})
}
