package server_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/testkit/virtual"
)

// mustServe returns the body of a response that must be a success.
func mustServe(t *testing.T, a *server.App, method, path, body string) string {
	t.Helper()
	rec := serveRequest(t, a, method, path, body)
	require.Less(t, rec.Code, 300, "%s %s %s: %s", method, path, body, rec.Body)
	return rec.Body.String()
}

func registerWorker(t *testing.T, a *server.App) (pollPath string) {
	var registered struct{ Worker string }
	require.NoError(t, json.Unmarshal([]byte(mustServe(t, a, "POST", "/v1/scheduling/workers", `{"queues":["q"]}`)), &registered))
	return "/v1/scheduling/workers/" + registered.Worker + "/poll"
}

func TestWaitInQueryOrBody(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		mustServe(t, a, "PUT", "/v1/mq/queues/q", `{}`)

		for _, path := range []string{"/v1/mq/queues/q/take", "/v1/mq/queues/q/next", registerWorker(t, a)} {
			mustServe(t, a, "POST", path+"?wait=10ms", "")
			mustServe(t, a, "POST", path, `{"wait":"10ms"}`)
			mustServe(t, a, "POST", path+"?wait=10ms", `{"wait":0.01}`)

			// The limit applies in both places, so the value has arrived.
			assert.Contains(t, serveRequest(t, a, "POST", path+"?wait=30d", `{}`).Body.String(), "720h0m0s", path)
			assert.Contains(t, serveRequest(t, a, "POST", path, `{"wait":"30d"}`).Body.String(), "720h0m0s", path)

			conflict := serveRequest(t, a, "POST", path+"?wait=1s", `{"wait":"2s"}`)
			assert.Equal(t, 400, conflict.Code, path)
			assert.Contains(t, conflict.Body.String(), "omit one of them")
		}
		assert.Contains(t, mustServe(t, a, "PUT", "/v1/warehouse/locks/l?wait=1", `{"holder":"me","ttl":60}`), `"held":true`)
	})
}

func TestDurationsInSecondsAndDays(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		queue := mustServe(t, a, "PUT", "/v1/mq/queues/q", `{"ack_wait":30,"ttl":"1d12h","back_off":[0.5,"2","1m"]}`)
		for _, want := range []string{`"ack_wait":"30s"`, `"ttl":"36h0m0s"`, `"back_off":["500ms","2s","1m0s"]`} {
			assert.Contains(t, queue, want)
		}

		mustServe(t, a, "PUT", "/v1/mq/topics/t", `{"keep_messages":1}`)
		mustServe(t, a, "POST", "/v1/mq/topics/t/publish?ttl=1d&delay=30", "x")
		mustServe(t, a, "PUT", "/v1/warehouse/kv/k?ttl=1d", "x")
		mustServe(t, a, "GET", "/v1/warehouse/watch?wait=0.01", "")
		mustServe(t, a, "POST", "/v1/warehouse/txn", `{"then":[{"put":{"key":"k","text":"x","ttl":"1d"}}]}`)

		for _, bad := range []string{`"1w"`, `true`, `1e10`, strings.Repeat("1", 100)} {
			assert.Equal(t, 400, serveRequest(t, a, "POST", "/v1/warehouse/leases", `{"ttl":`+bad+`}`).Code, bad)
		}
	})
}

func TestEmptyListsInResponses(t *testing.T) {
	a := inProcess(t, nil)
	assert.Contains(t, mustServe(t, a, "POST", registerWorker(t, a), ""), `"runs":[]`)

	const path = "/v1/warehouse/config/effective/shop"
	body := mustServe(t, a, "GET", path, "")
	assert.Contains(t, body, `"values":[]`)

	var effective struct{ Hash string }
	require.NoError(t, json.Unmarshal([]byte(body), &effective))
	assert.NotContains(t, mustServe(t, a, "GET", path+"?hash="+effective.Hash, ""), `"values"`, "unchanged is not empty")
}
