// Package shoptraces generates the spans of a web shop, for tests and benchmarks.
//
// They have the attributes of OpenTelemetry's semantic conventions. IDs, addresses, sizes and
// durations are random, so they compress no better than those of a real service.
package shoptraces

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"
)

// SpansPerRequest is the size of a trace: a server span, two queries and a call.
const SpansPerRequest = 4

var (
	routes = []string{"/api/orders/", "/api/carts/", "/api/products/", "/api/customers/", "/api/reviews/"}
	tables = []string{"orders", "order_items", "carts", "products", "customers", "stock"}
	agents = []string{
		"Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/131.0.0.0 Safari/537.36",
		"Mozilla/5.0 (iPhone; CPU iPhone OS 18_1 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Mobile/15E148",
		"Mozilla/5.0 (X11; Linux x86_64; rv:133.0) Gecko/20100101 Firefox/133.0",
		"okhttp/4.12.0",
	}
)

// Generator is not safe for concurrent use.
type Generator struct{ random *rand.Rand }

// New returns a generator whose spans depend only on the seed and the arguments of Batch.
func New(seed uint64) *Generator { return &Generator{rand.New(rand.NewPCG(seed, 1))} }

// Batch returns the spans of requests that one process of a service began in the second before now.
// One request in a hundred fails.
func (g *Generator) Batch(service string, requests int, now time.Time) ptrace.Traces {
	td := ptrace.NewTraces()
	rs := td.ResourceSpans().AppendEmpty()
	put(rs.Resource().Attributes(), "service.name", service, "service.version", "1.42.0", "host.name", fmt.Sprint("web-", g.random.IntN(8)),
		"deployment.environment.name", "production", "telemetry.sdk.name",
		"opentelemetry", "telemetry.sdk.language", "go", "telemetry.sdk.version", "1.38.0")
	scope := rs.ScopeSpans().AppendEmpty()
	scope.Scope().SetName("example.com/shop/instrumentation")

	for range requests {
		g.request(scope.Spans(), now.Add(-time.Duration(g.random.Int64N(int64(time.Second)))))
	}
	return td
}

func (g *Generator) request(spans ptrace.SpanSlice, start time.Time) {
	r := g.random
	var traceID pcommon.TraceID
	binary.BigEndian.PutUint64(traceID[:], r.Uint64())
	binary.BigEndian.PutUint64(traceID[8:], r.Uint64())
	rootID, at := g.spanID(), start

	// Children end first, and so an SDK exports them first.
	child := func(name string, median time.Duration) pcommon.Map {
		s := spans.AppendEmpty()
		s.SetTraceID(traceID)
		s.SetSpanID(g.spanID())
		s.SetParentSpanID(rootID)
		s.SetName(name)
		s.SetKind(ptrace.SpanKindClient)
		at = at.Add(g.duration(100 * time.Microsecond))
		s.SetStartTimestamp(pcommon.NewTimestampFromTime(at))
		at = at.Add(g.duration(median))
		s.SetEndTimestamp(pcommon.NewTimestampFromTime(at))
		return s.Attributes()
	}
	for range 2 {
		table := tables[r.IntN(len(tables))]
		a := child("SELECT "+table, 2*time.Millisecond)
		put(a, "db.system.name", "postgresql", "db.namespace", "shop", "db.collection.name", table,
			"db.query.text", "SELECT id, status, updated_at FROM "+table+" WHERE id = $1", "server.address", "db.internal")
		a.PutInt("server.port", 5432)
		a.PutInt("db.response.returned_rows", r.Int64N(20))
	}
	id := strconv.Itoa(r.IntN(10_000_000))
	a := child("GET", 10*time.Millisecond)
	put(a, "http.request.method", "GET", "url.full", "http://pricing.internal:8080/v1/prices/"+id, "server.address", "pricing.internal")
	a.PutInt("server.port", 8080)
	a.PutInt("http.response.status_code", 200)

	root, route := spans.AppendEmpty(), routes[r.IntN(len(routes))]
	root.SetTraceID(traceID)
	root.SetSpanID(rootID)
	root.SetName("GET " + route + "{id}")
	root.SetKind(ptrace.SpanKindServer)
	root.SetStartTimestamp(pcommon.NewTimestampFromTime(start))
	root.SetEndTimestamp(pcommon.NewTimestampFromTime(at.Add(g.duration(time.Millisecond))))
	a = root.Attributes()
	put(a, "http.request.method", "GET", "http.route", route+"{id}", "url.path",
		route+id, "url.scheme", "https", "server.address", "shop.example.com",
		"client.address", fmt.Sprintf("10.%d.%d.%d", r.IntN(256), r.IntN(256), r.IntN(256)), "user_agent.original", agents[r.IntN(len(agents))])
	a.PutInt("network.peer.port", 32768+r.Int64N(28000))
	a.PutInt("http.response.body.size", r.Int64N(20_000))
	a.PutInt("http.response.status_code", 200)

	if r.IntN(100) == 0 {
		a.PutInt("http.response.status_code", 500)
		root.Status().SetCode(ptrace.StatusCodeError)
		event := root.Events().AppendEmpty()
		event.SetName("exception")
		event.SetTimestamp(root.EndTimestamp())
		put(event.Attributes(), "exception.type", "*net.OpError", "exception.message", "price of "+id+": connection reset by peer")
	}
}

func (g *Generator) spanID() (id pcommon.SpanID) {
	binary.BigEndian.PutUint64(id[:], g.random.Uint64())
	return id
}

// duration is log-normal.
func (g *Generator) duration(median time.Duration) time.Duration {
	return time.Duration(float64(median) * math.Exp(g.random.NormFloat64()))
}

func put(attributes pcommon.Map, keysAndValues ...string) {
	for i := 0; i < len(keysAndValues); i += 2 {
		attributes.PutStr(keysAndValues[i], keysAndValues[i+1])
	}
}
