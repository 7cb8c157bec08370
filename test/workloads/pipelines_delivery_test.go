package workloads_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connect"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

const fromFile, fromQueue = `"source":{"file":{"path":"in.jsonl"}}`, `"source":{"queue":"in"}`

// deliverySite has the same records in a file and in a queue, and an endpoint for the pipeline p.
type deliverySite struct {
	*site
	records []string

	mu       sync.Mutex
	requests []string
}

func startDelivery(t *testing.T, records int, maxDeliveries int64) *deliverySite {
	dir := t.TempDir()
	s := &deliverySite{site: siteOf(t, nodes.Local(t, func(c *configs.Config) { c.Pipelines.RuntimeDir = dir }))}
	mq := s.root.MQ()
	_, err := mq.CreateTopic(t.Context(), "in", client.TopicSpec{})
	require.NoError(t, err)
	_, err = mq.CreateQueue(t.Context(), "in", client.QueueSpec{MaxDeliveries: maxDeliveries, AckWait: operation.Duration(time.Second)})
	require.NoError(t, err)
	_, err = mq.Bind(t.Context(), client.Binding{Topic: "in", Queue: "in"})
	require.NoError(t, err)

	for i := range records {
		s.records = append(s.records, strconv.Itoa(i))
		s.publish("in", s.records[i])
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "in.jsonl"), []byte(strings.Join(s.records, "\n")+"\n"), 0o600))
	return s
}

// post applies the pipeline. Its endpoint calls respond with the number of each request, from 1.
func (s *deliverySite) post(source, options string, respond func(w http.ResponseWriter, n int)) {
	endpoint := loopback.Server(s.t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		s.requests = append(s.requests, string(body))
		n := len(s.requests)
		s.mu.Unlock()
		respond(w, n)
	}))
	s.apply("p", source, `"on_error":{"topic":"bad"}`, fmt.Sprintf(`"sink":{"http":{"url":{"value":%q}%s}}`, endpoint.URL, options))
}

func (s *deliverySite) received() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

func (s *deliverySite) awaitRead(n uint64) (counts api.Counts) {
	s.t.Helper()
	wait.For(s.t, fmt.Sprint(n, " records are counted"), func() bool {
		time.Sleep(300 * time.Millisecond)
		counts = s.do(&api.Get, "p").Counts
		return counts.Read >= n
	})
	return counts
}

func forFileAndQueue(t *testing.T, test func(t *testing.T, source string)) {
	virtual.Run(t, "file", func(t *testing.T) { test(t, fromFile) })
	virtual.Run(t, "queue", func(t *testing.T) { test(t, fromQueue) })
}

func TestPipelineRepeatsNothingAfterStopsAndRestarts(t *testing.T) {
	forFileAndQueue(t, func(t *testing.T, source string) {
		s := startDelivery(t, 100, 1)
		s.post(source, "", func(w http.ResponseWriter, n int) {
			time.Sleep(130 * time.Millisecond)
			if n%2 == 0 {
				w.WriteHeader(http.StatusBadRequest)
			}
		})

		require.Less(t, s.awaitRead(1).Read, uint64(20), "counts move within a batch")
		s.do(&api.Stop, "p")
		stopped := s.await("p", api.Stopped, "")
		require.Len(t, s.received(), int(stopped.Counts.Read))

		s.do(&api.Start, "p")
		s.awaitRead(30)
		s.do(&api.Restart, "p")
		s.awaitRead(60)
		s.node.Stop()
		s.node.Start().WaitReady()

		require.Equal(t, api.Counts{Read: 100, Written: 50, Errors: 50}, s.awaitRead(100))
		require.Equal(t, s.records, s.received())
		bad, err := s.root.MQ().GetQueue(t.Context(), "bad")
		require.NoError(t, err)
		require.EqualValues(t, 50, bad.Groups[0].Waiting)
	})
}

func TestPipelineObeysRetryAfterWhateverRestarts(t *testing.T) {
	forFileAndQueue(t, func(t *testing.T, source string) {
		s := startDelivery(t, 3, 1)
		s.post(source, "", func(w http.ResponseWriter, n int) {
			if n == 2 {
				w.Header().Set("Retry-After", "90")
				w.WriteHeader(http.StatusTooManyRequests)
			}
		})

		s.await("p", api.Running, "429")
		time.Sleep(25 * time.Second)
		s.do(&api.Restart, "p")
		time.Sleep(time.Second)
		s.node.Kill()
		s.node.Start().WaitReady()
		time.Sleep(50 * time.Second)
		require.Empty(t, s.await("p", api.Running, "429").LastError)
		require.Len(t, s.received(), 2)

		require.Equal(t, api.Counts{Read: 3, Written: 3}, s.awaitRead(3))
		require.Equal(t, []string{"0", "1", "1", "2"}, s.received())
	})
}

