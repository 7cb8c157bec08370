package binary_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// keyedRequest is a write with an Idempotency-Key.
type keyedRequest struct{ key, method, path, body, user, token string }

type keyedResponse struct {
	status   int
	body     string
	replayed bool
}

// try sends the request once, as root unless it names a user or a token.
func (r keyedRequest) try(ctx context.Context, n *process.Nekoq) (keyedResponse, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, n.URL(r.path), strings.NewReader(r.body))
	if err != nil {
		return keyedResponse{}, err
	}
	req.Header.Set("Idempotency-Key", r.key)
	if r.user != "" {
		req.SetBasicAuth(r.user, "demo-password")
	}
	if r.token != "" {
		req.Header.Set("Authorization", "Bearer "+r.token)
	}

	res, err := n.Do(req)
	if err != nil {
		return keyedResponse{}, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode >= http.StatusInternalServerError {
		err = fmt.Errorf("%d: %s", res.StatusCode, body)
	}
	return keyedResponse{res.StatusCode, string(body), res.Header.Get("Idempotent-Replayed") == "true"}, err
}

// send retries as a client does, on the nodes in turn.
func (r keyedRequest) send(t *testing.T, nodes ...*process.Nekoq) (res keyedResponse) {
	attempt := 0
	ctx := wait.Context(t)
	wait.NoError(t, r.method+" "+r.path, func() (err error) {
		attempt++
		res, err = r.try(ctx, nodes[attempt%len(nodes)])
		return err
	})
	return res
}

func TestIdempotencyKey(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, process.StableLeader()...)
	first := c.Nodes[0]
	c.write(first, "POST", "/v1/numgen/generators", `{"name":"invoices","kind":"sequence"}`)
	c.write(first, "PUT", "/v1/mq/topics/orders", `{}`)
	c.write(first, "PUT", "/v1/mq/queues/orders", `{}`)
	c.write(first, "POST", "/v1/mq/bindings", `{"topic":"orders","queue":"orders"}`)
	c.write(first, "PUT", "/v1/scheduling/jobs/bill", `{"concurrency":"allow","target":{"worker":{"queue":"bills"}}}`)
	c.write(first, "PUT", "/v1/auth/roles/shop", `{"rules":["allow read,write key/shop/*","allow write system/transactions"]}`)
	c.write(first, "PUT", "/v1/auth/users/ann", `{"password":"demo-password","roles":["shop"]}`)

	writes := []keyedRequest{
		{method: "POST", path: "/v1/numgen/generators/invoices/ids"},
		{method: "POST", path: "/v1/numgen/generators/timed/ids?count=3"},
		{method: "POST", path: "/v1/scheduling/jobs/bill/run", body: `{}`},
		{method: "POST", path: "/v1/mq/topics/orders/messages", body: `{"messages":[{"text":"one"}]}`},
		{method: "POST", path: "/v1/mq/queues/orders/take", body: `{"ack_wait":"10m"}`},
		{method: "POST", path: "/v1/warehouse/leases", body: `{"ttl":"10m"}`},
		{method: "PUT", path: "/v1/warehouse/locks/door", body: `{"holder":"me"}`},
		{method: "POST", path: "/v1/auth/tokens", body: `{"user":"ann"}`},
		{method: "PUT", path: "/v1/warehouse/kv/shop%2Fa?if_revision=0", body: "1"},
		{method: "PUT", path: "/v1/warehouse/kv/shop%2Fa?if_revision=0", body: "rejected"},
		{method: "POST", path: "/v1/txn", body: `{"steps":[{"do":"warehouse.txn","with":{"then":[{"delete":{"key":"shop/a"}}]}}]}`},
		{method: "DELETE", path: "/v1/scheduling/jobs/bill"},
	}
	responses := make([]keyedResponse, len(writes))
	for i := range writes {
		writes[i].key = fmt.Sprint("key-", i)
		responses[i] = writes[i].send(t, first)
		require.Equal(t, writes[i].body == "rejected", responses[i].status >= http.StatusBadRequest, "%v: %v", writes[i], responses[i])
		responses[i].replayed = true
	}

	t.Run("a key belongs to one user and one request", func(t *testing.T) {
		other := writes[3]
		other.body = `{"messages":[{"text":"two"}]}`
		require.Equal(t, http.StatusUnprocessableEntity, other.send(t, c.Nodes[1]).status)

		own := keyedRequest{key: writes[0].key, method: "PUT", path: "/v1/warehouse/kv/shop%2Fb", body: "1", user: "ann"}
		require.Equal(t, http.StatusOK, own.send(t, first).status)
		require.True(t, own.send(t, first).replayed)
		steps := keyedRequest{key: "steps", method: "POST", path: "/v1/txn", body: strings.ReplaceAll(writes[10].body, "shop/a", "shop/b"), user: "ann"}
		require.Equal(t, http.StatusOK, steps.send(t, first).status)
		c.write(first, "PUT", "/v1/auth/roles/shop", `{"rules":["allow read key/shop/*","allow write system/transactions"]}`)
		require.Equal(t, http.StatusForbidden, own.send(t, first).status)
		require.Equal(t, http.StatusForbidden, steps.send(t, first).status)

		// A token with rules does not get what its user got.
		mint := keyedRequest{key: "mint", method: "POST", path: "/v1/auth/tokens", body: `{"rules":["allow read key/x"]}`}
		mint.token = jsonField(t, mint.send(t, first).body, "token")
		require.Equal(t, http.StatusForbidden, mint.send(t, first).status)

		own.key = strings.Repeat("k", 256)
		require.Equal(t, http.StatusBadRequest, own.send(t, first).status)
	})

	// Every invoice is asked for on all nodes at once, and the leader dies in the middle.
	const invoices = 30
	leader := c.Leader()
	numbers := make([][3]keyedResponse, invoices)
	for i := range invoices {
		var wg sync.WaitGroup
		for j := range c.Nodes {
			wg.Go(func() {
				invoice := keyedRequest{key: fmt.Sprint("invoice-", i), method: "POST", path: writes[0].path}
				numbers[i][j] = invoice.send(t, c.Nodes[(j+1)%3], c.Nodes[j], c.Nodes[(j+2)%3])
			})
		}
		if i == invoices/2 {
			leader.Kill()
		}
		wg.Wait()
	}
	for i, same := range numbers {
		require.Contains(t, same[0].body, fmt.Sprintf(`["%d"]`, i+2))
		require.Equal(t, []string{same[0].body, same[0].body}, []string{same[1].body, same[2].body})
	}

	c.Restart(leader)
	for _, n := range c.Nodes {
		for i, w := range writes {
			require.Equal(t, responses[i], w.send(t, n), "%s: %v", n.ID, w)
		}
	}
	c.RequireEqualHashes()
}
