package binary_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// Instances and the backlog of an ordering key are kept in memory, so a node runs out of it long
// before naming.max_instances or a queue's max_bytes.
func TestRegistrationsAndOrderedPublishesStopAtAFullHeap(t *testing.T) {
	n := startWithMemory(t, 0, 512).Nodes[0]
	mustCall(t, n, "PUT", "/v1/mq/topics/ordered", `{"order_by":"key"}`)
	mustCall(t, n, "PUT", "/v1/mq/topics/plain", `{}`)
	mustCall(t, n, "PUT", "/v1/mq/queues/both", `{}`)
	mustCall(t, n, "POST", "/v1/mq/bindings", `{"topic":"ordered","queue":"both"}`)
	mustCall(t, n, "POST", "/v1/mq/bindings", `{"topic":"plain","queue":"both"}`)
	padding := strings.Repeat("v", 15_000)
	const message = `{"messages":[{"key":"k","text":"m"}]}`

	isRejected := func(path, body string) bool {
		code, response := harness.Call(t, n, "POST", path, body)
		if code >= 300 {
			require.Equal(t, http.StatusTooManyRequests, code, response)
			require.Contains(t, response, "for adding data")
		}
		return code >= 300
	}

	for batch := range 400 {
		instances := make([]string, 100)
		for i := range instances {
			instances[i] = fmt.Sprintf(`{"service":"s","id":"%[1]d-%[2]d","addresses":["127.0.0.1"],"port":80,"metadata":{"m":"%[1]d-%[2]d%[3]s"}}`, batch, i, padding)
		}
		registration := `{"client":"c","forever":true,"instances":[` + strings.Join(instances, ",") + `]}`
		if isRejected("/v1/naming/instances", registration) && isRejected("/v1/mq/topics/ordered/messages", message) {
			mustCall(t, n, "PUT", "/v1/warehouse/kv/alive", "yes")
			mustCall(t, n, "POST", "/v1/mq/topics/plain/messages", message)

			// Shutdown saves the instances, and must do so without the memory for a copy of them.
			require.NoError(t, n.Signal(syscall.SIGTERM))
			wait.Receive(t, "the process exits", n.Done())
			require.Zero(t, n.ExitCode())
			return
		}
	}
	t.Fatal("a node with 512 MiB accepted 600 MB of metadata, or ordered messages at a full heap")
}

func TestIncompleteNATSMessagesDoNotCrashANode(t *testing.T) {
	n := startWithMemory(t, 0, 512).Nodes[0]
	message := []byte("PUB a 1000000\r\n" + strings.Repeat("x", 990_000))

	for range 600 {
		conn, err := net.Dial("tcp", n.NATS)
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })

		require.NoError(t, conn.SetDeadline(time.Now().Add(wait.Timeout)))
		_, err = conn.Write([]byte(`CONNECT {"verbose":false}` + "\r\nPING\r\n"))
		require.NoError(t, err)
		for lines := bufio.NewScanner(conn); lines.Text() != "PONG"; {
			require.True(t, lines.Scan(), "the node responds: %v", lines.Err())
		}
		_, _ = conn.Write(message) // the node may close the connection
	}
	mustCall(t, n, "PUT", "/v1/warehouse/kv/alive", "yes")
}

func TestNATSSubscriptionsDoNotCrashANode(t *testing.T) {
	n := startWithMemory(t, 0, 512).Nodes[0]
	conn, err := nats.Connect(n.NATS, nats.NoReconnect(), nats.Timeout(wait.Timeout))
	require.NoError(t, err)
	defer conn.Close()

	for i := 0; i < 2000 && err == nil; i++ { // over 1 GB in the server
		_, err = conn.SubscribeSync(fmt.Sprint(i, strings.Repeat(".a", 1500)))
		if err == nil {
			err = conn.FlushTimeout(wait.Timeout)
		}
	}
	require.ErrorIs(t, err, nats.ErrConnectionClosed)
	mustCall(t, n, "PUT", "/v1/warehouse/kv/alive", "yes")
}
