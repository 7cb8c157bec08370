package server_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

// startLimitedNode starts a node with all listeners enabled, and little memory for incomplete requests.
func startLimitedNode(t *testing.T) *server.App {
	cfg := configs.Default()
	cfg.Node.DataDir = ""
	cfg.HTTP.Listen, cfg.Native.Listen, cfg.Etcd.Listen, cfg.Consul.Listen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.NATS.Listen, cfg.NATS.Routes.Listen, cfg.DNS.Listen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Doors.MemoryBytes = 32 << 20
	most := cfg.Doors.LargestRequest()
	cfg.HTTP.MaxBodyBytes, cfg.Native.Limits.MaxFrameBytes, cfg.Consul.MaxBodyBytes = min(cfg.HTTP.MaxBodyBytes, most), min(cfg.Native.Limits.MaxFrameBytes, most), min(cfg.Consul.MaxBodyBytes, most)
	cfg.Limits.Rules = []string{"5/s burst 5 from 127.0.0.3,127.0.0.6 via http,consul", "0/s for mallory"}
	return startNode(t, cfg)
}

func TestClientsCannotMonopolizeAListener(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	a := startLimitedNode(t)
	c := newClient(t, a, new(atomic.Bool))
	_, err := c.KV().Put(t.Context(), "a", []byte("b"))
	require.NoError(t, err)

	t.Run("rate-limited HTTP clients get Retry-After", func(t *testing.T) { checkRateLimit(t, a) })
	t.Run("clients are listed, redirected and rejected", func(t *testing.T) { checkClientManagement(t, a, c) })
	t.Run("partial unauthenticated requests share one memory limit", func(t *testing.T) { checkPartialRequestsAreBounded(t, a) })
}

// clientFrom returns an HTTP client with the given source address.
func clientFrom(addr string) *http.Client {
	local := &net.TCPAddr{IP: net.ParseIP(addr)}
	return &http.Client{Transport: &http.Transport{DialContext: (&net.Dialer{LocalAddr: local}).DialContext, DisableKeepAlives: true}}
}

func checkRateLimit(t *testing.T, a *server.App) {
	for addr, url := range map[string]string{
		"127.0.0.3": "http://" + a.HTTPAddr().String() + "/v1/warehouse/kv/a?raw=true", "127.0.0.6": "http://" + a.ConsulAddr().String() + "/v1/kv/a?raw",
	} {
		httpClient, counts := clientFrom(addr), map[int]int{}
		for i := 0; i < 8 || (counts[429] == 0 && i < 100); i++ {
			res, err := httpClient.Get(url)
			require.NoError(t, err)
			res.Body.Close()
			counts[res.StatusCode]++
			if res.StatusCode == http.StatusTooManyRequests {
				require.Equal(t, "1", res.Header.Get("Retry-After"))
			}
		}
		require.Positive(t, counts[200], url)
		require.Positive(t, counts[429], url)

		res, err := clientFrom("127.0.0.4").Get(url)
		require.NoError(t, err)
		require.Equal(t, 200, res.StatusCode, "others are served")
		res.Body.Close()
	}
	for range 8 {
		res, err := clientFrom("127.0.0.3").Get("http://" + a.HTTPAddr().String() + "/healthz")
		require.NoError(t, err)
		require.Equal(t, 200, res.StatusCode, "health is never refused")
		res.Body.Close()
	}
}

