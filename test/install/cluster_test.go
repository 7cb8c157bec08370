package install_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// tokens is the output of `nekoq cluster init -o json`.
type tokens struct {
	Root string `json:"root_token"`
	Join []struct {
		Token string `json:"token"`
	} `json:"join"`
}

func parseTokens(t *testing.T, text string) (out tokens) {
	require.NoError(t, json.Unmarshal([]byte(text), &out))
	require.Len(t, out.Join, 2)
	return out
}

// login sets up an operator's command line on a host, as docs/start/install.md describes.
func (h *host) login(endpoint, ca, token string) {
	h.t.Helper()
	h.run("sh", "-c", `printf '%s\n' "$1" >/run/ca.pem`, "sh", ca)
	h.run("sh", "-c", `echo "$1" | nekoq context set prod --endpoints "$2" --ca /run/ca.pem --token -`, "sh", token, endpoint)
	h.run("nekoq", "context", "use", "prod")
}

// awaitVoters waits until the cluster that the host is logged in to has n live voters.
func (h *host) awaitVoters(n int) {
	h.t.Helper()
	wait.NoError(h.t, "all voters are alive", func() error {
		status, err := output("", nil, h.enter([]string{"nekoq", "cluster", "status"})...)
		if err == nil && !strings.Contains(status, fmt.Sprintf("%d of %[1]d voters", n)) {
			return fmt.Errorf("cluster status:\n%s", status)
		}
		return err
	})
}

func (h *host) putAndGet(key string) {
	h.t.Helper()
	h.await("nekoq", "kv", "put", key, "hello")
	h.get(key)
}

func (h *host) get(key string) {
	h.t.Helper()
	require.Equal(h.t, "hello", h.await("nekoq", "kv", "get", key))
}
