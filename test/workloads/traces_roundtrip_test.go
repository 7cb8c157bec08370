package workloads_test

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/pdata/plog/plogotlp"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/pdata/ptrace/ptraceotlp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/encoding/gzip"
	"pgregory.net/rapid"

	"nekoq/configs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/traces/api"
	"nekoq/traces/otlp"
)

// randomOTLP fills OTLP messages with random data. Each method returns what the API must show for it.
type randomOTLP struct{ *rapid.T }

func (g randomOTLP) below(n int) int { return rapid.IntRange(0, n-1).Draw(g.T, "choice") }

func (g randomOTLP) text(set func(string)) string {
	s := rapid.StringN(0, 12, -1).Draw(g.T, "text")
	set(s)
	return s
}

func (g randomOTLP) number(set func(uint32)) int64 {
	n := rapid.Uint32().Draw(g.T, "number")
	set(n)
	return int64(n)
}

func (g randomOTLP) time(set func(pcommon.Timestamp), after time.Time) time.Time {
	t := after.Add(time.Duration(1 + g.below(1e9))).UTC()
	set(pcommon.NewTimestampFromTime(t))
	return t
}

func (g randomOTLP) value(v pcommon.Value, depth int) any {
	switch kind := g.below(9); {
	case kind == 0 && depth > 0:
		slice, want := v.SetEmptySlice(), []any{}
		for range g.below(3) {
			want = append(want, g.value(slice.AppendEmpty(), depth-1))
		}
		return want
	case kind == 1 && depth > 0:
		members, want := v.SetEmptyMap(), map[string]any{}
		for range g.below(3) {
			g.text(func(key string) { want[key] = g.value(members.PutEmpty(key), depth-1) })
		}
		return want
	case kind == 2:
		name := []string{"NaN", "Infinity", "-Infinity"}[g.below(3)]
		f, _ := strconv.ParseFloat(name, 64)
		v.SetDouble(f)
		return name
	case kind == 3:
		b := rapid.SliceOfN(rapid.Byte(), 0, 8).Draw(g.T, "bytes")
		v.SetEmptyBytes().FromRaw(b)
		return base64.StdEncoding.EncodeToString(b)
	case kind == 4:
		v.SetDouble(rapid.Float64Range(-math.MaxFloat64, math.MaxFloat64).Draw(g.T, "double"))
	case kind == 5:
		v.SetInt(rapid.Int64().Draw(g.T, "int"))
	case kind == 6:
		v.SetBool(g.below(2) == 0)
	case kind == 7:
		g.text(v.SetStr)
	}
	return v.AsRaw()
}

func (g randomOTLP) valueText(v pcommon.Value) string {
	want := g.value(v, 6)
	if text, isText := want.(string); isText || want == nil {
		return text
	}
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	require.NoError(g, encoder.Encode(want))
	return strings.TrimSpace(text.String())
}

func (g randomOTLP) attributes(m pcommon.Map) (want []api.Attribute) {
	for i := range g.below(4) {
		g.text(func(suffix string) {
			key := strconv.Itoa(i) + suffix
			want = append(want, api.Attribute{Key: key, Value: g.valueText(m.PutEmpty(key))})
		})
	}
	return want
}

func (g randomOTLP) resource(r pcommon.Resource, service string) []api.Attribute {
	want := g.attributes(r.Attributes())
	r.Attributes().PutStr("service.name", service)
	return append(want, api.Attribute{Key: "service.name", Value: service})
}

func (g randomOTLP) origin(r pcommon.Resource, s pcommon.InstrumentationScope, resourceSchema, scopeSchema func(string)) api.Origin {
	return api.Origin{
		ScopeVersion: g.text(s.SetVersion), ScopeAttributes: g.attributes(s.Attributes()),
		ScopeDroppedAttributes: g.number(s.SetDroppedAttributesCount), ScopeSchemaURL: g.text(scopeSchema),
		ResourceDroppedAttributes: g.number(r.SetDroppedAttributesCount), ResourceSchemaURL: g.text(resourceSchema),
	}
}

