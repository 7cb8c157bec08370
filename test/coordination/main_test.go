// Package coordination tests areas, configuration, service discovery, the Consul API and their Go
// clients against whole nodes. The tests share a package, so that a node is linked only once.
package coordination

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/services/localswitch"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// startSwitch starts a LocalSwitch that works in virtual time. Requests to it take no time, so
// they race with the node's background work.
func startSwitch(t *testing.T, changes ...func(*configs.Config)) *localswitch.Switch {
	t.Helper()
	return startSwitchWith(t, localswitch.Options{}, changes...)
}

func startSwitchWith(t *testing.T, o localswitch.Options, changes ...func(*configs.Config)) *localswitch.Switch {
	t.Helper()
	o.Change = func(cfg *configs.Config) {
		cfg.Etcd.Listen, cfg.NATS.Listen = "", ""
		for _, change := range changes {
			change(cfg)
		}
	}

	sw, err := localswitch.Start(t.Context(), o)
	require.NoError(t, err)
	t.Cleanup(func() { stopSwitch(t, sw) })
	return sw
}

func stopSwitch(t *testing.T, sw *localswitch.Switch) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	require.NoError(t, sw.Stop(ctx))
}

type reply struct {
	status int
	body   string
	etag   string
	json   map[string]any
}

// sendHTTP sends a request. The header is a list of names and values.
func sendHTTP(t *testing.T, c *http.Client, method, path, body string, header ...string) reply {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://nekoq"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	out := reply{status: res.StatusCode, body: string(b), etag: res.Header.Get("ETag")}
	_ = json.Unmarshal(b, &out.json)
	return out
}
