package workloads_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/pipelines"
	jobs "nekoq/scheduling/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

const (
	traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	tracestate  = "ot=th:8,shop=1"
)

var traceHeader = http.Header{"Traceparent": {traceparent}, "Tracestate": {tracestate}}

// request sends a request that must succeed.
func (s *site) request(method, path, body string, header http.Header) *httptest.ResponseRecorder {
	s.t.Helper()
	request, response := httptest.NewRequestWithContext(s.t.Context(), method, path, strings.NewReader(body)), httptest.NewRecorder()
	if header != nil {
		request.Header = header.Clone()
	}
	request.Header.Set("Content-Type", "application/json")
	s.node.App.Handler().ServeHTTP(response, request)
	require.Less(s.t, response.Code, 300, "%s %s: %s", method, path, response.Body)
	return response
}

func (s *site) requireNextIsTraced(queue string) {
	s.t.Helper()
	header := s.request("POST", "/v1/mq/queues/"+queue+"/next?ack_wait=10m&wait="+wait.Timeout.String(), "", nil).Header()
	require.Equal(s.t, traceparent, header.Get("Traceparent"))
	require.Equal(s.t, tracestate, header.Get("Tracestate"))
}

// One of the jobs starts a process, so the clock is real.
func TestTraceContinuesThroughQueuePipelineAndJobs(t *testing.T) {
	t.Parallel()
	s := startPipelines(t, longLeases, func(c *configs.Config) {
		c.Pipelines.Runtime, c.Scheduling.Commands = pipelines.RuntimeOn, []string{"/bin/sh"}
	})
	s.declare("orders")
	s.declare("done")

	attempts := make(chan http.Header, 100)
	target := loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		attempts <- r.Header
		if r.Header.Get("Nekoq-Attempt") == "1" {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))

	s.request("PUT", "/v1/scheduling/jobs/bill", fmt.Sprintf(`{"target":{"http":{"url":%q}},"retry":{"most":3,"wait":"10ms"}}`, target.URL), nil)
	s.request("PUT", "/v1/scheduling/jobs/pack", `{"target":{"worker":{"queue":"pack"}},"after":[{"job":"bill"}]}`, nil)
	s.request("PUT", "/v1/scheduling/jobs/tell", `{"target":{"message":{"topic":"done"}},"concurrency":"allow","after":[{"job":"pack"}]}`, nil)
	s.request("PUT", "/v1/scheduling/jobs/print", `{"target":{"command":{"program":"/bin/sh","args":["-c","echo $TRACEPARENT"]}},"after":[{"job":"pack"}]}`, nil)
	s.request("PUT", "/v1/pipelines/billing", fmt.Sprintf(
		`{"source":{"queue":"orders"},"steps":[{"jq":".data"},{"template":{}}],"sink":{"http":{"url":{"value":%q}}}}`, s.node.URL("/v1/scheduling/jobs/bill/run")), nil)

	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	worked := make(chan [2]string, 100)
	workers.Go(func() {
		_ = s.root.Jobs().Work(ctx, client.JobWorker{Queues: []string{"pack"}, Do: func(ctx context.Context, _ *client.JobRun) error {
			parent, state := client.Traceparent(ctx)
			worked <- [2]string{parent, state}
			return nil
		}})
	})

	_, err := s.root.MQ().Publish(client.WithTraceparent(ctx, traceparent, tracestate), "orders", client.NewMessageOf("", []byte(`{"order":1}`)))
	require.NoError(t, err)
	for range 2 {
		header := wait.Receive(t, "an attempt", attempts)
		require.Equal(t, traceparent, header.Get("Traceparent"))
		require.Equal(t, tracestate, header.Get("Tracestate"))
	}
	require.Equal(t, [2]string{traceparent, tracestate}, wait.Receive(t, "the worker's run", worked))
	s.requireNextIsTraced("done")
	wait.For(t, "the command prints the trace", func() bool {
		runs, err := client.Call(ctx, s.root, &jobs.ListRuns, &jobs.ListRunsRequest{Job: "print"})
		return err == nil && len(runs.Runs) > 0 && strings.Contains(runs.Runs[0].Output, traceparent)
	})

	_, err = s.root.Jobs().Run(client.WithTraceparent(ctx, traceparent, tracestate), "", "tell", nil)
	require.NoError(t, err)
	s.requireNextIsTraced("done")
}

func TestEveryPublishKeepsItsTrace(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.declare("orders")
		ctx := client.WithTraceparent(t.Context(), traceparent, tracestate)

		s.request("POST", "/v1/mq/topics/orders/messages", `{"messages":[{"text":"a"}]}`, traceHeader)
		s.requireNextIsTraced("orders")
		s.request("POST", "/v1/mq/topics/orders/publish", `{}`, traceHeader)
		s.requireNextIsTraced("orders")
		s.request("POST", "/v1/txn", `{"steps":[{"do":"mq.publish","with":{"topic":"orders","messages":[{"text":"a"}]}}]}`, traceHeader)
		s.requireNextIsTraced("orders")
		_, err := s.root.Transact(ctx, client.PublishStep("orders", client.NewMessageOf("", nil)))
		require.NoError(t, err)
		s.requireNextIsTraced("orders")

		// The trace of an event takes precedence over that of its request.
		s.request("POST", "/v1/mq/topics/orders/publish", `{}`, http.Header{
			"Ce-Specversion": {"1.0"}, "Ce-Id": {"1"}, "Ce-Source": {"shop"}, "Ce-Type": {"order"},
			"Ce-Traceparent": {traceparent}, "Ce-Tracestate": {tracestate}, "Traceparent": {strings.Replace(traceparent, "4b", "11", 1)},
		})
		s.requireNextIsTraced("orders")

		s.request("POST", "/v1/mq/topics/orders/publish", `{}`, http.Header{"Traceparent": {"invalid"}})
		require.NotContains(t, s.request("POST", "/v1/mq/queues/orders/next?wait=30s&ack_wait=10m", "", nil).Header(), "Traceparent")
	})
}

func TestHandlersDeadLettersAndWebhooksGetTheTrace(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.declare("orders")
		s.request("POST", "/v1/mq/topics/orders/publish", `{}`, traceHeader)

		var subscriber sync.WaitGroup
		defer subscriber.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		handled := make(chan string, 100)
		subscriber.Go(func() {
			_ = s.root.MQ().Subscribe(ctx, client.Subscription{Queue: "orders", Handle: func(ctx context.Context, _ *client.Message) error {
				parent, _ := client.Traceparent(ctx)
				handled <- parent
				return client.Reject(io.EOF)
			}})
		})
		require.Equal(t, traceparent, wait.Receive(t, "the message", handled))
		wait.For(t, "the dead letter has the trace", func() bool {
			_, letters := s.http("GET", "/v1/mq/queues/orders/dead", "")
			return strings.Contains(letters, traceparent)
		})

		posted := make(chan string, 100)
		endpoint := loopback.Server(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { posted <- r.Header.Get("Traceparent") }))
		s.declare("hooks")
		s.request("PUT", "/v1/mq/queues/hooks/webhook", fmt.Sprintf(`{"url":%q}`, endpoint.URL), nil)
		s.request("POST", "/v1/mq/topics/hooks/publish", `{}`, traceHeader)
		require.Equal(t, traceparent, wait.Receive(t, "the webhook's request", posted))
	})
}
