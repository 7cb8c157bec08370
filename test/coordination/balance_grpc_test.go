package grpcbalance_test

import (
	"context"
	"net"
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
	"nekoq/services/localswitch"
	"nekoq/services/testkit/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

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
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = b.Serve(l) }()
	t.Cleanup(b.Stop)

	port := netip.MustParseAddrPort(l.Addr().String()).Port()
	b.registered, err = c.Naming().Register(t.Context(), client.Registration{
		Service: "greeter", InstanceSpec: client.InstanceSpec{Ports: []client.InstancePort{{Name: "grpc", Port: int(port)}}},
	})
	require.NoError(t, err)
	return b
}

// A gRPC client over three backends loses one that stays registered, and its calls go on. One that
// is deregistered gets no more calls, and a new one gets some.
func TestLosesABackend(t *testing.T) {
	c := localswitch.ForTest(t).Client()
	var backends []*backend
	for range 3 {
		backends = append(backends, startBackend(t, c))
	}
	conn, err := grpc.NewClient("nekoq:///greeter?port=grpc", grpc.WithResolvers(grpcbalance.Resolver(c)), grpc.WithTransportCredentials(insecure.NewCredentials()))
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
	require.Eventually(t, allCalled(backends), time.Minute, time.Millisecond)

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
	require.Eventually(t, func() bool {
		before := backends[1].calls.Load()
		for range 20 {
			require.NoError(t, call())
		}
		return backends[1].calls.Load() == before
	}, time.Minute, time.Millisecond)
	backends = append(backends, startBackend(t, c))
	require.Eventually(t, allCalled(backends[2:]), time.Minute, time.Millisecond)
}

func TestBadTargets(t *testing.T) {
	c := localswitch.ForTest(t).Client()
	conn, err := grpc.NewClient("nekoq:///greeter?prot=grpc", grpc.WithResolvers(grpcbalance.Resolver(c)), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err == nil {
		defer conn.Close()
		_, err = grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
	}
	require.ErrorContains(t, err, "prot")

	conn, err = grpc.NewClient("nekoq:///nobody", grpc.WithResolvers(grpcbalance.Resolver(c)), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	_, err = grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
	require.ErrorContains(t, err, "nobody has no available instance")
}
