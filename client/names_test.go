package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/wire"
)

type dialFunc func(context.Context) (net.Conn, error)

// fakeName is the name nekoq.test, with the machines at its addresses.
type fakeName struct {
	t       *testing.T
	cluster *fakeCluster

	mu       sync.Mutex
	records  []netip.Addr
	machines map[string]dialFunc         // by host:port
	lookUp   func(context.Context) error // if set, it can delay or fail a lookup
}

func newFakeName(t *testing.T) *fakeName {
	return &fakeName{t: t, cluster: newFakeCluster(), machines: map[string]dialFunc{}}
}

// point replaces the records with new addresses, one for each machine.
func (n *fakeName) point(machines ...dialFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.records = nil
	for _, machine := range machines {
		ip := netip.AddrFrom4([4]byte{192, 0, 2, byte(len(n.machines) + 1)})
		n.records = append(n.records, ip)
		n.machines[ip.String()+":9313"] = machine
	}
}

func (n *fakeName) breakResolver(lookUp func(context.Context) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lookUp = lookUp
}

// node starts a node, and returns it with its machine.
func (n *fakeName) node(name string) (*fakeNode, dialFunc) {
	node := newFakeNode(n.t, n.cluster, name)
	return node, func(context.Context) (net.Conn, error) { return node.dial() }
}

func (n *fakeName) connect(cfg Config) *Client {
	cfg.Endpoints = []string{"nekoq.test:9313"}
	c, err := New(cfg)
	require.NoError(n.t, err)
	n.t.Cleanup(func() { require.NoError(n.t, c.Close()) })

	c.cfg.Dialer = func(ctx context.Context, address string) (net.Conn, error) {
		n.mu.Lock()
		machine := n.machines[address]
		n.mu.Unlock()
		if machine == nil {
			return nil, fmt.Errorf("no machine has the address %s", address)
		}
		return machine(ctx)
	}
	c.pool.lookUp = func(ctx context.Context, _ string) ([]netip.Addr, error) {
		n.mu.Lock()
		records, lookUp := n.records, n.lookUp
		n.mu.Unlock()
		if lookUp != nil {
			return records, lookUp(ctx)
		}
		return records, nil
	}
	return c
}

func refusingMachine(context.Context) (net.Conn, error) { return nil, syscall.ECONNREFUSED }

func deadMachine(ctx context.Context) (net.Conn, error) { return nil, hang(ctx) }

func frozenMachine(context.Context) (net.Conn, error) {
	conn, _ := wire.Pipe()
	return conn, nil
}

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// requireServedBy checks which node serves a read within the given time.
func requireServedBy(t *testing.T, c *Client, node string, timeout time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	out, err := c.read(ctx, mRead, nil)
	require.NoError(t, err)
	require.Equal(t, node, string(out))
}

func TestNameReachesItsLiveNode(t *testing.T) {
	rejecting := func(code errs.Code) func(*fakeName) dialFunc {
		return func(n *fakeName) dialFunc {
			node, machine := n.node("rejecting")
			set(&node.before, func(wire.Method) error { return errs.New(code, "injected") })
			return machine
		}
	}
	faults := map[string]func(*fakeName) dialFunc{
		"refusing":  func(*fakeName) dialFunc { return refusingMachine },
		"dead":      func(*fakeName) dialFunc { return deadMachine },
		"frozen":    func(*fakeName) dialFunc { return frozenMachine },
		"no leader": rejecting(errs.NoLeader),
		"starting":  rejecting(errs.NotReady),
		"stopping":  rejecting(errs.ShuttingDown),
	}

	for fault, faulty := range faults {
		for _, failFast := range []bool{false, true} {
			virtual.Run(t, fmt.Sprintf("%s, FailFast %t", fault, failFast), func(t *testing.T) {
				name := newFakeName(t)
				_, live := name.node("live")
				name.point(faulty(name), faulty(name), live)
				c := name.connect(Config{FailFast: failFast})

				requireServedBy(t, c, "live", time.Second)
				for range 5 { // later calls do not wait for the others again
					requireServedBy(t, c, "live", time.Millisecond)
					time.Sleep(time.Second)
				}
			})
		}
	}
}