func (g randomOTLP) span(r ptrace.ResourceSpans, trace pcommon.TraceID, n byte, after time.Time) api.Span {
	scope := r.ScopeSpans().AppendEmpty()
	s, kind, status := scope.Spans().AppendEmpty(), ptrace.SpanKind(1+g.below(5)), ptrace.StatusCode(g.below(3))
	s.SetTraceID(trace)
	s.SetSpanID(pcommon.SpanID{n + 1})
	s.SetParentSpanID(pcommon.SpanID{n})
	s.SetKind(kind)
	s.Status().SetCode(status)

	want := api.Span{
		SpanID: s.SpanID().String(), ParentID: s.ParentSpanID().String(), Service: trace.String(), Name: g.text(s.SetName),
		Kind: strings.ToLower(kind.String()), Start: g.time(s.SetStartTimestamp, after), Attributes: g.attributes(s.Attributes()),
		Error: status == ptrace.StatusCodeError, OK: status == ptrace.StatusCodeOk, Message: g.text(s.Status().SetMessage),
		TraceState: g.text(s.TraceState().FromRaw), Flags: g.number(s.SetFlags), DroppedAttributes: g.number(s.SetDroppedAttributesCount),
		DroppedEvents: g.number(s.SetDroppedEventsCount), DroppedLinks: g.number(s.SetDroppedLinksCount),
		Scope: g.text(scope.Scope().SetName), Resource: g.resource(r.Resource(), trace.String()),
		Origin: g.origin(r.Resource(), scope.Scope(), r.SetSchemaUrl, scope.SetSchemaUrl),
	}
	want.Duration = operation.Duration(g.time(s.SetEndTimestamp, want.Start).Sub(want.Start))

	for range g.below(3) {
		e := s.Events().AppendEmpty()
		want.Events = append(want.Events, api.SpanEvent{
			Time: g.time(e.SetTimestamp, after), Name: g.text(e.SetName),
			Attributes: g.attributes(e.Attributes()), DroppedAttributes: g.number(e.SetDroppedAttributesCount),
		})
	}
	for range g.below(3) {
		want.Links = append(want.Links, g.link(s.Links().AppendEmpty()))
	}
	return want
}

func (g randomOTLP) link(l ptrace.SpanLink) api.SpanLink {
	l.SetTraceID(pcommon.TraceID{1, byte(g.below(256))})
	l.SetSpanID(pcommon.SpanID{1, byte(g.below(256))})
	want := api.SpanLink{
		TraceID: l.TraceID().String(), SpanID: l.SpanID().String(), TraceState: g.text(l.TraceState().FromRaw),
		Flags: g.number(l.SetFlags), DroppedAttributes: g.number(l.SetDroppedAttributesCount),
	}
	if attributes := g.attributes(l.Attributes()); attributes != nil {
		want.Attributes = &attributes
	}
	return want
}

func (g randomOTLP) log(r plog.ResourceLogs, trace pcommon.TraceID, after time.Time) api.LogRecord {
	scope := r.ScopeLogs().AppendEmpty()
	l, severity := scope.LogRecords().AppendEmpty(), plog.SeverityNumber(1+g.below(24))
	l.SetTraceID(trace)
	l.SetSeverityNumber(severity)

	want := api.LogRecord{
		Time: g.time(l.SetTimestamp, after), Service: trace.String(), TraceID: trace.String(), Body: g.valueText(l.Body()),
		Level: strings.ToLower(strings.TrimRight(severity.String(), "234")), SeverityNumber: int(severity),
		SeverityText: g.text(l.SetSeverityText), EventName: g.text(l.SetEventName), Attributes: g.attributes(l.Attributes()),
		Flags: g.number(func(n uint32) { l.SetFlags(plog.LogRecordFlags(n)) }), DroppedAttributes: g.number(l.SetDroppedAttributesCount),
		Scope: g.text(scope.Scope().SetName), Resource: g.resource(r.Resource(), trace.String()),
		Origin: g.origin(r.Resource(), scope.Scope(), r.SetSchemaUrl, scope.SetSchemaUrl),
	}
	want.Body, want.ObservedTime = cmp.Or(want.Body, want.EventName), g.time(l.SetObservedTimestamp, want.Time)
	return want
}

