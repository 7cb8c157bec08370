package binary_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// startWithMemory starts a LocalSwitch, or a cluster without TLS, whose processes may use mib MiB each.
func startWithMemory(t *testing.T, nodes, mib int, set ...string) *cluster {
	t.Helper()
	c := prepareCluster(t, nodes, set...)
	c.Secure = false

	limited := filepath.Join(c.Dir, "limited")
	writeScript(t, limited, fmt.Sprintf("#!/bin/sh\nunset GOMEMLIMIT\nulimit -d %d\nexec %q \"$@\"\n", mib<<10, bin))
	for _, n := range c.Nodes {
		n.UseBinary(limited)
	}
	c.Start()
	return c
}

// mustCall sends a request that must succeed, and returns the response.
func mustCall(t *testing.T, n *process.Nekoq, method, path, body string) string {
	t.Helper()
	code, response := harness.Call(t, n, method, path, body)
	require.Less(t, code, 300, "%s %s: %.500s", method, path, response)
	return response
}

func etcdKV(t *testing.T, n *process.Nekoq) pb.KVClient { return pb.NewKVClient(etcdConn(t, n)) }

func etcdConn(t *testing.T, n *process.Nekoq) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(n.Etcd, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func encode64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// A node with 512 MiB gets far more large writes and reads at once than it has memory for. It serves
// some, rejects the others with errors that clients retry, and stays up.
func TestLoadUnderAMemoryLimit(t *testing.T) {
	for name, nodes := range map[string]int{"localswitch": 0, "cluster": 3} {
		t.Run(name, func(t *testing.T) { loadUnderAMemoryLimit(t, startWithMemory(t, nodes, 512)) })
	}
}

func loadUnderAMemoryLimit(t *testing.T, c *cluster) {
	n, value := c.Nodes[0], strings.Repeat("x", 1<<20)
	require.Contains(t, n.Logs(), "RLIMIT_DATA")
	for i := range 15 {
		c.write(n, "PUT", fmt.Sprint("/v1/warehouse/kv/big/", i), value)
	}
	c.write(n, "PUT", "/v1/mq/topics/orders", "{}")
	c.write(n, "PUT", "/v1/mq/queues/orders", "{}")
	c.write(n, "POST", "/v1/mq/bindings", `{"topic":"orders","queue":"orders"}`)

	transport := &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 256}
	defer transport.CloseIdleConnections()
	overHTTP := func(method, url, body string) func(context.Context) (string, bool) {
		return func(ctx context.Context) (string, bool) {
			req, _ := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
			res, err := transport.RoundTrip(req)
			if err != nil {
				return "", false // a connection for which there is no memory is closed
			}
			defer res.Body.Close()
			begin, _ := io.ReadAll(io.LimitReader(res.Body, 300))
			_, _ = io.Copy(io.Discard, res.Body)
			if res.StatusCode < 300 || res.StatusCode == 429 || res.StatusCode == 503 || res.StatusCode == 504 {
				return "", res.StatusCode < 300
			}
			if res.StatusCode == 499 && ctx.Err() != nil {
				return "", false // the load has ended, and cancelled the request
			}
			return fmt.Sprint(res.StatusCode, " ", string(begin)), false
		}
	}
	kv := etcdKV(t, n)
	overGRPC := func(do func(context.Context) error) func(context.Context) (string, bool) {
		return func(ctx context.Context) (string, bool) {
			switch err := do(ctx); status.Code(err) {
			case codes.OK, codes.ResourceExhausted, codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
				return "", err == nil
			default:
				return err.Error(), false
			}
		}
	}

	message := `{"text":"` + value[:900<<10] + `"}`
	loads := map[string]struct {
		clients int
		send    func(context.Context) (unexpected string, served bool)
	}{
		"put":     {48, overHTTP("PUT", n.URL("/v1/warehouse/kv/hot"), value)},
		"get":     {48, overHTTP("GET", n.URL("/v1/warehouse/kv/big/0"), "")},
		"list":    {16, overHTTP("GET", n.URL("/v1/warehouse/kv?prefix=big/"), "")},
		"txn":     {8, overHTTP("POST", n.URL("/v1/warehouse/txn"), `{"then":[{"range":{"prefix":"big/"}}]}`)},
		"publish": {16, overHTTP("POST", n.URL("/v1/mq/topics/orders/messages"), `{"messages":[`+strings.Repeat(message+",", 5)+message+`]}`)},
		"take":    {16, overHTTP("POST", n.URL("/v1/mq/queues/orders/take"), `{"max":100,"wait":"1s"}`)},
		"gateway": {8, overHTTP("POST", "http://"+n.Etcd+"/v3/kv/range", `{"key":"`+encode64("big/")+`","range_end":"`+encode64("big0")+`"}`)},
		"etcd range": {8, overGRPC(func(ctx context.Context) error {
			_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("big/"), RangeEnd: []byte("big0")})
			return err
		})},
		"etcd put": {16, overGRPC(func(ctx context.Context) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("hot"), Value: []byte(value)})
			return err
		})},
	}

	ctx, cancel := context.WithTimeout(t.Context(), soak(t, 10*time.Second))
	defer cancel()
	var wg sync.WaitGroup
	var served, rejected atomic.Int64
	for name, load := range loads {
		for range load.clients {
			wg.Go(func() {
				for ctx.Err() == nil && harness.Running(n) {
					unexpected, ok := load.send(ctx)
					switch {
					case unexpected != "" && ctx.Err() == nil:
						t.Errorf("%s: %s", name, unexpected)
						return
					case ok:
						served.Add(1)
					default:
						rejected.Add(1)
						pause(ctx, 50*time.Millisecond)
					}
				}
			})
		}
	}
	wg.Wait()

	for _, node := range c.Nodes {
		require.True(t, harness.Running(node), "%s has ended: %.3000s", node.ID, node.Logs())
	}
	t.Logf("%d requests were served and %d rejected; peak of %d MiB with mapped files", served.Load(), rejected.Load(), n.Peak()>>20)

	// Afterwards all memory is back, and each of the requests is served.
	wait.For(t, "no request holds memory", func() bool {
		return strings.Contains(mustCall(t, n, "GET", "/metrics", ""), "\nnekoq_request_memory_bytes 0\n")
	})
	for name, load := range loads {
		wait.For(t, name+" is served", func() bool {
			_, ok := load.send(t.Context())
			return ok
		})
	}
}