func checkClientManagement(t *testing.T, a *server.App, c *client.Client) {
	kv, err := clientv3.New(clientv3.Config{Endpoints: []string{a.EtcdAddr().String()}, DialTimeout: wait.Timeout})
	require.NoError(t, err)
	defer kv.Close()
	_, err = kv.Get(t.Context(), "a")
	require.NoError(t, err)
	messages, err := nats.Connect(a.NATSAddr().String(), nats.Name("shop"), nats.Timeout(wait.Timeout), nats.MaxReconnects(-1), nats.ReconnectWait(10*time.Millisecond))
	require.NoError(t, err)
	defer messages.Close()

	doors := map[string]int{}
	list, err := client.Call(t.Context(), c, &api.GetClients, &api.ClientsRequest{})
	require.NoError(t, err)
	for _, one := range list.Clients {
		doors[one.Door]++
	}
	require.Positive(t, doors["native"])
	require.Positive(t, doors["etcd"])
	require.Equal(t, 1, doors["nats"])

	// All clients reconnect promptly, and no request fails.
	redirected, err := client.Call(t.Context(), c, &api.RedirectClients, &api.RedirectRequest{})
	require.NoError(t, err)
	require.GreaterOrEqual(t, redirected.Clients, 3)
	_, err = c.KV().Get(t.Context(), "a")
	require.NoError(t, err)
	_, err = kv.Get(t.Context(), "a")
	require.NoError(t, err)
	wait.For(t, "the NATS client is back", messages.IsConnected)

	refuse := func(d time.Duration) {
		_, err := client.Call(t.Context(), c, &api.RefuseClients, &api.RefuseRequest{Address: "127.0.0.0/8", For: operation.Duration(d)})
		require.NoError(t, err)
	}
	refuse(wait.Timeout)
	_, err = kv.Get(t.Context(), "a")
	require.Equal(t, codes.ResourceExhausted, status.Code(err), "%v", err)
	res, err := clientFrom("127.0.0.4").Get("http://" + a.HTTPAddr().String() + "/v1/warehouse/kv/a")
	require.NoError(t, err)
	require.Equal(t, http.StatusTooManyRequests, res.StatusCode)
	res.Body.Close()
	_, err = nats.Connect(a.NATSAddr().String(), nats.Timeout(wait.Timeout))
	require.Error(t, err)

	native := connect(t, client.Config{Endpoints: []string{a.NativeAddr().String()}})
	_, err = client.Call(t.Context(), native, &api.GetNode, &api.NodeRequest{})
	require.True(t, errs.Has(err, errs.TooManyRequests), "%v", err)

	refuse(0)
	_, err = kv.Get(t.Context(), "a")
	require.NoError(t, err)
}

// Each of partialConns connections sends the first partialBytes of a request.
const (
	partialConns = 100
	partialBytes = 1 << 20
)

// checkPartialRequestsAreBounded tests each listener for the flaw of the NATS advisory GHSA-8r68-gvr4-jh7j.
func checkPartialRequestsAreBounded(t *testing.T, a *server.App) {
	body := strings.Repeat("x", partialBytes)
	post := func(path string) string {
		return fmt.Sprintf("PUT %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", path, 2*partialBytes, body)
	}
	for _, door := range []struct{ name, addr, half string }{
		{"http", a.HTTPAddr().String(), post("/v1/warehouse/kv/x")},
		{"consul", a.ConsulAddr().String(), post("/v1/kv/x")},
		{"etcd's gateway", a.EtcdAddr().String(), post("/v3/kv/put")},
		{"dns", a.DNSAddr().String(), string(binary.BigEndian.AppendUint16(nil, 0xffff)) + body[:0xfffe]},
	} {
		before := heapAfterGC()
		var open []net.Conn
		for range partialConns {
			conn, err := net.Dial("tcp", door.addr)
			require.NoError(t, err)
			open = append(open, conn)
			_ = conn.SetWriteDeadline(time.Now().Add(200 * time.Millisecond)) // the server does not read a rejected request to its end
			_, _ = io.WriteString(conn, door.half)
		}

		// What a collection counts includes the garbage that the server makes meanwhile, as it reads and rejects requests.
		const maxGrowth, maxCollections = 64 << 20, 20
		growth := heapAfterGC() - before
		for i := 1; i < maxCollections && growth >= maxGrowth; i++ {
			growth = heapAfterGC() - before
		}
		require.Less(t, growth, int64(maxGrowth), door.name)

		code, _ := request(t, "GET", a.HTTPAddr().String(), "/v1/warehouse/kv/a", "")
		require.Equal(t, 200, code, "%s: others are served", door.name)
		for _, conn := range open {
			_ = conn.Close()
		}
	}
}

func heapAfterGC() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
