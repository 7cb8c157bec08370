package workloads_test

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/pdata/ptrace/ptraceotlp"
	"google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/traces/api"
)

const (
	protobufType = "application/x-protobuf"
	jsonType     = "application/json"
	exampleID    = "5b8efff798038103d269b633813fc60c"
)

// receiver is a LocalSwitch that is called over HTTP.
type receiver struct {
	*site
	token string
}

func startReceiver(t *testing.T, changes ...func(*configs.Config)) *receiver {
	return &receiver{site: startSite(t, changes...)}
}

func (r *receiver) do(method, path, contentType string, body []byte, header ...string) *httptest.ResponseRecorder {
	req := httptest.NewRequestWithContext(r.t.Context(), method, path, bytes.NewReader(body))
	req.Header.Set("Content-Type", contentType)
	if r.token != "" {
		req.Header.Set("Authorization", "Bearer "+r.token)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}

	rec := httptest.NewRecorder()
	r.node.App.Handler().ServeHTTP(rec, req)
	return rec
}

// must makes a JSON request that has to succeed.
func (r *receiver) must(method, path, body string) string {
	r.t.Helper()
	rec := r.do(method, path, jsonType, []byte(body))
	require.Less(r.t, rec.Code, 300, rec.Body)
	return rec.Body.String()
}

func (r *receiver) send(services ...string) *httptest.ResponseRecorder {
	return r.do("POST", "/v1/traces", protobufType, marshalSpans(r.t, spanOfEach(services...)))
}

// metric returns the value of a series, or 0.
func (r *receiver) metric(series string) float64 {
	_, rest, _ := strings.Cut(r.do("GET", "/metrics", "", nil).Body.String(), "\n"+series+" ")
	text, _, _ := strings.Cut(rest, "\n")
	value, _ := strconv.ParseFloat(text, 64)
	return value
}

const acceptedSpans = `nekoq_otlp_records_total{outcome="accepted",signal="traces"}`

func spanOfEach(services ...string) ptrace.Traces {
	td := ptrace.NewTraces()
	for _, service := range services {
		r := td.ResourceSpans().AppendEmpty()
		r.Resource().Attributes().PutStr("service.name", service)
		s := r.ScopeSpans().AppendEmpty().Spans().AppendEmpty()
		s.SetName("work")
		s.SetTraceID(pcommon.TraceID{1})
		s.SetSpanID(pcommon.SpanID([]byte(rand.Text())))
		s.SetStartTimestamp(pcommon.NewTimestampFromTime(time.Now()))
		s.SetEndTimestamp(s.StartTimestamp() + 1000)
	}
	return td
}

func nthSpan(td ptrace.Traces, n int) ptrace.Span {
	return td.ResourceSpans().At(n).ScopeSpans().At(0).Spans().At(0)
}

func marshalSpans(t testing.TB, td ptrace.Traces) []byte {
	b, err := new(ptrace.ProtoMarshaler).MarshalTraces(td)
	require.NoError(t, err)
	return b
}

func gzipped(b []byte) []byte {
	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	_, _ = z.Write(b)
	_ = z.Close()
	return out.Bytes()
}

// statusMessage requires an error in the form of the OTLP specification.
func statusMessage(t *testing.T, rec *httptest.ResponseRecorder, code int, contentType string) string {
	t.Helper()
	require.Equal(t, code, rec.Code, rec.Body)
	require.Equal(t, contentType, rec.Header().Get("Content-Type"))

	var st status.Status
	if contentType == jsonType {
		require.NoError(t, protojson.Unmarshal(rec.Body.Bytes(), &st))
	} else {
		require.NoError(t, proto.Unmarshal(rec.Body.Bytes(), &st))
	}
	return st.Message
}

func partialSuccess(t *testing.T, rec *httptest.ResponseRecorder) ptraceotlp.ExportPartialSuccess {
	t.Helper()
	require.Equal(t, 200, rec.Code, rec.Body)
	response := ptraceotlp.NewExportResponse()
	require.NoError(t, response.UnmarshalProto(rec.Body.Bytes()))
	return response.PartialSuccess()
}

