package hosts_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/access/accesstoken"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

func init() {
	programs["sidecar-provider"] = echoToken
	programs["sidecar-caller"] = forwardToOrders
}

// echoToken responds with the X-Token of each request.
func echoToken([]string) {
	address := net.JoinHostPort(os.Getenv("NEKOQ_HOST_ADDRESS"), os.Getenv("PORT"))
	log.Fatal(http.ListenAndServe(address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("X-Token"))
	})))
}

// forwardToOrders passes each request on to the ORDERS_URL that it was started with.
func forwardToOrders([]string) {
	orders, err := url.Parse(os.Getenv("ORDERS_URL"))
	if err != nil {
		log.Fatal(err)
	}
	address := net.JoinHostPort(os.Getenv("NEKOQ_HOST_ADDRESS"), os.Getenv("PORT"))
	log.Fatal(http.ListenAndServe(address, httputil.NewSingleHostReverseProxy(orders)))
}

// An app calls its agent, which gets a token, resolves the service and forwards the request. That goes on without
// the cluster, also after the agent has restarted.
func TestSidecarWithAndWithoutCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "naming.ready_after=1s")
	c.startAgent("back", "app=orders")
	front := c.startAgent("front", "app=shop")

	deploy := func(name string, command []string, uses ...string) (instance api.Instance) {
		c.Eventually(name+" runs", func(ctx context.Context) error {
			app, err := c.Client.Apps().Apply(ctx, api.AppRef{Name: name}, api.AppSpec{
				Hosts: map[string]string{"app": name}, Command: command, Uses: uses,
				Service: &api.ServiceSpec{Check: api.CheckSpec{Interval: operation.Duration(100 * time.Millisecond), Timeout: operation.Duration(time.Minute)}},
				Update:  api.UpdateSpec{HealthyFor: operation.Duration(100 * time.Millisecond)},
			})
			if err != nil {
				return err
			}
			if app.State != api.AppRunning || app.Healthy != 1 {
				return fmt.Errorf("%+v", app)
			}
			instance = app.Instances[0]
			return nil
		})
		return instance
	}
	deploy("orders", program("sidecar-provider"))
	shop := deploy("shop", program("sidecar-caller"), "orders")

	var keys *accesstoken.KeySet
	callOrders := func(context.Context) error {
		res, err := (&http.Client{Timeout: wait.Timeout}).Post("http://"+net.JoinHostPort(front.address, strconv.Itoa(shop.Port)), "text/plain", strings.NewReader("order"))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		claims, err := keys.Verify(string(body), "orders", time.Now())
		if err != nil {
			return fmt.Errorf("%s: %s: %w", res.Status, body, err)
		}
		require.Equal(t, "app:default/shop", claims.Subject)
		return nil
	}
	c.Eventually("shop reaches orders", func(ctx context.Context) error {
		document, err := c.Nodes[0].Get(ctx, "/.well-known/jwks.json")
		if err != nil {
			return err
		}
		if keys, err = accesstoken.Parse(document); err != nil {
			return err
		}
		return callOrders(ctx)
	})
	c.Eventually("the instances of orders are cached", func(context.Context) error {
		files, _ := filepath.Glob(filepath.Join(front.dir, "discovery", "orders-*.json"))
		for _, file := range files {
			if content, _ := os.ReadFile(file); strings.Contains(string(content), `"port"`) {
				return nil
			}
		}
		return errors.New("no file lists an instance")
	})

	for _, n := range c.Nodes {
		n.Kill()
	}
	require.NoError(t, callOrders(t.Context()))

	front.Kill()
	front.launch()
	c.Eventually("shop reaches orders through the restarted agent", callOrders)
	require.Equal(t, []int{shop.PID}, front.appProcesses())
}
