package relay

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/collector/pdata/ptrace"

	"nekoq/internal/sleep"
	"nekoq/services/tracecontext"
	"nekoq/traces/api"
)

const (
	maxQueuedCalls = 4096 // for each app; further spans are dropped
	callsPerBatch  = 1024
	maxPathBytes   = 256

	sampledFlag = 1
	// randomRange is the range of the last 56 bits of a trace ID, which decide about sampling.
	randomRange = 1 << 56
)

// Call is the client span of a request through the sidecar.
type Call struct {
	app                   *App
	traceID               [16]byte
	spanID, parentID      [8]byte
	state                 string
	service, method, path string
	start                 time.Time
	duration              time.Duration
	status                int
	grpcStatus            string
}

// calls are the spans that wait to be sent.
type calls struct {
	mu      sync.Mutex
	queue   []*Call
	sending bool
}

// StartCall continues or starts the trace of a request to a service, and sets its headers. It returns
// nil if the request is not sampled.
func (a *App) StartCall(req *http.Request, service string) *Call {
	if a.relay.isOff() {
		return nil
	}
	c := Call{app: a, service: service, start: time.Now()}
	binary.BigEndian.PutUint64(c.spanID[:], rand.Uint64()|1)

	var flags byte
	if parent := tracecontext.FromHTTP(req.Header); !parent.IsZero() {
		if c.traceID, c.parentID, flags = parent.Fields(); flags&sampledFlag == 0 {
			return nil
		}
		c.state = parent.State
	} else {
		flags = c.startTrace()
	}

	delete(req.Header, "Traceparent")
	delete(req.Header, "Tracestate")
	tracecontext.New(c.traceID, c.spanID, flags, c.state).SetHTTP(req.Header)
	if flags&sampledFlag == 0 {
		return nil
	}

	// Clones, or the queue would keep whole request lines.
	c.method, c.path = knownMethod(req.Method), strings.Clone(req.URL.Path[:min(len(req.URL.Path), maxPathBytes)])
	c.state = strings.Clone(c.state)
	return new(c)
}

// startTrace picks a trace ID and samples it by OpenTelemetry's consistent probability sampling.
func (c *Call) startTrace() (flags byte) {
	random := rand.Uint64()
	binary.BigEndian.PutUint64(c.traceID[:8], rand.Uint64()|1)
	binary.BigEndian.PutUint64(c.traceID[8:], random)

	rate, fresh := c.app.samplingRate(c.start)
	if !fresh {
		c.app.enqueue(nil)
	}
	threshold := thresholdOf(rate)
	if random%randomRange < threshold {
		return 0
	}

	c.state = "ot=th:0"
	if threshold > 0 {
		c.state = "ot=th:" + strings.TrimRight(fmt.Sprintf("%014x", threshold), "0")
	}
	return sampledFlag
}

// thresholdOf returns the number of random values that a rate rejects.
func thresholdOf(rate float64) uint64 { return randomRange - uint64(math.Round(rate*randomRange)) }

func knownMethod(method string) string {
	for _, known := range [...]string{"GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS", "CONNECT", "TRACE", "QUERY"} {
		if method == known {
			return known
		}
	}
	return "_OTHER"
}

// End ends the span. The status is 0 if the response broke off, and grpcStatus is empty for other protocols.
func (c *Call) End(status int, grpcStatus string) {
	c.duration, c.status = time.Since(c.start), status
	c.grpcStatus = strings.Clone(grpcStatus[:min(len(grpcStatus), 2)])
	c.app.enqueue(c)
}

// enqueue has a span sent. Without one it only has the sampling rate fetched.
func (a *App) enqueue(c *Call) {
	q := &a.calls
	q.mu.Lock()
	defer q.mu.Unlock()

	if c != nil && len(q.queue) < maxQueuedCalls {
		q.queue = append(q.queue, c)
	}
	if !q.sending && a.ctx.Err() == nil {
		q.sending = true
		a.workers.Go(a.sendCalls)
	}
}

// sendCalls runs until the queue stays empty.
func (a *App) sendCalls() {
	q := &a.calls
	for failures := 0; ; {
		q.mu.Lock()
		batch := q.queue[:min(len(q.queue), callsPerBatch)]
		q.mu.Unlock()

		pause := a.relay.batch / 5 // short, because it limits the calls per second that the queue can take
		if err := a.exportCalls(batch); err != nil && err != errOff && !isPermanent(err) {
			failures++
			batch, pause = nil, a.relay.backoff(failures, err)
		} else {
			failures = 0
			if len(batch) == callsPerBatch {
				pause = 0
			}
		}
		if !sleep.For(a.ctx, pause) {
			return
		}

		q.mu.Lock()
		q.queue = q.queue[len(batch):]
		idle := len(q.queue) == 0
		if idle {
			q.queue, q.sending = nil, false
		}
		q.mu.Unlock()
		if idle {
			return
		}
	}
}

func (a *App) exportCalls(batch []*Call) error {
	if err := a.relay.shippers.Acquire(a.ctx, 1); err != nil {
		return err
	}
	defer a.relay.shippers.Release(1)

	var request api.ExportRequest
	if len(batch) > 0 {
		traces := ptrace.NewTraces()
		resource := traces.ResourceSpans().AppendEmpty()
		a.describe(resource.Resource())
		scope := resource.ScopeSpans().AppendEmpty()
		scope.Scope().SetName("nekoq/sidecar")
		scope.Spans().EnsureCapacity(len(batch))
		for _, c := range batch {
			c.fill(scope.Spans().AppendEmpty())
		}
		request.Traces, _ = new(ptrace.ProtoMarshaler).MarshalTraces(traces) // it cannot fail
	}
	_, err := a.export(a.ctx, request)
	return err
}

// fill follows the semantic conventions for HTTP clients, by which 4xx is an error too.
func (c *Call) fill(span ptrace.Span) {
	span.SetTraceID(c.traceID)
	span.SetSpanID(c.spanID)
	span.SetParentSpanID(c.parentID)
	span.TraceState().FromRaw(c.state)
	span.SetName(c.method + " " + c.service)
	span.SetKind(ptrace.SpanKindClient)
	span.SetStartTimestamp(timestamp(c.start))
	span.SetEndTimestamp(timestamp(c.start.Add(c.duration)))

	attributes := span.Attributes()
	attributes.EnsureCapacity(4)
	attributes.PutStr("http.request.method", c.method)
	attributes.PutStr("server.address", c.service)
	attributes.PutStr("url.path", validText(c.path))
	if c.status != 0 {
		attributes.PutInt("http.response.status_code", int64(c.status))
	}

	var failure string
	switch {
	case c.status == 0:
		failure = "aborted"
	case c.status >= http.StatusBadRequest:
		failure = strconv.Itoa(c.status)
	case cmp.Or(c.grpcStatus, "0") != "0":
		failure = "grpc-status " + validText(c.grpcStatus)
	default:
		return
	}
	attributes.PutStr("error.type", failure)
	span.Status().SetCode(ptrace.StatusCodeError)
}
