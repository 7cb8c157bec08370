package broker

import (
	"cmp"
	"errors"
	"math"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/filter"
	"nekoq/mq/broker/internal/proxy"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

// readyPoll is how often startServer checks for cancellation while it waits for the server.
const readyPoll = 100 * time.Millisecond

var errStopping = errs.New(errs.ShuttingDown, "the NATS listener is stopping")

// startServer starts the embedded server and its bridge. Without routes, the server is standalone.
func (s *supervisor) startServer(routes []*url.URL) error {
	if err := s.preparePorts(len(routes) > 0); err != nil {
		return err
	}
	o, err := s.options(routes)
	if err != nil {
		return err
	}
	srv, err := custody.NewServer(o, s.log)
	if err != nil {
		return errs.New(errs.Unavailable, "the NATS listener cannot start: %v", err).Wrap(err)
	}

	if err = natsserver.CheckFields(srv); err == nil && !s.deps.InProcess {
		err = s.listener.ListenForClients(srv)
	}
	if err != nil {
		srv.Shutdown()
		return err
	}

	// The server reports a failed start as a fatal log line, before Start returns.
	fatal := make(chan error, 1)
	srv.SetLoggerV2(&embedded.Logger{Log: s.log, Started: time.Now(), OnError: s.health.suspect, Fail: func(err error) {
		select {
		case fatal <- err:
		default:
			s.fail(err)
		}
	}}, false /* debug */, false /* trace */, false /* sysTrace */)
	s.access.SetServer(srv)
	s.running.SetStarted(srv)
	stored := natsserver.StoredStreams(o.StoreDir)
	srv.Start()
	for start := time.Now(); len(fatal) == 0 && !srv.ReadyForConnections(readyPoll); {
		switch {
		case len(fatal) > 0:
		case s.ctx.Err() != nil: // Stop must not wait for the start to finish
			fatal <- errStopping
		case time.Since(start) > readyTimeout:
			fatal <- errs.New(errs.Unavailable, "the NATS listener was not ready within %s", readyTimeout)
		}
	}
	if len(fatal) > 0 {
		s.running.SetStarted(nil)
		natsserver.ShutdownAfterFailedStart(srv)
		return <-fatal
	}
	fatal <- nil // fill the channel, so that later errors go to s.fail

	var b *bridge.Bridge
	if err = errors.Join(s.limitStore(srv, len(routes) > 0), bridge.ImportCalls(srv)); err == nil {
		b, err = s.bridges.Open(srv)
	}
	if err != nil {
		s.running.SetStarted(nil)
		embedded.ShutDown(srv)
		return errs.New(errs.Internal, "the NATS listener cannot reach the embedded server: %v", err).Wrap(err)
	}
	if len(routes) == 0 {
		s.parking.Unpark(s.ctx, b.Conn, false /* forMove */)
		b.Unloaded = custody.NotLoaded(srv, stored)
	}
	b.StoreDir = o.StoreDir
	b.WithPlaceholder = custody.WithPlaceholder(o.StoreDir)
	s.running.SetBridge(b)
	b.CatchUp()
	s.deps.Service.RenewListening(true /* resubscribe */)
	return nil
}

func (s *supervisor) stopServer() {
	s.listener.CloseNATSPort()
	s.running.SetStarted(nil)
	if b := s.running.RemoveBridge(); b != nil {
		b.Close()
		embedded.ShutDown(b.Server)
	}
}

// preparePorts opens the ports that outlast a restart of the server.
func (s *supervisor) preparePorts(routed bool) error {
	if s.deps.InProcess {
		return nil
	}
	if err := s.listener.OpenWebSocket(); err != nil {
		return err
	}
	if routed {
		return s.openRoutes()
	}
	return nil
}

// maxPending is how many bytes may wait for one connection before it is closed as a slow consumer:
// nats-server's default, or less in a process with little memory.
func maxPending(maxPayload int64) int64 {
	pending := int64(server.MAX_PENDING_SIZE)
	if limit := memory.Detect().Usable(); limit > 0 {
		pending = min(pending, limit/32)
	}
	return max(pending, 2*(maxPayload+maxHeaderBytes))
}

func (s *supervisor) options(routes []*url.URL) (*server.Options, error) {
	host, port, err := splitAddress(s.cfg.Listen)
	if err != nil {
		return nil, err
	}
	o := &server.Options{
		ServerName: s.deps.NodeID, Host: host, Port: port, DontListen: s.deps.InProcess,
		NoSigs: true, DisableJetStreamBanner: true, MaxPayload: int32(s.deps.MaxPayload + maxHeaderBytes),
		MaxConn:                    math.MaxInt32, // the listener applies the limit, once it knows the user
		MaxPending:                 maxPending(s.deps.MaxPayload),
		CustomClientAuthentication: s.access,
		JetStream:                  !s.readReplica.Load(), StoreDir: filepath.Join(s.deps.Folder, custody.StandaloneDir),
		JetStreamMaxStore: s.cfg.StreamBytes, JetStreamMaxMemory: s.cfg.MemoryBytes,
		SyncAlways: s.cfg.SyncInterval == 0 && !s.deps.Temporary, SyncInterval: s.cfg.SyncInterval,
		// New replicas need the positions in sources. They would be stale after a crash, unless the stream returns to its snapshot.
		FeatureFlags: map[string]bool{server.FeatureFlagJsSnapshotSources: s.cfg.SyncInterval == 0},
	}
	if len(routes) > 0 {
		id := s.deps.Cluster.ID()
		o.ServerName = s.name
		o.StoreDir = filepath.Join(s.deps.Folder, custody.ClusterDir)
		o.Routes = routes
		o.ConnectErrorReports = embedded.RouteErrorEvery
		o.ReconnectErrorReports = embedded.RouteErrorEvery
		o.CustomRouterAuthentication = s.routes
		o.Tags = []string{custody.NodeTag(s.deps.NodeID)}
		o.Cluster = server.ClusterOpts{
			Name: "nekoq-" + id, Host: embedded.Loopback, Port: -1, Advertise: s.ownRouteAddr(), Username: embedded.RouteUser, Password: id,
			NoAdvertise: true, PingInterval: routePingInterval, MaxPingsOut: 2,
			PoolSize: 1, // all clients are in one account, so further routes would carry only pings
		}
		if secure := s.deps.Cluster.Secure(); secure != nil {
			o.Cluster.TLSConfig = secure
			o.Cluster.TLSTimeout = proxy.GreetingTimeout.Seconds()
		}
	}
	if s.deps.InProcess {
		return o, nil
	}
	o.LeafNode = server.LeafNodeOpts{Host: embedded.Loopback, Port: -1, Username: embedded.InternalUser, Password: s.secret} // only for the bridge
	// The listener's TLS handshake counts towards it.
	o.AuthTimeout = (filter.HandshakeTimeout + time.Second).Seconds()

	if s.deps.WebSocket.Listen != "" {
		o.Websocket.Host = embedded.Loopback
		o.Websocket.Port = -1
		o.Websocket.TLSConfig = s.listener.TLSConfig()
		o.Websocket.NoTLS = s.listener.TLSConfig() == nil
		o.Websocket.HandshakeTimeout = proxy.GreetingTimeout
		o.Websocket.AllowedOrigins = s.deps.WebSocket.Origins
		// Other sites' pages must not reach a listener that may need no authentication.
		o.Websocket.SameOrigin = len(s.deps.WebSocket.Origins) == 0
	}
	return o, nil
}

const (
	maxHeaderBytes = 64 << 10 // allowed in addition to Deps.MaxPayload
	// routePingInterval is how often nodes ping each other. A node that misses two pings gets no more
	// messages, so that clients' requests do not wait for it in vain.
	routePingInterval = 2 * time.Second
)

// splitAddress splits addr into host and port for nats-server's options, in which -1 selects any free port.
func splitAddress(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err == nil {
		port, err = strconv.Atoi(text)
	}
	if err != nil {
		return "", 0, errs.Invalid("listen", addr, "host:port").Wrap(err)
	}
	return cmp.Or(host, "0.0.0.0"), cmp.Or(port, -1), nil
}

// clusterPoll is how often a node checks for membership changes.
const clusterPoll = time.Second

// chooseRoutesPort determines the route port to advertise. A fixed port is opened only when there are
// other nodes. Port 0 selects any free port, which must be opened now to learn its number.
func (s *supervisor) chooseRoutesPort() (err error) {
	if _, s.routesPort, err = splitAddress(s.cfg.Routes.Listen); err != nil || s.routesPort > 0 {
		return err
	}
	if err := s.openRoutes(); err != nil {
		return err
	}
	s.routesPort = s.routes.Addr().(*net.TCPAddr).Port
	return nil
}

// openRoutes opens the port, if it is not open yet.
func (s *supervisor) openRoutes() error {
	if s.routes.Addr() != nil {
		return nil
	}
	listener, err := s.deps.Door.ListenToForward("mq.nats.routes.listen", s.cfg.Routes.Listen, 0)
	if err == nil {
		s.routes.Open(listener)
	}
	return err
}

// parkAndStop stops the server for a change of its mode. No write is acknowledged after its stream was parked.
func (s *supervisor) parkAndStop() {
	b := s.running.CurrentBridge()
	if b == nil || b.Server.JetStreamIsClustered() {
		s.stopServer()
		return
	}
	streams := func() []server.StreamDetail { return replicas.LocalStreams(b.Server, server.JSzOptions{}) }
	if slices.ContainsFunc(streams(), func(d server.StreamDetail) bool { return d.Config.Storage == server.MemoryStorage }) {
		defer s.holds.HoldAll(s.ctx)()
	}

	b = s.running.RemoveBridge() // first, so that the keeper resumes no interest retention
	s.parking.ParkAll(s.ctx, b.Conn, streams())
	s.listener.CloseNATSPort()
	s.running.SetStarted(nil)
	b.Close()
	embedded.ShutDown(b.Server)
}