func TestPipelineRateHoldsForAllTasks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startDelivery(t, 0, 1)
		s.post(fromQueue+`,"parallel":3`, `,"rate":600,"concurrency":4`, func(http.ResponseWriter, int) {})
		s.await("p", api.Running, "")
		for range 100 {
			s.publish("in", "1")
		}

		before := len(s.received())
		time.Sleep(5 * time.Second)
		require.InDelta(t, 50, len(s.received())-before, 1)
	})
}

func TestPipelineSaysThatAWriteHangs(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startDelivery(t, 1, 1)
		s.post(fromFile, "", func(http.ResponseWriter, int) { time.Sleep(20 * time.Second) })
		s.await("p", api.Running, "waiting for the sink")
		wait.For(t, "the reason is gone", func() bool { return s.do(&api.Get, "p").Reason == "" })
	})
}

func TestPipelineWaitsForTheMessagesOfALostTake(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startDelivery(t, 5, 2)
		lost := client.TakeMessages{Queue: "in", Max: 2, Member: "pipeline p/0", AckWait: operation.Duration(15 * time.Second)}
		_, err := s.root.MQ().Take(t.Context(), lost)
		require.NoError(t, err)

		s.post(fromQueue, "", func(http.ResponseWriter, int) {})
		s.await("p", api.Running, "to redeliver")
		s.awaitRead(5)
		require.Equal(t, s.records, s.received())
	})
}

func TestPipelineKeepsTheOrderIfALostTakeRunsLate(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startDelivery(t, 0, 2)
		var connection atomic.Pointer[net.Conn]
		own := s.connectWith(client.Config{Dialer: func(ctx context.Context, endpoint string) (net.Conn, error) {
			conn, err := loopback.For(t).Dial(ctx, endpoint)
			connection.Store(&conn)
			return conn, err
		}})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() {
			assert.NoError(t, connect.Run(ctx, connect.Options{
				Client: own, Name: "own", Labels: map[string]string{"own": "yes"},
				Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
					return loopback.For(t).Dial(ctx, address)
				},
			}))
		})
		s.post(fromQueue+`,"labels":{"own":"yes"}`, "", func(http.ResponseWriter, int) {})
		s.await("p", api.Running, "")

		time.Sleep(1200 * time.Millisecond) // into a take
		require.NoError(t, (*connection.Load()).Close())
		running.Go(func() {
			_, err := s.root.MQ().Take(ctx, client.TakeMessages{
				Queue: "in", Max: 1, Member: "pipeline p/0", Wait: operation.Duration(10 * time.Second), AckWait: operation.Duration(15 * time.Second),
			})
			assert.NoError(t, err)
		})
		time.Sleep(3 * time.Second)

		records := []string{"0", "1", "2"}
		for _, record := range records {
			s.publish("in", record)
		}
		s.awaitRead(3)
		require.Equal(t, records, s.received())
	})
}

func TestPipelineRepeatsNothingWhileOnErrorIsFull(t *testing.T) {
	forFileAndQueue(t, func(t *testing.T, source string) {
		s := startDelivery(t, 3, 1)
		_, err := s.root.MQ().CreateTopic(t.Context(), "bad", client.TopicSpec{})
		require.NoError(t, err)
		_, err = s.root.MQ().CreateQueue(t.Context(), "bad", client.QueueSpec{MaxMessages: 1})
		require.NoError(t, err)
		_, err = s.root.MQ().Bind(t.Context(), client.Binding{Topic: "bad", Queue: "bad"})
		require.NoError(t, err)
		s.publish("bad", "earlier")

		s.post(source, "", func(w http.ResponseWriter, n int) {
			if n == 2 {
				w.WriteHeader(http.StatusBadRequest)
			}
		})
		s.await("p", api.Pending, "waiting to commit")
		time.Sleep(5 * time.Second)
		earlier, err := s.root.MQ().Take(t.Context(), client.TakeMessages{Queue: "bad"})
		require.NoError(t, err)
		require.NoError(t, s.root.MQ().Ack(t.Context(), "bad", earlier...))

		require.Equal(t, api.Counts{Read: 3, Written: 2, Errors: 1}, s.awaitRead(3))
		require.Equal(t, s.records, s.received())
	})
}

func TestPipelineResumesAtOnceAfterARestart(t *testing.T) {
	for name, end := range map[string]func(*nodes.Node){"stop": (*nodes.Node).Stop, "kill": (*nodes.Node).Kill} {
		virtual.Run(t, name, func(t *testing.T) {
			s := startDelivery(t, 1, 5)
			s.post(fromQueue, "", func(http.ResponseWriter, int) {})
			s.awaitRead(1)

			end(s.node)
			s.node.Start()
			start := time.Now()
			s.publish("in", "1")
			wait.For(t, "the second record", func() bool { return len(s.received()) == 2 })
			require.Less(t, time.Since(start), 3*time.Second)
		})
	}
}
