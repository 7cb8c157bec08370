package hosts_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"nekoq/client"
	"nekoq/hosts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	traces "nekoq/traces/api"
)

func init() { programs["traced"] = serveTraced }

// serveTraced configures the OpenTelemetry SDK from its environment alone. For each request it records
// a span, logs the path, calls orders if it uses that, and responds with the trace ID.
func serveTraced([]string) {
	exporter, err := otlptracehttp.New(context.Background(),
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{Enabled: true, InitialInterval: 100 * time.Millisecond, MaxInterval: time.Second}))
	if err != nil {
		log.Fatal(err)
	}
	tracer := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter, sdktrace.WithBatchTimeout(50*time.Millisecond))).Tracer("test")

	address := net.JoinHostPort(os.Getenv("NEKOQ_HOST_ADDRESS"), os.Getenv("PORT"))
	log.Fatal(http.ListenAndServe(address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, span := tracer.Start(propagation.TraceContext{}.Extract(r.Context(), propagation.HeaderCarrier(r.Header)), "serve")
		defer span.End()
		fmt.Printf(`{"level":"warn","path":%q,"trace_id":"%s"}`+"\n", r.URL.Path, span.SpanContext().TraceID())

		if orders := os.Getenv("ORDERS_URL"); orders != "" {
			call, _ := http.NewRequest(http.MethodGet, orders+r.URL.Path, nil)
			propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(call.Header))
			res, err := http.DefaultClient.Do(call)
			if err != nil {
				http.Error(w, err.Error(), http.StatusBadGateway)
				return
			}
			defer res.Body.Close()
			w.WriteHeader(res.StatusCode)
		}
		fmt.Fprint(w, span.SpanContext().TraceID())
	})))
}

// deployTraced returns the URL of the app.
func (c *cluster) deployTraced(on *agent, name string, env map[string]string, uses ...string) (url string) {
	c.Eventually(name+" runs", func(ctx context.Context) error {
		app, err := c.Client.Apps().Apply(ctx, api.AppRef{Name: name}, api.AppSpec{
			Hosts: map[string]string{"role": "web"}, Command: program("traced"), Env: env, Uses: uses,
			Service: &api.ServiceSpec{Check: api.CheckSpec{Interval: operation.Duration(100 * time.Millisecond), Timeout: operation.Duration(time.Minute)}},
			Update:  api.UpdateSpec{HealthyFor: operation.Duration(100 * time.Millisecond)},
		})
		if err != nil {
			return err
		}
		if app.State != api.AppRunning || app.Healthy != 1 {
			return fmt.Errorf("%+v", app)
		}
		url = "http://" + net.JoinHostPort(on.address, strconv.Itoa(app.Instances[0].Port))
		return nil
	})
	return url
}

func getTraced(url string) (status int, traceID string, err error) {
	res, err := (&http.Client{Timeout: wait.Timeout}).Get(url)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return res.StatusCode, string(body), err
}

func TestAppsGetTracesAndLogs(t *testing.T) {
	t.Parallel()
	c := startCluster(t, process.StableLeader("naming.ready_after=1s")...)
	web := c.startAgent("web1", "role=web")
	orders := c.deployTraced(web, "orders", map[string]string{"OTEL_SERVICE_NAME": "billing", "OTEL_RESOURCE_ATTRIBUTES": "host.name=other,team=a"})
	shop := c.deployTraced(web, "shop", nil, "orders")

	callShop := func() (trace *traces.Trace) {
		var id string
		c.Eventually("shop reaches orders", func(context.Context) (err error) {
			var status int
			if status, id, err = getTraced(shop); err == nil && status != http.StatusOK {
				err = fmt.Errorf("status %d: %s", status, id)
			}
			return err
		})
		c.Eventually("the trace is complete", func(ctx context.Context) (err error) {
			if trace, err = client.Call(ctx, c.Client, &traces.GetTrace, &traces.TraceRequest{TraceID: id}); err == nil && len(trace.Spans) != 3 {
				err = fmt.Errorf("%+v", trace)
			}
			return err
		})
		return trace
	}
	awaitLog := func(service, id string) (record traces.LogRecord) {
		c.Eventually("the output of "+service+" arrives", func(ctx context.Context) error {
			list, err := client.Call(ctx, c.Client, &traces.FindLogs, &traces.LogsRequest{Service: service, TraceID: id})
			if err != nil || len(list.Records) == 0 {
				return fmt.Errorf("no record: %v", err)
			}
			record = list.Records[0]
			return nil
		})
		return record
	}

	trace := callShop()
	parent := ""
	for i, want := range []string{"shop serve", "shop GET orders", "orders serve"} {
		span := trace.Spans[i]
		require.Equal(t, want, span.Service+" "+span.Name)
		require.Equal(t, parent, span.ParentID)
		require.Contains(t, span.Resource, traces.Attribute{Key: "host.name", Value: "web1"})
		parent = span.SpanID
	}
	require.Contains(t, trace.Spans[0].Resource, traces.Attribute{Key: "service.version", Value: "1"})
	require.Contains(t, trace.Spans[2].Resource, traces.Attribute{Key: "team", Value: "a"})
	record := awaitLog("shop", trace.TraceID)
	require.Equal(t, "web1 warn", record.Host+" "+record.Level)

	// Output waits on disk for the agent, and the running apps still know its endpoint.
	web.Kill()
	_, unseen, err := getTraced(orders + "/unseen")
	require.NoError(t, err)
	web.start()
	require.Contains(t, awaitLog("orders", unseen).Body, "/unseen")
	callShop()
}

func TestAgentIsQuietWithoutTraces(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t, "services.traces=false")
	web := c.startAgent("web1", "role=web")
	c.deployTraced(web, "shop", nil)

	environ, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", web.appProcesses()[0]))
	require.NoError(t, err)
	_, endpoint, _ := strings.Cut(string(environ), "OTEL_EXPORTER_OTLP_ENDPOINT=")
	endpoint, _, _ = strings.Cut(endpoint, "\x00")
	c.Eventually("the agent discards a request", func(context.Context) error {
		res, err := http.Post(endpoint+"/v1/traces", "application/json", strings.NewReader(`{"resourceSpans":[{}]}`))
		if err != nil {
			return err
		}
		res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("status %s", res.Status)
		}
		return nil
	})
	require.NotContains(t, web.Logs(), "traces")
}
