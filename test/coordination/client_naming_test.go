package coordination

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/naming/api"
	"nekoq/services/localswitch"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// restartableServer is a server that a test stops and starts while its clients keep dialling it.
type restartableServer struct {
	here atomic.Pointer[localswitch.Switch]
}

func (srv *restartableServer) open(t *testing.T) {
	srv.here.Store(startSwitch(t, func(c *configs.Config) { c.Naming.HeartbeatInterval = 100 * time.Millisecond }))
}

func (srv *restartableServer) close(t *testing.T) {
	if sw := srv.here.Swap(nil); sw != nil {
		require.NoError(t, sw.Stop(context.Background()))
	}
}

func (srv *restartableServer) client(t *testing.T, name, cache string) *client.Client {
	c, err := client.New(client.Config{
		Endpoints: []string{"place"}, Name: name, BackoffMax: 50 * time.Millisecond, Naming: client.NamingConfig{CacheDir: cache},
		Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
			if sw := srv.here.Load(); sw != nil {
				return sw.App().Dial(ctx)
			}
			return nil, errors.New("nobody is there")
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// awaitInstances reads lists until one has as many instances.
func awaitInstances(t *testing.T, w *client.InstanceWatch, instances int) *client.Instances {
	ctx := wait.Context(t)
	for {
		now, err := w.Next(ctx)
		require.NoError(t, err)
		if len(now.Instances) == instances {
			return now
		}
	}
}

// Consumers keep a service's instance list while the server is down, even across their own restart.
// Providers register again with a server that has lost their instances.
func TestDiscoveryClientsSurviveAServerOutage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var srv restartableServer
		srv.open(t)
		defer srv.close(t)
		shop, user, cache := srv.client(t, "shop", ""), srv.client(t, "user", t.TempDir()), t.TempDir()

		offered, err := shop.Naming().Register(t.Context(), client.Registration{Service: "Shop", InstanceSpec: client.InstanceSpec{Port: 8080, Tags: []string{"v1"}}})
		require.NoError(t, err)
		require.Equal(t, "127.0.0.1:8080", offered.ID())
		w, err := user.Naming().Watch("shop", client.InstanceFilter{Tags: []string{"v1"}})
		require.NoError(t, err)
		awaitInstances(t, w, 1)
		saver := srv.client(t, "saver", cache)
		_, err = saver.Naming().Resolve(t.Context(), "shop", client.InstanceFilter{})
		require.NoError(t, err)

		srv.close(t)
		wait.For(t, "both clients report the outage", func() bool { return w.Err() != nil && offered.Err() != nil })
		now, err := user.Naming().Resolve(t.Context(), "shop", client.InstanceFilter{Tags: []string{"v1"}})
		require.NoError(t, err)
		require.Len(t, now.Instances, 1)
		now, err = srv.client(t, "later", cache).Naming().Resolve(t.Context(), "shop", client.InstanceFilter{})
		require.NoError(t, err)
		require.Equal(t, "127.0.0.1:8080", now.Instances[0].ID)
		_, err = srv.client(t, "stranger", "").Naming().Resolve(shortly(t), "shop", client.InstanceFilter{})
		require.ErrorContains(t, err, "nobody is there")

		srv.open(t)
		awaitInstances(t, w, 1)
		wait.For(t, "both clients recover", func() bool { return w.Err() == nil && offered.Err() == nil })

		// The provider restores an instance that another client deregisters, but not one that it deregisters itself.
		before := w.Current().Instances[0].Token
		_, err = client.Call(t.Context(), user, &api.Deregister, &api.DeregisterRequest{Service: "shop", ID: offered.ID()})
		require.NoError(t, err)
		for awaitInstances(t, w, 1).Instances[0].Token == before {
		}
		require.NoError(t, offered.Update(t.Context(), func(in *client.InstanceSpec) { in.Tags = append(in.Tags, "v2") }))
		for !slices.Contains(awaitInstances(t, w, 1).Instances[0].Tags, "v2") {
		}
		require.NoError(t, offered.Close(t.Context()))
		awaitInstances(t, w, 0)
		require.Error(t, offered.Update(t.Context(), func(*client.InstanceSpec) {}))

		// Closing a client deregisters all its instances.
		other := srv.client(t, "other", "")
		for _, id := range []string{"a", "b"} {
			_, err := other.Naming().Register(t.Context(), client.Registration{Service: "shop", InstanceSpec: client.InstanceSpec{ID: id, Tags: []string{"v1"}}})
			require.NoError(t, err)
		}
		awaitInstances(t, w, 2)
		require.NoError(t, other.Close())
		awaitInstances(t, w, 0)
		w.Close()
	})
}

func shortly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestInvalidDiscoveryArgumentsAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var srv restartableServer
		srv.open(t)
		defer srv.close(t)
		c := srv.client(t, "c", "")
		_, err := c.Naming().Watch("a service", client.InstanceFilter{})
		require.ErrorContains(t, err, `"a service" is not valid`)
		_, err = c.Naming().Resolve(t.Context(), "shop", client.InstanceFilter{Versions: "<>1"})
		require.ErrorContains(t, err, "versions")
		_, err = c.Naming().Register(t.Context(), client.Registration{Service: "shop", InstanceSpec: client.InstanceSpec{Port: 70000}})
		require.ErrorContains(t, err, "0 to 65535")
	})
}
