package broker

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/clientauth"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/filter"
	"nekoq/mq/broker/internal/proxy"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/errs"
)

// supervisor owns the embedded server and its streams. It starts and stops the server (server.go), keeps
// its routes in line with the cluster (cluster.go), moves streams into the cluster (custody.Mover), keeps them
// replicated (peers.go), restarts the server after a failed write (restart.go) and keeps the disk reserve (space.go).
type supervisor struct {
	running *bridge.Running
	deps    Deps
	cfg     Config
	log     *slog.Logger
	secret  string // the password of the broker's internal connections

	holds    *replicas.Holds
	listener *filter.Listener
	access   *clientauth.Control
	bridges  *bridge.Keeper

	monitor     *replicas.Monitor
	parking     *custody.Parking
	name        string // of the server while it has routes
	stopMove    func() // ends the move into the cluster, if there is one
	routes      *proxy.Routes
	routesPort  int // as advertised
	reservedFDs int

	readReplica atomic.Bool // the server runs without JetStream; see voters.go

	mesh   atomic.Pointer[meshTarget] // nil outside a cluster
	health streamHealth
	space  streamSpace
	failed chan error

	ctx context.Context // canceled when the broker drains
	wg  sync.WaitGroup
}

func (s *supervisor) inCluster() bool { return s.deps.Cluster != nil && !s.deps.InProcess }

// start starts a standalone server. In a cluster it only chooses the route port, and supervise starts the
// server once the other nodes' route addresses are known.
func (s *supervisor) start() error {
	s.reserveFDs()
	if s.inCluster() {
		return s.chooseRoutesPort()
	}

	if err := s.startServer(nil); err != nil && !s.retryIfDiskFull(err) {
		return err
	}
	return nil
}

// supervise starts the background work, which lasts until the broker drains.
func (s *supervisor) supervise() {
	if s.inCluster() {
		s.wg.Go(s.followCluster)
		keeper := &replicas.Keeper{Monitor: s.monitor, Holds: s.holds, Log: s.log}
		s.wg.Go(func() { keeper.Run(s.ctx) })
		s.wg.Go(s.watchForPurges)
	} else {
		s.wg.Go(s.superviseStandalone)
	}
	s.wg.Go(s.followDisk)
	s.wg.Go(s.watchWrites)
}

// stop waits for the background work, and stops the server. The broker must have drained.
func (s *supervisor) stop() {
	s.wg.Wait()
	s.stopServer()
	s.routes.Close()
	s.listener.CloseWebSocket()
	s.deps.Door.Return(s.reservedFDs)
}

// reserveFDs reserves file descriptors for unauthenticated connections on the route port, which has two handshake
// pools, one for members and one for other addresses. Clients share the descriptors of all listeners.
func (s *supervisor) reserveFDs() {
	if !s.inCluster() {
		return
	}

	clients := s.cfg.MaxConnections
	available := s.deps.Door.Reserve(clients + proxy.MaxRouteFDs)
	s.reservedFDs = min(s.routes.InitPools(available, clients), available)
	s.deps.Door.Return(available - s.reservedFDs)
}

// ready returns nil while the listener can serve clients.
func (s *supervisor) ready() error {
	b := s.running.CurrentBridge()
	switch {
	case b == nil && s.health.disabled.Load():
		return errs.New(errs.StorageFull, "the NATS listener cannot write its files; free some disk space")
	case b == nil:
		return errs.New(errs.Unavailable, "the NATS listener is not open; it waits up to %s for the other nodes", routesWait)
	case !b.IsReady():
		return errs.New(errs.Unavailable, "the NATS listener is not connected to the topics yet")
	}

	if m := s.mesh.Load(); m != nil {
		return m.check(b, s.deps.Clock.Now())
	}
	return nil
}

func (s *supervisor) fail(err error) {
	select {
	case s.failed <- err:
	default:
	}
}
