package workloads_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/collector/pdata/pcommon"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/traces"
)

func startForwarding(t *testing.T, to http.HandlerFunc, change func(*configs.Config)) *receiver {
	endpoint := loopback.Server(t, to)
	return startReceiver(t, func(c *configs.Config) {
		c.Traces.ForwardEndpoint, c.Traces.ForwardHeaders = endpoint.URL, "X-Key=top%20secret"
		if change != nil {
			change(c)
		}
	})
}

func (r *receiver) awaitForwarded(signal, outcome string, want float64) {
	r.t.Helper()
	series := fmt.Sprintf(`nekoq_otlp_forwarded_records_total{outcome=%q,signal=%q}`, outcome, signal)
	wait.For(r.t, series, func() bool { return r.metric(series) == want })
}

var sentTrace = "/v1/traces/" + pcommon.TraceID{1}.String()

func TestForwardingRetriesUntilTheEndpointAccepts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		target := startReceiver(t)
		var attempts atomic.Int32
		r := startForwarding(t, func(w http.ResponseWriter, req *http.Request) {
			assert.Equal(t, "top secret", req.Header.Get("X-Key"))
			switch attempts.Add(1) {
			case 1:
				panic(http.ErrAbortHandler)
			case 2:
				w.WriteHeader(http.StatusServiceUnavailable)
			default:
				target.node.App.Handler().ServeHTTP(w, req)
			}
		}, nil)

		require.EqualValues(t, 1, partialSuccess(t, r.send("shop", "in\tvalid")).RejectedSpans())
		r.awaitForwarded("traces", "sent", 1)
		r.must("POST", "/v1/logs", `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"hello"}}]}]}]}`)
		r.awaitForwarded("logs", "sent", 1)

		assert.JSONEq(t, r.must("GET", sentTrace, ""), target.must("GET", sentTrace, ""))
		assert.Contains(t, target.must("GET", "/v1/logs", ""), "hello")
		assert.NotContains(t, r.must("GET", "/v1/system/settings", ""), "top%20secret")
	})
}

func TestForwardingCountsWhatIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		respond func(w http.ResponseWriter)
		outcome string
		lost    float64
	}{
		"bad request":  {func(w http.ResponseWriter) { w.WriteHeader(400) }, "rejected", 2},
		"server error": {func(w http.ResponseWriter) { w.WriteHeader(500) }, "rejected", 2},
		"redirect": {func(w http.ResponseWriter) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(307)
		}, "rejected", 2},
		"partial success": {func(w http.ResponseWriter) { _, _ = w.Write([]byte{0x0a, 2, 0x08, 1}) }, "rejected", 1},
		"Retry-After beyond the deadline": {func(w http.ResponseWriter) {
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(429)
		}, "expired", 2},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			var attempts atomic.Int32
			r := startForwarding(t, func(w http.ResponseWriter, _ *http.Request) {
				attempts.Add(1)
				c.respond(w)
			}, nil)

			require.Equal(t, 200, r.send("a", "b").Code)
			r.awaitForwarded("traces", c.outcome, c.lost)
			assert.EqualValues(t, 1, attempts.Load())
		})
	}
}

func TestForwardingObeysTheOutgoingRules(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := startForwarding(t, func(http.ResponseWriter, *http.Request) { t.Error("the endpoint was called") },
			func(c *configs.Config) { c.Outgoing.Deny = []string{"127.0.0.0/8"} })
		r.send("shop")
		r.awaitForwarded("traces", "rejected", 1)
	})
}

func TestForwardingToItselfDoesNotLoop(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var self atomic.Pointer[receiver]
		r := startForwarding(t, func(w http.ResponseWriter, req *http.Request) { self.Load().node.App.Handler().ServeHTTP(w, req) }, nil)
		self.Store(r)

		r.send("shop")
		r.awaitForwarded("traces", "rejected", 1)
		assert.EqualValues(t, 1, r.metric(acceptedSpans))

		rules := server.Find[*traces.Service](r.node.App).Rules()
		var notices string
		for _, rule := range rules {
			notices += fmt.Sprint(rule.Judge(t.Context()))
		}
		assert.Contains(t, notices, "forwarding loop")
	})
}

func TestFullForwardingQueue(t *testing.T) {
	noise := make([]byte, 6<<20)
	_, _ = rand.Read(noise)

	for _, only := range []bool{false, true} {
		virtual.Run(t, fmt.Sprint("forward_only=", only), func(t *testing.T) {
			// Two of these fit into the queue, also when they are compressed.
			td := spanOfEach("shop")
			nthSpan(td, 0).Attributes().PutEmptyBytes("noise").FromRaw(noise)
			large := marshalSpans(t, td)

			release := make(chan struct{})
			defer close(release)
			r := startForwarding(t, func(_ http.ResponseWriter, req *http.Request) {
				_, _ = io.Copy(io.Discard, req.Body)
				<-release
			}, func(c *configs.Config) { c.Traces.ForwardQueueBytes, c.Traces.ForwardOnly = 16<<20, only })

			for range 2 {
				require.Equal(t, 200, r.do("POST", "/v1/traces", protobufType, large).Code)
			}
			third := r.do("POST", "/v1/traces", protobufType, large)
			if !only {
				assert.Equal(t, 200, third.Code)
				r.awaitForwarded("traces", "queue_full", 1)
				return
			}

			assert.Contains(t, statusMessage(t, third, 429, protobufType), "forward_queue_bytes")
			assert.Equal(t, 404, r.do("GET", sentTrace, "", nil).Code)
			time.Sleep(time.Millisecond) // the range of a query ends before the present
			assert.Contains(t, r.must("GET", "/v1/traces/services", ""), `"count":2`)
		})
	}
}