func TestOTLPOverHTTP(t *testing.T) {
	virtual.Run(t, "JSON has hexadecimal IDs and may have unknown fields", func(t *testing.T) {
		r := startReceiver(t)
		now := strconv.FormatInt(time.Now().UnixNano(), 10)
		body := `{"new":[1],"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"` + strings.ToUpper(exampleID) + `","spanId":"eee19b7ec3c1b174",
			"name":"a \"[b\\","kind":2,"startTimeUnixNano":"` + now + `","endTimeUnixNano":` + now + `}]}]}]}`
		rec := r.do("POST", "/v1/traces", jsonType+"; charset=utf-8", gzipped([]byte(body)), "Content-Encoding", "gzip")
		require.Equal(t, "{}", rec.Body.String())
		require.Equal(t, jsonType, rec.Header().Get("Content-Type"))

		trace, err := client.Call(t.Context(), r.root, &api.GetTrace, &api.TraceRequest{TraceID: exampleID})
		require.NoError(t, err)
		require.Len(t, trace.Spans, 1)
		assert.Equal(t, "eee19b7ec3c1b174", trace.Spans[0].SpanID)
		assert.Equal(t, "unknown_service", trace.Spans[0].Service)
	})

	virtual.Run(t, "a log record needs no time", func(t *testing.T) {
		r := startReceiver(t)
		r.must("POST", "/v1/logs", `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"timeless"}}]}]}]}`)
		assert.Contains(t, r.must("GET", "/v1/logs", ""), "timeless")
	})

	virtual.Run(t, "repeated attribute filters all apply", func(t *testing.T) {
		r := startReceiver(t)
		r.send("shop")
		assert.Contains(t, r.must("GET", "/v1/traces?attributes=service.name=shop", ""), "work")
		assert.NotContains(t, r.must("GET", "/v1/traces?attributes=service.name=shop&attributes=order=1", ""), "work")
	})

	virtual.Run(t, "full success has no partial_success", func(t *testing.T) {
		r := startReceiver(t)
		for _, rec := range []*httptest.ResponseRecorder{r.send("shop"), r.send()} {
			assert.Equal(t, 200, rec.Code)
			assert.Equal(t, protobufType, rec.Header().Get("Content-Type"))
			assert.Empty(t, rec.Body.Bytes())
		}
	})

	virtual.Run(t, "invalid spans are rejected and the rest is kept", func(t *testing.T) {
		r := startReceiver(t)
		td := spanOfEach("a", "a", "a", "a", "new\nline", strings.Repeat("x", 257), api.Other, "a")
		nthSpan(td, 0).SetTraceID(pcommon.TraceID{})
		nthSpan(td, 1).SetSpanID(pcommon.SpanID{})
		nthSpan(td, 2).SetStartTimestamp(0)
		nthSpan(td, 3).SetEndTimestamp(1)

		before := r.metric(acceptedSpans)
		partial := partialSuccess(t, r.do("POST", "/v1/traces", protobufType, marshalSpans(t, td)))
		assert.EqualValues(t, 7, partial.RejectedSpans())
		assert.Contains(t, partial.ErrorMessage(), "trace ID")
		assert.Equal(t, before+1, r.metric(acceptedSpans))

		assert.Contains(t, r.must("POST", "/v1/traces", `{"resourceSpans":[{"scopeSpans":[{"spans":[{}]}]}]}`), `"rejectedSpans":"1"`)
	})

	virtual.Run(t, "errors", func(t *testing.T) {
		r := startReceiver(t)
		valid, huge := marshalSpans(t, spanOfEach("shop")), make([]byte, api.MaxRequestBytes+1)
		for _, c := range []struct {
			path, contentType, encoding string
			body                        []byte
			code                        int
			message                     string
		}{
			{"traces", protobufType, "", valid[:len(valid)-3], 400, "truncated"},
			{"logs", protobufType, "", []byte("<html>"), 400, "not a valid OTLP request"},
			{"traces", jsonType, "", []byte(`{"resourceSpans":[`), 400, "not a valid OTLP request"},
			{"traces", jsonType, "", []byte(`{} {}`), 400, "not a valid OTLP request"},
			{"traces", jsonType, "", []byte(`{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"W47/95gDgQPSabYzgT/GDA=="}]}]}]}`), 400, "hexadecimal"},
			{"traces", protobufType, "gzip", valid, 400, "gzip"},
			{"traces", protobufType, "", huge, 413, "16777216"},
			{"logs", jsonType, "gzip", gzipped(huge), 413, "after decompression"},
			{"traces", protobufType, "br", valid, 415, "want gzip"},
			{"metrics", protobufType, "gzip", gzipped(valid), 404, "OTEL_METRICS_EXPORTER=none"},
		} {
			rec := r.do("POST", "/v1/"+c.path, c.contentType, c.body, "Content-Encoding", c.encoding)
			assert.Contains(t, statusMessage(t, rec, c.code, c.contentType), c.message)
			assert.Empty(t, rec.Header().Get("Retry-After"))
		}
		assert.Contains(t, statusMessage(t, r.do("POST", "/v1/traces", "text/plain", valid), 415, jsonType), protobufType)
	})

	virtual.Run(t, "Export replaces the service", func(t *testing.T) {
		r := startReceiver(t)
		td := spanOfEach("other", "other")
		nthSpan(td, 0).SetTraceID(pcommon.TraceID{2})
		nthSpan(td, 1).SetSpanID(pcommon.SpanID{})
		exported, err := client.Call(t.Context(), r.root, &api.Export, &api.ExportRequest{Service: "app", Traces: marshalSpans(t, td)})
		require.NoError(t, err)
		assert.EqualValues(t, 1, exported.Rejected)
		assert.Contains(t, r.must("GET", "/v1/traces/"+pcommon.TraceID{2}.String(), ""), `"service":"app"`)

		_, err = client.Call(t.Context(), r.root, &api.Export, &api.ExportRequest{Service: "app", Logs: []byte("x")})
		assert.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
	})
}