func TestWriteAvoidsAnAddressThatIsCutOff(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		name := newFakeName(t)
		cutOff, first := name.node("cut off")
		cutOff.srv = wire.NewServer(cutOff.mux(), wire.ServerOptions{Behind: func() bool { return true }})
		live, second := name.node("live")
		name.point(first, first, deadMachine, second)

		_, err := name.connect(Config{FailFast: true}).write(t.Context(), mWrite, nil)
		require.NoError(t, err)
		require.Zero(t, cutOff.served.Load())
		require.EqualValues(t, 1, live.served.Load())
	})
}

// freezableConn loses all that it sends once it is frozen.
type freezableConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (c freezableConn) Write(b []byte) (int, error) {
	if c.frozen.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestNameLeavesNodesThatFreeze(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		name := newFakeName(t)
		first, _ := name.node("first")
		_, live := name.node("live")
		var frozen atomic.Bool
		freezable := func(context.Context) (net.Conn, error) {
			conn, err := first.dial()
			return freezableConn{conn, &frozen}, err
		}
		name.point(freezable, frozenMachine, live)
		c := name.connect(Config{})
		requireServedBy(t, c, "first", time.Second)

		frozen.Store(true)
		requireServedBy(t, c, "live", c.cfg.Timeout)
	})
}

func TestStreamMovesToAnotherAddressOfItsName(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		name := newFakeName(t)
		stopping, first := name.node("stopping")
		set(&stopping.before, func(wire.Method) error { return errs.New(errs.ShuttingDown, "injected") })
		_, live := name.node("live")
		name.point(first, deadMachine, live)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s, err := name.connect(Config{}).openStream(ctx, mWatch, true /* isWatch */, func() ([]byte, error) { return []byte{0}, nil })
		require.NoError(t, err)
		defer s.close()

		msg, err := s.recv(ctx)
		require.NoError(t, err)
		require.Equal(t, []byte{1}, msg)
	})
}

func TestNameFollowsItsRecords(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		name := newFakeName(t)
		c := name.connect(Config{})
		for i := range 10 {
			pod, machine := name.node(fmt.Sprint("pod ", i))
			name.point(refusingMachine, machine)
			requireServedBy(t, c, pod.name, 2*time.Second)

			if i%2 == 0 {
				pod.kill()
			} else { // its connection stays open
				set(&pod.before, func(wire.Method) error { return errs.New(errs.NoLeader, "injected") })
				defer pod.kill()
			}
		}
		require.LessOrEqual(t, len(*c.pool.endpoints.Load()), 7, "two addresses and five open connections")
	})
}

func TestNameOutlastsItsResolver(t *testing.T) {
	for message, lookUp := range map[string]func(context.Context) error{
		"no such host":  func(context.Context) error { return errors.New("no such host") },
		"no connection": hang,
	} {
		virtual.Run(t, message, func(t *testing.T) {
			name := newFakeName(t)
			a, first := name.node("a")
			_, second := name.node("b")
			name.point(first, second)
			c := name.connect(Config{})
			requireServedBy(t, c, "a", time.Second)

			name.breakResolver(lookUp)
			a.kill()
			requireServedBy(t, c, "b", time.Second)

			_, err := name.connect(Config{}).read(t.Context(), mRead, nil)
			require.True(t, ReachedNoServer(err), "%v", err)
			require.ErrorContains(t, err, "nekoq.test:9313: "+message)
		})
	}
}

func TestNameWarnsOnlyIfAllAddressesFail(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		name := newFakeName(t)
		node, live := name.node("live")
		name.point(refusingMachine, live)
		var log bytes.Buffer
		c := name.connect(Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		requireServedBy(t, c, "live", time.Millisecond)
		require.Empty(t, log.String())

		node.kill()
		_, err := c.read(t.Context(), mRead, nil)
		require.ErrorContains(t, err, "nekoq.test:9313 (192.0.2.1): connection refused")
		require.NoError(t, c.Close())
		require.Equal(t, 1, bytes.Count(log.Bytes(), []byte("cannot connect")), log.String())
	})
}

func TestTLSUsesTheName(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		serverNames := make(chan string, 1)
		name := newFakeName(t)
		name.point(func(context.Context) (net.Conn, error) {
			near, far := wire.Pipe()
			server := tls.Server(far, &tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
				serverNames <- hello.ServerName
				return nil, errors.New("injected")
			}})
			go func() { _ = server.Handshake() }()
			return near, nil
		})

		_, err := name.connect(Config{TLS: &tls.Config{}, FailFast: true}).read(t.Context(), mRead, nil)
		require.ErrorContains(t, err, "rejected the TLS connection")
		require.Equal(t, "nekoq.test", <-serverNames)
	})
}