// exportAs sends spans and logs in an encoding, which is a list of words.
func (r *receiver) exportAs(
	t *rapid.T, encoding, service string, conn *grpc.ClientConn, spans ptraceotlp.ExportRequest, logs plogotlp.ExportRequest,
) {
	has := func(word string) bool { return strings.Contains(encoding, word) }
	compression := map[bool]string{true: "gzip", false: "identity"}[has("gzip")]
	if has("gRPC") {
		_, err := ptraceotlp.NewGRPCClient(conn).Export(t.Context(), spans, grpc.UseCompressor(compression))
		require.NoError(t, err)
		_, err = plogotlp.NewGRPCClient(conn).Export(t.Context(), logs, grpc.UseCompressor(compression))
		require.NoError(t, err)
		return
	}

	format, marshalers := protobufType, []func() ([]byte, error){spans.MarshalProto, logs.MarshalProto}
	if has("JSON") {
		format, marshalers = jsonType, []func() ([]byte, error){spans.MarshalJSON, logs.MarshalJSON}
	}
	var relayed [2][]byte
	for i, signal := range []otlp.Signal{otlp.Traces, otlp.Logs} {
		body, err := marshalers[i]()
		require.NoError(t, err)
		if has("gzip") {
			body = gzipped(body)
		}

		if has("relayed") { // as the agent does it
			batch, err := otlp.Request{Signal: signal, Format: otlp.Format(format), Body: body, Gzip: has("gzip")}.Decode(t.Context())
			require.NoError(t, err)
			relayed[i], _ = batch.MarshalProto()
		} else {
			rec := r.do("POST", "/v1/"+string(signal), format, body, "Content-Encoding", compression)
			require.Equal(t, 200, rec.Code, rec.Body)
		}
	}
	if has("relayed") {
		_, err := r.root.Traces().Export(t.Context(), api.ExportRequest{Service: service, Traces: relayed[0], Logs: relayed[1]})
		require.NoError(t, err)
	}
}

func TestRandomOTLPIsReadBackAndFoundInEveryEncoding(t *testing.T) {
	address := loopback.Addr(t)
	r := startReceiver(t, func(c *configs.Config) { c.Traces.GRPCListen = address })
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	require.NoError(t, err)
	defer conn.Close()
	traces, start := r.root.Traces(), time.Now().Add(-time.Minute)

	rapid.Check(t, func(t *rapid.T) {
		encodings := []string{"protobuf", "protobuf gzip", "JSON", "JSON gzip", "gRPC", "gRPC gzip", "JSON gzip relayed"}
		for _, encoding := range encodings {
			g, id := randomOTLP{t}, pcommon.TraceID([]byte(rand.Text()))
			spans, logs := ptraceotlp.NewExportRequest(), plogotlp.NewExportRequest()
			var wantSpans []api.Span
			var wantLogs []api.LogRecord
			for n := range 1 + g.below(2) {
				after := start.Add(time.Duration(n) * time.Second)
				wantSpans = append(wantSpans, g.span(spans.Traces().ResourceSpans().AppendEmpty(), id, byte(n), after))
				wantLogs = append(wantLogs, g.log(logs.Logs().ResourceLogs().AppendEmpty(), id, after))
			}
			r.exportAs(t, encoding, id.String(), conn, spans, logs)

			trace, err := traces.Get(t.Context(), id.String())
			require.NoError(t, err)
			require.Equal(t, wantSpans, trace.Spans, encoding)
			list, err := traces.Logs(t.Context(), api.LogsRequest{TraceID: id.String()})
			require.NoError(t, err)
			require.Equal(t, wantLogs, list.Records, encoding)

			filter := api.AttributeFilter(slices.Concat(wantSpans[0].Attributes, wantSpans[0].ScopeAttributes, wantSpans[0].Resource)...)
			found, err := traces.Find(t.Context(), api.FindRequest{Attributes: filter})
			require.NoError(t, err)
			require.Len(t, found.Traces, 1, filter)
		}
	})
}