func TestSendingNeedsPermissionForTheService(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := startReceiver(t)
		tokenOf := func(response string) string {
			var session struct{ Token string }
			require.NoError(t, json.Unmarshal([]byte(response), &session))
			return session.Token
		}
		r.must("POST", "/v1/auth/enable", `{"password":"secret"}`)
		r.token = tokenOf(r.must("POST", "/v1/auth/login", `{"user":"root","password":"secret"}`))
		r.must("PUT", "/v1/auth/roles/shop", `{"rules":["allow read,write telemetry/shop*","deny * telemetry/shop-admin"]}`)
		r.must("PUT", "/v1/auth/users/shop", `{"roles":["shop"]}`)
		r.must("PUT", "/v1/auth/users/reader", `{"roles":["system:reader"]}`)
		r.must("PUT", "/v1/traces/sampling", `{"service":"bank","rate":0.5}`)
		shop, reader := tokenOf(r.must("POST", "/v1/auth/tokens", `{"user":"shop"}`)), tokenOf(r.must("POST", "/v1/auth/tokens", `{"user":"reader"}`))

		for token, code := range map[string]int{"": 401, "wrong": 401, reader: 403} {
			r.token = token
			assert.NotEmpty(t, statusMessage(t, r.send("shop"), code, protobufType))
			assert.NotEmpty(t, statusMessage(t, r.do("POST", "/v1/logs", jsonType, []byte("{}")), code, jsonType))
		}

		r.token = shop
		assert.Contains(t, statusMessage(t, r.send("bank"), 403, protobufType), "telemetry/bank")
		partial := partialSuccess(t, r.send("bank", "shop", "shop-admin", "shop-cart"))
		assert.EqualValues(t, 2, partial.RejectedSpans())
		assert.Contains(t, partial.ErrorMessage(), "telemetry/bank")
		assert.Equal(t, 403, r.do("PUT", "/v1/traces/sampling", jsonType, []byte(`{"service":"shop","rate":1}`)).Code)
		assert.NotContains(t, r.must("GET", "/v1/traces/sampling", ""), "bank")

		r.token = reader
		stored := r.must("GET", "/v1/traces/"+pcommon.TraceID{1}.String(), "")
		assert.Contains(t, stored, "shop-cart")
		assert.NotContains(t, stored, "bank")
		assert.NotContains(t, stored, "shop-admin")
	})
}

func TestFloodGets429AndIsCounted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := startReceiver(t, func(cfg *configs.Config) { cfg.Traces.MaxRecordsPerSecond = 1 })

		require.Equal(t, 200, r.send("a", "a", "a", "a").Code, "a batch may be larger than the rate")
		rec := r.send("a")
		assert.Contains(t, statusMessage(t, rec, 429, protobufType), "traces.max_records_per_second")
		assert.Equal(t, "1", rec.Header().Get("Retry-After"))
		assert.EqualValues(t, 1, r.metric(`nekoq_otlp_rejected_requests_total{code="too_many_requests"}`))
		assert.EqualValues(t, 4, r.metric(acceptedSpans))

		time.Sleep(time.Second)
		assert.Equal(t, 200, r.send("a").Code)
	})
}

func TestSamplingByService(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := startReceiver(t)
		requireRate := func(service, want string) {
			t.Helper()
			require.JSONEq(t, `{"strategyType":"PROBABILISTIC","probabilisticSampling":{"samplingRate":`+want+`}}`, r.must("GET", "/sampling?service="+service, ""))
			require.Equal(t, want, r.send(service).Header().Get(api.RateHeader))

			exported, err := client.Call(t.Context(), r.root, &api.Export, &api.ExportRequest{Service: service})
			require.NoError(t, err)
			require.Equal(t, want, strconv.FormatFloat(exported.Rate, 'f', -1, 64))
		}
		requireRate("shop", "1")

		r.must("PUT", "/v1/traces/sampling", `{"rate":0.25}`)
		r.must("PUT", "/v1/traces/sampling", `{"service":"shop","rate":0}`)
		requireRate("shop", "0")
		requireRate("bank", "0.25")
		assert.JSONEq(t, `{"default":0.25,"services":[{"service":"shop","rate":0}]}`, r.must("GET", "/v1/traces/sampling", ""))

		r.must("DELETE", "/v1/traces/sampling?service=shop", "")
		requireRate("shop", "0.25")

		_, err := client.Call(t.Context(), r.root, &api.SetSampling, &api.Sampling{Rate: 1.5})
		assert.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
		assert.Equal(t, http.StatusBadRequest, r.do("GET", "/sampling?service=%00", "", nil).Code)
	})
}

func TestSamplingRatesAreLimited(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := startReceiver(t)
		for i := range api.MaxServices {
			r.must("PUT", "/v1/traces/sampling", `{"service":"s`+strconv.Itoa(i)+`","rate":1}`)
		}

		assert.Contains(t, r.do("PUT", "/v1/traces/sampling", jsonType, []byte(`{"service":"more","rate":1}`)).Body.String(), "exhausted")
		r.must("PUT", "/v1/traces/sampling", `{"service":"s0","rate":0.5}`)
		r.must("PUT", "/v1/traces/sampling", `{"rate":0.5}`)
	})
}
