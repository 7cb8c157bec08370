package coordination

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/client/balance"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
)

// A request to an unreachable instance moves to another at once. A request that an instance cannot serve
// moves only if it is read-only.
func TestHTTPTransportAvoidsFailedInstances(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startSwitch(t).Client()
		var busy atomic.Bool
		var asked [3]atomic.Int64
		var servers []*httptest.Server
		for i := range asked {
			servers = append(servers, loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				asked[i].Add(1)
				if i == 1 && busy.Load() {
					w.WriteHeader(http.StatusServiceUnavailable)
					return
				}
				body, _ := io.ReadAll(r.Body)
				_, _ = io.WriteString(w, r.Host+string(body))
			})))
			at := netip.MustParseAddrPort(servers[i].Listener.Addr().String())
			_, err := c.Naming().Register(t.Context(), client.Registration{Service: "shop", InstanceSpec: client.InstanceSpec{Port: int(at.Port())}})
			require.NoError(t, err)
		}

		base := loopback.Transport(t)
		transport := balance.NewTransport(c, balance.Options{})
		transport.Base = base
		shop := &http.Client{Transport: transport}
		send := func(method string) string {
			req, err := http.NewRequestWithContext(t.Context(), method, "http://shop/", strings.NewReader(" a"))
			require.NoError(t, err)
			answer, err := shop.Do(req)
			require.NoError(t, err)
			defer answer.Body.Close()
			body, err := io.ReadAll(answer.Body)
			require.NoError(t, err)
			return answer.Status + " " + string(body)
		}

		for range 100 {
			require.Equal(t, "200 OK shop a", send(http.MethodPost))
		}
		for i := range asked {
			require.NotZero(t, asked[i].Load())
		}

		base.CloseIdleConnections()
		servers[0].Close()
		for range 100 {
			require.Equal(t, "200 OK shop a", send(http.MethodPost))
		}
		busy.Store(true)
		for range 100 {
			require.Equal(t, "200 OK shop a", send(http.MethodGet))
		}

		_, err := shop.Get("http://nobody/")
		require.ErrorContains(t, err, "nobody has no available instance")
		_, err = shop.Get("http://shop:80/")
		require.ErrorContains(t, err, "use only the service name")
	})
}
