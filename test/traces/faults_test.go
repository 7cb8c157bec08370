package traces_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/pdata/ptrace/ptraceotlp"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
	"nekoq/traces/api"
)

const exportSpans = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"

func traceID(n uint64) (id pcommon.TraceID) {
	binary.BigEndian.PutUint64(id[8:], n+1)
	return id
}

// numberedTrace returns a request with the spans of one trace.
func numberedTrace(n uint64, spans int) ptraceotlp.ExportRequest {
	td := ptrace.NewTraces()
	r := td.ResourceSpans().AppendEmpty()
	r.Resource().Attributes().PutStr("service.name", "shop")
	list := r.ScopeSpans().AppendEmpty().Spans()
	for i := range spans {
		s := list.AppendEmpty()
		s.SetName("work")
		s.SetTraceID(traceID(n))
		s.SetSpanID(pcommon.SpanID{1, byte(i >> 8), byte(i)})
		s.SetStartTimestamp(pcommon.NewTimestampFromTime(time.Now()))
		s.SetEndTimestamp(s.StartTimestamp() + 1000)
	}
	return ptraceotlp.NewExportRequestFromTraces(td)
}

func dial(t *testing.T, address string) *grpc.ClientConn {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// encoded is a message with exactly these bytes.
func encoded(b []byte) *emptypb.Empty {
	m := &emptypb.Empty{}
	m.ProtoReflect().SetUnknown(b)
	return m
}

func TestGRPCStatuses(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: harness.StartLocalSwitch(t, bin, "traces.max_records_per_second=2")}
	conn := dial(t, c.enableGRPC(c.Nodes[0]))
	call := func(method string, body []byte) *status.Status {
		return status.Convert(conn.Invoke(t.Context(), method, encoded(body), &emptypb.Empty{}))
	}

	assert.Equal(t, codes.InvalidArgument, call(exportSpans, []byte{0x0a, 9}).Code())
	metrics := call("/opentelemetry.proto.collector.metrics.v1.MetricsService/Export", nil)
	assert.Equal(t, codes.Unimplemented, metrics.Code())
	assert.Contains(t, metrics.Message(), "OTEL_METRICS_EXPORTER")

	request := numberedTrace(0, 1000)
	request.Traces().ResourceSpans().At(0).ScopeSpans().At(0).Spans().AppendEmpty()
	var header metadata.MD
	response, err := ptraceotlp.NewGRPCClient(conn).Export(t.Context(), request, grpc.Header(&header))
	require.NoError(t, err)
	assert.EqualValues(t, 1, response.PartialSuccess().RejectedSpans())
	assert.Equal(t, []string{"1"}, header.Get(api.RateHeader))

	// Throttling lasts a second, which a slow machine can miss.
	body, err := request.MarshalProto()
	require.NoError(t, err)
	var throttled *status.Status
	wait.For(t, "an export is throttled", func() bool {
		throttled = call(exportSpans, body)
		return throttled.Code() != codes.OK
	})
	require.Equal(t, codes.Unavailable, throttled.Code())
	require.Len(t, throttled.Details(), 1)
	assert.Equal(t, time.Second, throttled.Details()[0].(*errdetails.RetryInfo).RetryDelay.AsDuration())
}

func TestBombsAreRejectedWithinBoundedMemory(t *testing.T) {
	c := &cluster{Cluster: harness.StartLocalSwitch(t, bin)}
	n := c.Nodes[0]
	conn := dial(t, c.enableGRPC(n))
	wrap := func(field protowire.Number, b []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), b)
	}
	compress := func(b []byte) []byte {
		var out bytes.Buffer
		z := gzip.NewWriter(&out)
		_, _ = z.Write(b)
		require.NoError(t, z.Close())
		return out.Bytes()
	}

	emptySpans := wrap(1, wrap(2, bytes.Repeat(wrap(2, nil), 8_000_000))) // 2 GB when decoded
	gigabyte := bytes.Repeat(compress(make([]byte, 1<<20)), 1024)
	var senders sync.WaitGroup
	for _, body := range [][]byte{compress(emptySpans), gigabyte} {
		for range 8 {
			senders.Go(func() {
				code, err := post(t.Context(), n, body, "gzip")
				assert.NoError(t, err)
				assert.Contains(t, []int{413, 429}, code)
			})
		}
	}
	senders.Wait()

	for _, body := range [][]byte{emptySpans, make([]byte, 2*api.MaxRequestBytes)} {
		st := status.Convert(conn.Invoke(t.Context(), exportSpans, encoded(body), &emptypb.Empty{}, grpc.UseCompressor("gzip")))
		assert.Equal(t, codes.ResourceExhausted, st.Code(), st.Message())
		assert.Empty(t, st.Details(), "a RetryInfo would make it retryable")
	}

	if runtime.GOOS == "linux" {
		t.Logf("peak memory: %d MiB", n.Peak()>>20)
		assert.Less(t, n.Peak(), int64(1<<30))
	}
	_, err := ptraceotlp.NewGRPCClient(conn).Export(t.Context(), numberedTrace(0, 1))
	assert.NoError(t, err)
}

func TestKillLeavesTheStoreReadable(t *testing.T) {
	t.Parallel()
	const spans = 200
	c := &cluster{Cluster: harness.StartLocalSwitch(t, bin, "traces.max_records_per_second=100000000")}
	n := c.Nodes[0]

	var accepted atomic.Uint64
	for range 2 {
		var sender sync.WaitGroup
		enough := accepted.Load() + 100
		sender.Go(func() {
			for range 10_000 {
				body, _ := numberedTrace(accepted.Load(), spans).MarshalProto()
				code, err := post(t.Context(), n, body, "")
				if err != nil {
					return
				}
				if code == 200 {
					accepted.Add(1)
				}
			}
		})
		wait.For(t, "100 more traces are accepted", func() bool { return accepted.Load() >= enough })
		n.Kill()
		sender.Wait()
		c.Restart(n)

		for _, number := range []uint64{0, accepted.Load() / 2, accepted.Load() - 1} {
			await(c, &api.GetTrace, &api.TraceRequest{TraceID: traceID(number).String()}, func(a *api.Trace) bool { return len(a.Spans) == spans })
		}
	}
}
