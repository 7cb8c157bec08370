package coordination

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"nekoq/client"
	"nekoq/client/balance/grpcbalance"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// backend is a gRPC server that counts its calls.
type backend struct {
	*grpc.Server
	calls      atomic.Int64
	registered *client.Registered
}

func startBackend(t *testing.T, c *client.Client) *backend {
	b := &backend{}
	b.Server = grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		b.calls.Add(1)
		return handle(ctx, req)
	}))
	grpc_health_v1.RegisterHealthServer(b, health.NewServer())
	l := loopback.Listen(t)
	go func() { _ = b.Serve(l) }()
	t.Cleanup(b.Stop)

	port := netip.MustParseAddrPort(l.Addr().String()).Port()
	var err error
	b.registered, err = c.Naming().Register(t.Context(), client.Registration{
		Service: "greeter", InstanceSpec: client.InstanceSpec{Ports: []client.InstancePort{{Name: "grpc", Port: int(port)}}},
	})
	require.NoError(t, err)
	return b
}

func dialService(t *testing.T, c *client.Client, target string) (*grpc.ClientConn, error) {
	return grpc.NewClient(target, grpc.WithResolvers(grpcbalance.Resolver(c)),
		grpc.WithContextDialer(loopback.For(t).Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
}

// A gRPC client keeps working when one of its three backends fails but stays registered. A deregistered
// backend gets no more calls, and a new one gets some.
func TestGRPCBalancerFollowsBackendChanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startSwitch(t).Client()
		var backends []*backend
		for range 3 {
			backends = append(backends, startBackend(t, c))
		}
		conn, err := dialService(t, c, "nekoq:///greeter?port=grpc")
		require.NoError(t, err)
		defer conn.Close()

		greeter := grpc_health_v1.NewHealthClient(conn)
		call := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := greeter.Check(ctx, &grpc_health_v1.HealthCheckRequest{})
			return err
		}
		allCalled := func(some []*backend) func() bool {
			return func() bool {
				require.NoError(t, call())
				for _, b := range some {
					if b.calls.Load() == 0 {
						return false
					}
				}
				return true
			}
		}
		wait.For(t, "all backends get calls", allCalled(backends))

		// Calls under way on the connection that breaks may fail; none that begins later does.
		killed, callers, failed := time.Now(), sync.WaitGroup{}, atomic.Int64{}
		for range 8 {
			callers.Go(func() {
				for well := 0; well < 500; well++ {
					if call() != nil {
						well = 0
						t.Logf("call %d that failed did so %s after the loss", failed.Add(1), time.Since(killed))
					}
				}
			})
		}
		backends[0].Stop()
		callers.Wait()
		require.LessOrEqual(t, failed.Load(), int64(8))

		require.NoError(t, backends[1].registered.Close(t.Context()))
		wait.For(t, "the deregistered backend gets no calls", func() bool {
			before := backends[1].calls.Load()
			for range 20 {
				require.NoError(t, call())
			}
			return backends[1].calls.Load() == before
		})
		backends = append(backends, startBackend(t, c))
		wait.For(t, "the new backend gets calls", allCalled(backends[2:]))
	})
}

func TestGRPCResolverRejectsInvalidTargets(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startSwitch(t).Client()
		conn, err := dialService(t, c, "nekoq:///greeter?prot=grpc")
		if err == nil {
			defer conn.Close()
			_, err = grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
		}
		require.ErrorContains(t, err, "prot")

		conn, err = dialService(t, c, "nekoq:///nobody")
		require.NoError(t, err)
		defer conn.Close()
		_, err = grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
		require.ErrorContains(t, err, "nobody has no available instance")
	})
}
