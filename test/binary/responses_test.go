package binary_test

import (
	"archive/zip"
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// listOf returns a JSON array of n times the element.
func listOf(element string, n int) string {
	return "[" + strings.Repeat(element+",", n-1) + element + "]"
}

// sendTo sends a request to any listener, and returns status and body.
func sendTo(t *testing.T, method, address, body string, header ...string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+address, strings.NewReader(body))
	require.NoError(t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}

	res, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return res.StatusCode, string(b)
}

// longRequests is for requests that take seconds of CPU time.
var longRequests = "http.request_timeout=" + wait.Timeout.String()

// startWithConsul starts a LocalSwitch with 1 GiB, and returns the address of its Consul listener too.
func startWithConsul(t *testing.T) (n *process.Nekoq, consul string) {
	addrs, err := process.FreePorts(1)
	require.NoError(t, err)
	return startWithMemory(t, 0, 1024, "consul.listen="+addrs[0], longRequests).Nodes[0], addrs[0]
}

// Small requests that ask for huge responses are rejected before they change anything.
func TestResponsesAreBounded(t *testing.T) {
	t.Parallel()
	n, consul := startWithConsul(t)
	value := strings.Repeat("x", 1<<20)
	mustCall(t, n, "PUT", "/v1/warehouse/kv/big", value)
	mustCall(t, n, "PUT", "/v1/warehouse/kv/medium", value[:100<<10])
	rejected := func(t *testing.T, code int, response string) {
		t.Helper()
		require.Equal(t, http.StatusRequestEntityTooLarge, code, "%.300s", response)
		code, _ = harness.Call(t, n, "GET", "/v1/warehouse/kv/written", "")
		require.Equal(t, http.StatusNotFound, code)
	}
	const write = `{"put":{"key":"written","value":"eA=="}}`

	t.Run("transaction over services", func(t *testing.T) {
		mustCall(t, n, "POST", "/v1/numgen/generators", `{"name":"sequence","kind":"sequence"}`)
		mustCall(t, n, "POST", "/v1/numgen/generators", `{"name":"stock"}`)
		mustCall(t, n, "PUT", "/v1/mq/topics/events", `{"keep_messages":1}`)
		for i := range 2 {
			var puts []string
			for k := range 100 {
				puts = append(puts, fmt.Sprintf(`{"put":{"key":"tiny/%d/%d","text":"x"}}`, i, k))
			}
			mustCall(t, n, "POST", "/v1/warehouse/txn", `{"then":[`+strings.Join(puts, ",")+`]}`)
		}

		for _, step := range []string{
			`{"do":"numgen.ids","with":{"name":"sequence","count":10000}}`,
			`{"do":"numgen.ids","with":{"name":"stock","count":10000}}`,
			`{"do":"warehouse.txn","with":{"then":[{"range":{"prefix":"tiny/"}}]}}`,
			`{"do":"warehouse.txn","with":{"then":[{"range":{"key":"medium"}}]}}`,
			`{"do":"mq.publish","with":{"topic":"events","messages":` + listOf("{}", 1000) + `}}`,
			`{"do":"scheduling.job_set","with":{"area":"default","job":"j","target":{"http":{"url":"http://127.0.0.1:1/","body":"` + value[:15000] + `"}}}}`,
		} {
			response := mustCall(t, n, "POST", "/v1/txn", `{"steps":`+listOf(step, 2)+`}`)
			require.Less(t, len(response), 1<<20)

			steps := `[{"do":"warehouse.txn","with":{"then":[` + write + `]}},` + listOf(step, 100)[1:]
			code, response := harness.Call(t, n, "POST", "/v1/txn", `{"steps":`+steps+`}`)
			rejected(t, code, response)
		}
		require.Contains(t, mustCall(t, n, "POST", "/v1/numgen/generators/sequence/ids", ""), `"20001"`)
	})

	t.Run("one key many times", func(t *testing.T) {
		for _, first := range []string{write, `{"range":{"key":"medium"}}`} {
			code, response := harness.Call(t, n, "POST", "/v1/warehouse/txn", `{"then":[`+first+","+listOf(`{"range":{"key":"big"}}`, 127)[1:]+`}`)
			rejected(t, code, response)
		}

		code, response := sendTo(t, "PUT", consul+"/v1/txn", `[{"KV":{"Verb":"set","Key":"written"}},`+listOf(`{"KV":{"Verb":"get","Key":"big"}}`, 127)[1:])
		rejected(t, code, response)

		txn := &pb.TxnRequest{}
		for range 128 {
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("big")}}})
		}
		_, err := etcdKV(t, n).Txn(t.Context(), txn)
		require.Equal(t, codes.ResourceExhausted, status.Code(err), "%v", err)
	})

	t.Run("one service many times", func(t *testing.T) {
		for port := 1; port <= 10; port++ {
			mustCall(t, n, "POST", "/v1/naming/instances", fmt.Sprintf(`{"client":"c","instances":[{"service":"shop","port":%d,"metadata":{"a":%q}}]}`, port, value[:15000]))
		}
		code, response := harness.Call(t, n, "POST", "/v1/naming/query", `{"services":`+listOf(`"shop"`, 1000)+`}`)
		rejected(t, code, response)
	})

	t.Run("pages end by size", func(t *testing.T) {
		const entries = 30
		mustCall(t, n, "PUT", "/v1/mq/topics/payments", `{"level":"exactly_once","keep_messages":1}`)
		for i := range entries {
			mustCall(t, n, "PUT", fmt.Sprint("/v1/scheduling/jobs/large", i), `{"target":{"http":{"url":"http://127.0.0.1:1/","body":"`+value[:200_000]+`"}}}`)
			mustCall(t, n, "POST", "/v1/mq/topics/payments/prepared", `{"producer":"till","messages":[{"text":"`+value[:200_000]+`"}]}`)
		}

		for _, list := range []string{"/v1/scheduling/jobs?prefix=large", "/v1/mq/topics/payments/prepared?producer=till"} {
			seen := 0
			for path := list; path != ""; {
				var page struct {
					Jobs, Messages []struct{}
					Token          string `json:"next_page_token"`
				}
				response := mustCall(t, n, "GET", path, "")
				require.Less(t, len(response), 5<<20, list)
				require.NoError(t, json.Unmarshal([]byte(response), &page))
				seen, path = seen+len(page.Jobs)+len(page.Messages), ""
				if page.Token != "" {
					path = list + "&page_token=" + page.Token
				}
			}
			require.Equal(t, entries, seen, list)
		}
	})

	t.Run("event log", func(t *testing.T) {
		mustCall(t, n, "PUT", "/v1/mq/topics/history", `{"kind":"log"}`)
		for range 20 {
			mustCall(t, n, "POST", "/v1/mq/topics/history/messages", `{"messages":[{"text":"`+value[:900_000]+`"}]}`)
		}
		require.Less(t, len(mustCall(t, n, "GET", "/v1/mq/topics/history/log?from=1", "")), 12<<20)
		require.Contains(t, mustCall(t, n, "GET", "/v1/mq/topics/history/log?from=20", ""), `"id":"20"`)
	})
}

