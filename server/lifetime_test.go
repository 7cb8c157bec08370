package server_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	mq "nekoq/mq/api"
	naming "nekoq/naming/api"
	"nekoq/server"
	"nekoq/server/consul"
	"nekoq/services/errs"
	"nekoq/services/operation"
	peer "nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/wire"
	"nekoq/test/nodes"
)

// nativeWaits has the form for the client port of each call in blockedRequests.
var nativeWaits = map[string]string{
	"logs.find":                  `{"after": "$cursor", "wait": "1m"}`,
	"mq.next":                    `{"queue": "q", "wait": "1m"}`,
	"mq.take":                    `{"queue": "q", "wait": "1m"}`,
	"pipelines.poll":             "", // it returns at every heartbeat
	"scheduling.run_get":         `{"run": "$run", "wait": "1m"}`,
	"scheduling.worker_poll":     `{"worker": "$q", "wait": "20s"}`,
	"warehouse.election_acquire": `{"name": "e", "holder": "third", "wait": "1m"}`,
	"warehouse.lock_acquire":     `{"name": "l", "holder": "third", "wait": "1m"}`,
}

func TestEveryWaitEndsWhenTheNodeStops(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newWaitSite(t)
		s.values["q"] = firstField(t, s.send(s.root, `POST /v1/scheduling/workers {"queues": ["q"]}`), "worker")
		nc, err := s.app.Dial(t.Context())
		require.NoError(t, err)
		conn, err := wire.NewConn(t.Context(), nc, wire.Options{Token: []byte(s.root)})
		require.NoError(t, err)
		defer conn.Close()

		results := map[string]<-chan string{}
		for _, op := range s.app.Operations() {
			request, blocks := blockedRequests[op.Name]
			if blocks && !strings.HasPrefix(request, "{") {
				results[op.Name+" over REST"] = s.start(s.root, request)
			}
			if blocks && !op.Streams {
				require.Contains(t, nativeWaits, op.Name)
			}
			if request = nativeWaits[op.Name]; request != "" {
				results[op.Name] = startNative(t, conn, op, s.expand(request))
			}
		}
		time.Sleep(time.Second)
		for name, result := range results {
			if len(result) > 0 {
				t.Fatalf("%s does not wait: %s", name, <-result)
			}
		}

		start := time.Now()
		require.NoError(t, s.app.Stop(t.Context()))
		require.Less(t, time.Since(start), time.Second)
		for name, result := range results {
			response := wait.Receive(t, name, result)
			if !strings.HasPrefix(name, "logs.find") { // it returns an empty page
				assert.Contains(t, response, errs.ShuttingDown, name)
			}
		}
	})
}

func startNative(t *testing.T, conn *wire.Conn, op *operation.Operation, request string) <-chan string {
	req := op.NewRequest()
	require.NoError(t, wire.DecodeJSON([]byte(request), req), op.Name)
	payload, err := operation.Encode(nil, req)
	require.NoError(t, err)

	result := make(chan string, 1)
	go func() { result <- outcome(nil, callNative(t, conn, op, payload)) }()
	return result
}

// errorLog collects the lines of all nodes that have the level ERROR.
type errorLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *errorLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if line := string(b); strings.Contains(line, "level=ERROR") {
		l.lines = append(l.lines, line)
	}
	return len(b), nil
}

func TestRollingRestartMovesAConsumerAndLogsNoError(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var log errorLog
		c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { n.Deps.Log = &log }})
		sdk := c.Client()
		_, err := sdk.MQ().CreateQueue(t.Context(), "q", client.QueueSpec{})
		require.NoError(t, err)
		taken := make(chan error, 1)
		go func() {
			_, err := sdk.MQ().Take(t.Context(), client.TakeMessages{Queue: "q", Wait: operation.Duration(time.Minute)})
			taken <- err
		}()

		for _, n := range c.Nodes {
			time.Sleep(time.Second)
			n.Stop()
			time.Sleep(time.Second)
			n.Start().WaitReady()
		}
		require.Empty(t, taken)
		_, err = client.Call(t.Context(), sdk, &mq.Enqueue, &mq.EnqueueRequest{Queue: "q", Messages: []mq.NewMessage{{}}})
		require.NoError(t, err)
		require.NoError(t, wait.Receive(t, "the message", taken))

		for _, n := range c.Nodes {
			n.Stop()
		}
		log.mu.Lock()
		defer log.mu.Unlock()
		require.Empty(t, log.lines)
	})
}

func TestRemovedNodeConfirmsNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *configs.Config) {
			cfg.Consul.Listen, cfg.AMQP.Listen, cfg.GRPC.Listen = loopback.Addr(t), loopback.Addr(t), loopback.Addr(t)
			cfg.Management.Listen = loopback.Addr(t)
		})
		removed, other := c.Followers()[0], c.Leader()
		a := removed.App
		sdk := nodes.Connect(t, client.Config{Endpoints: []string{removed.Config.Native.Listen, other.Config.Native.Listen}, AnyNode: true})
		_, err := sdk.MQ().CreateQueue(t.Context(), "q", client.QueueSpec{})
		require.NoError(t, err)
		s := &waitSite{t: t, app: a}
		waits := []<-chan string{s.start("", blockedRequests["mq.take"]), s.start("", blockedRequests["naming.watch"])}
		time.Sleep(time.Second)

		_, err = client.Call(t.Context(), c.Client(other), &peer.RemoveMember, &peer.RemoveRequest{ID: removed.ID()})
		require.NoError(t, err)
		for _, result := range waits {
			require.Contains(t, wait.Receive(t, "the end of a wait", result), "was removed")
		}
		time.Sleep(time.Second)

		requireRejectsOperations(t, a)
		for _, request := range []string{"GET /readyz", "GET /readyz?service=naming", "POST /v1/traces"} {
			assert.Equal(t, http.StatusServiceUnavailable, s.serve("", request, "").Code, request)
		}
		response := httptest.NewRecorder()
		server.Find[*consul.Door](a).ServeHTTP(response, httptest.NewRequest("GET", "/v1/status/peers", nil))
		assert.Contains(t, response.Body.String(), "was removed")
		for _, addr := range []string{removed.Config.Etcd.Listen, removed.Config.AMQP.Listen, removed.Config.GRPC.Listen, removed.Config.Management.Listen} {
			_, err := loopback.For(t).Dial(t.Context(), addr)
			assert.Error(t, err, addr)
		}

		_, err = sdk.Naming().Register(t.Context(), naming.Registration{Service: "web", InstanceSpec: naming.InstanceSpec{Port: 1}})
		require.NoError(t, err)
		found, err := client.Call(t.Context(), c.Client(other), &naming.Query, &naming.QueryRequest{Service: "web"})
		require.NoError(t, err)
		require.Len(t, found.Instances, 1)
	})
}

func requireRejectsOperations(t *testing.T, a *server.App) {
	var served []string
	conn := dialNative(t, a)
	for _, o := range a.Operations() {
		req, err := operation.Encode(nil, filledRequest(o))
		require.NoError(t, err)
		if err = callNative(t, conn, o, req); !errs.Has(err, errs.ShuttingDown) || !strings.Contains(err.Error(), "was removed") {
			served = append(served, o.Name)
		}
	}
	require.ElementsMatch(t, []string{"system.node", "system.services", "system.settings", "system.log", "system.member_remove"}, served)
}
