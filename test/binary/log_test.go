package binary_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// A client of the JSON gateway that disconnects during a response must not cause log lines in a library's own format.
func TestAllLogLinesAreStructured(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 0).Nodes[0]
	client := &http.Client{Timeout: wait.Timeout}
	for i := range 8 {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, fmt.Sprintf("http://%s/v1/warehouse/kv/k%d", n.HTTP, i), strings.NewReader(strings.Repeat("x", 1<<20)))
		require.NoError(t, err)
		res, err := client.Do(req)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, http.StatusOK, res.StatusCode)
	}
	client.CloseIdleConnections()
	for range 3 {
		c, err := net.DialTimeout("tcp", n.Etcd, wait.Timeout)
		require.NoError(t, err)
		require.NoError(t, c.SetDeadline(time.Now().Add(wait.Timeout)))
		_, err = fmt.Fprintf(c, "POST /v3/maintenance/snapshot HTTP/1.1\r\nHost: %s\r\nContent-Length: 2\r\n\r\n{}", n.Etcd)
		require.NoError(t, err)
		_, err = io.ReadFull(c, make([]byte, 1000))
		require.NoError(t, err)
		require.NoError(t, c.Close())
	}
	require.NoError(t, n.Signal(os.Interrupt))
	wait.Receive(t, "the node exits", n.Done())
	banner := regexp.MustCompile(`\nNekoQ .*\n\n(  .*\n)+\n`)
	for line := range strings.Lines(banner.ReplaceAllString(n.Logs(), "")) {
		require.True(t, strings.HasPrefix(line, "time="), "%s", line)
	}
}