// Requests that are cheap to send and costly to decode, parse or compile are rejected first.
func TestCostlyInputIsRejected(t *testing.T) {
	t.Parallel()
	n, consul := startWithConsul(t)
	kv := etcdKV(t, n)

	t.Run("empty elements", func(t *testing.T) {
		txn := &pb.TxnRequest{Success: make([]*pb.RequestOp, 500_000)}
		_, err := kv.Txn(t.Context(), txn)
		require.ErrorIs(t, err, rpctypes.ErrGRPCTooManyOps)

		_, err = pb.NewClusterClient(etcdConn(t, n)).MemberAdd(t.Context(), &pb.MemberAddRequest{PeerURLs: make([]string, 500_000)})
		require.ErrorContains(t, err, "exceeds the limit of 1024 elements")

		_, response := sendTo(t, "POST", n.Etcd+"/v3/kv/txn", `{"success":`+listOf("{}", 500_000)+`}`)
		require.Contains(t, response, "too many operations")
		_, response = sendTo(t, "PUT", consul+"/v1/txn", listOf("{}", 500_000))
		require.Contains(t, response, "exceeds the limit of 4096 elements")
	})

	t.Run("filters", func(t *testing.T) {
		for filter, want := range map[string]string{
			`Service.ID matches "^web-[0-9]{1,3}$"`:                           "[]",
			`Service.ID matches "` + strings.Repeat("a{1000}", 2000) + `"`:    "instructions",
			strings.Repeat(`any Checks as c { `, 4) + `c.Name == "x" } } } }`: "nested more than 3",
			`Service.ID matches "` + strings.Repeat("(a?)", 2000) + `"`:       "instructions",
			strings.Repeat("(", 5000):                                         "parentheses",
		} {
			_, response := sendTo(t, "GET", consul+"/v1/health/service/web?filter="+url.QueryEscape(filter), "")
			require.Contains(t, response, want)
		}
	})

	t.Run("contents and schemas", func(t *testing.T) {
		const item = "/v1/warehouse/config/items/default/shop/a.yaml"
		mustCall(t, n, "POST", item+"/publish", `{"content":"a: 1"}`)
		setSchema := func(schema string) string {
			_, response := harness.Call(t, n, "PATCH", item, fmt.Sprintf(`{"schema":%q}`, schema))
			return response
		}

		doubling := `"d0":{"type":"object"}`
		for i := 1; i <= 60; i++ {
			doubling += fmt.Sprintf(`,"d%d":{"allOf":[{"$ref":"#/$defs/d%d"},{"$ref":"#/$defs/d%[2]d"}]}`, i, i-1)
		}
		require.Contains(t, setSchema(`{"$ref":"#/$defs/d60","$defs":{`+doubling+`}}`), "too_large")
		pattern := `{"pattern":"` + strings.Repeat("a{1000}", 2000) + `"}`
		require.Contains(t, setSchema(`{"allOf":`+listOf(pattern, 16)+`}`), "too_large")
		require.NotContains(t, setSchema(`{"type":"object"}`), `"code"`)

		for content, want := range map[string]string{
			listOf("a", 3_000_000): "values exceeds the limit",
			"a: &a " + strings.Repeat("x", 1<<20) + "\nb: " + listOf("*a", 90): "aliases expanded",
		} {
			_, response := harness.Call(t, n, "POST", item+"/publish", fmt.Sprintf(`{"content":%q}`, content))
			require.Contains(t, response, want)
		}
	})

	t.Run("background tasks share the budget", func(t *testing.T) {
		var archive strings.Builder
		z := zip.NewWriter(&archive)
		w, err := z.Create("default/shop/tokens.yaml")
		require.NoError(t, err)
		_, err = io.WriteString(w, strings.Repeat(`""`, 4_000_000))
		require.NoError(t, err)
		require.NoError(t, z.Close())

		status, response := sendTo(t, "POST", n.HTTP+"/v1/warehouse/config/import", archive.String(), "Prefer", "respond-async", "Content-Type", "application/zip")
		require.Equal(t, http.StatusAccepted, status, response)
		wait.NoError(t, "the task fails", func() error {
			if _, tasks := harness.Call(t, n, "GET", "/v1/system/tasks", ""); !strings.Contains(tasks, "bytes of memory") {
				return fmt.Errorf("the tasks are %s", tasks)
			}
			return nil
		})
	})

	t.Run("references", func(t *testing.T) {
		publish := func(key, content string) string {
			_, response := harness.Call(t, n, "POST", "/v1/warehouse/config/items/default/refs/"+key+"/publish", fmt.Sprintf(`{"content":%q}`, content))
			return response
		}
		require.NotContains(t, publish("escaped", strings.Repeat("$${a/b}", 100_000)), `"code"`)
		require.Contains(t, publish("many", strings.Repeat("${refs/escaped}", 10_000)), "resolved content is larger")

		missing := ""
		for i := range 30 {
			missing += fmt.Sprintf("${refs/missing%d}", i)
		}
		require.Contains(t, publish("cycle", missing+"${refs/cycle}"), "reference cycle")
	})

	t.Run("authentication comes before the body", func(t *testing.T) {
		ctx, users := t.Context(), pb.NewAuthClient(etcdConn(t, n))
		must := func(_ any, err error) { require.NoError(t, err) }
		must(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "a long secret"}))
		must(users.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "root"}))
		must(users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
		must(users.AuthEnable(ctx, &pb.AuthEnableRequest{}))
		login, err := users.Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "a long secret"})
		require.NoError(t, err)

		// The body is announced and never sent.
		for _, r := range []struct{ addr, request, want string }{
			{n.Etcd, "POST /v3/kv/put", "user name is empty"}, {consul, "PUT /v1/kv/a", "log in"}, {consul, "PUT /v1/txn", "log in"},
		} {
			conn, err := net.Dial("tcp", r.addr)
			require.NoError(t, err)
			defer conn.Close()
			require.NoError(t, conn.SetDeadline(time.Now().Add(wait.Timeout)))
			_, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n", r.request)
			require.NoError(t, err)

			res, err := http.ReadResponse(bufio.NewReader(conn), nil)
			require.NoError(t, err)
			response, _ := io.ReadAll(res.Body)
			require.Contains(t, string(response), r.want)
		}
		_, err = kv.Txn(ctx, &pb.TxnRequest{Success: make([]*pb.RequestOp, 500_000)})
		require.ErrorIs(t, err, rpctypes.ErrGRPCUserEmpty)

		value := strings.Repeat("x", 1<<20)
		must(kv.Put(metadata.AppendToOutgoingContext(ctx, "token", login.Token), &pb.PutRequest{Key: []byte("a"), Value: []byte(value)}))
		code, response := sendTo(t, "POST", n.Etcd+"/v3/kv/put", `{"key":"YQ==","value":"`+encode64(value)+`"}`, "Authorization", login.Token)
		require.Equal(t, http.StatusOK, code, response)
		code, response = sendTo(t, "PUT", consul+"/v1/kv/a", value, "X-Consul-Token", login.Token)
		require.Equal(t, http.StatusOK, code, response)
	})
}
