package broker

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/errs"
	"nekoq/services/memory"
)

// readyPoll is how often startServer checks for cancellation while it waits for the server.
const readyPoll = 100 * time.Millisecond

var errStopping = errs.New(errs.ShuttingDown, "the NATS listener is stopping")

// startServer starts the embedded server and its bridge. Without routes, the server is standalone.
func (d *Door) startServer(routes []*url.URL) error {
	if err := d.preparePorts(len(routes) > 0); err != nil {
		return err
	}
	o, err := d.options(routes)
	if err != nil {
		return err
	}
	srv, err := server.NewServer(o)
	if err != nil {
		return errs.New(errs.Unavailable, "the NATS listener cannot start: %v", err).Wrap(err)
	}

	if err = checkPrivateFields(srv); err == nil && !d.deps.InProcess {
		err = d.listenForClients(srv)
	}
	if err != nil {
		srv.Shutdown()
		return err
	}

	// The server reports a failed start as a fatal log line, before Start returns.
	fatal := make(chan error, 1)
	srv.SetLoggerV2(&logger{log: d.log, started: time.Now(), health: &d.health, slowConsumers: d.metrics.slowConsumers, disconnect: d.access.disconnect, fail: func(err error) {
		select {
		case fatal <- err:
		default:
			d.fail(err)
		}
	}}, false /* debug */, false /* trace */, false /* sysTrace */)
	d.routes.server.Store(srv)
	srv.Start()
	ready := false
	for start := time.Now(); !ready && len(fatal) == 0; {
		if ready = srv.ReadyForConnections(readyPoll); ready || len(fatal) > 0 {
			break
		}
		if d.ctx.Err() != nil { // Stop must not wait for the start to finish
			fatal <- errStopping
		} else if time.Since(start) > readyTimeout {
			fatal <- errs.New(errs.Unavailable, "the NATS listener was not ready within %s", readyTimeout)
		}
	}
	if len(fatal) > 0 {
		return d.abortStart(srv, <-fatal)
	}
	fatal <- nil // fill the channel, so that later errors go to d.fail

	var b *bridge
	d.access.system.Store(srv.SystemAccount())
	if err = errors.Join(d.limitStore(srv, len(routes) > 0), importCalls(srv)); err == nil {
		b, err = openBridge(d, srv)
	}
	if err != nil {
		srv.Shutdown()
		srv.WaitForShutdown()
		return errs.New(errs.Internal, "the NATS listener cannot reach the embedded server: %v", err).Wrap(err)
	}
	d.mu.Lock()
	d.server, d.bridge = srv, b
	d.mu.Unlock()
	b.catchUp()
	d.deps.Service.RenewListening(true /* resubscribe */)
	return nil
}

// abortStart shuts down a server that has failed to start, and returns the cause.
func (d *Door) abortStart(srv *server.Server, cause error) error {
	if !d.deps.InProcess && strings.Contains(cause.Error(), "Can't start JetStream") {
		srv.AcceptLoop(make(chan struct{})) // Start never ran the loop, but Shutdown waits for it to end
	}
	d.routes.server.Store(nil)
	srv.Shutdown()
	srv.WaitForShutdown()
	return cause
}

// superviseBridge replaces the bridge when one of its connections closes. The server closes all of them
// when its routes are reloaded.
func (d *Door) superviseBridge() {
	for {
		select {
		case <-d.bridgeDown:
		case <-d.ctx.Done():
			return
		}

		d.mu.Lock()
		srv, old := d.server, d.bridge
		d.mu.Unlock()
		if srv == nil || old.isConnected() {
			continue
		}
		b, err := openBridge(d, srv)
		if err != nil {
			d.log.Warn("nats: cannot reach the embedded server; will retry", "error", err)
			d.notifyBridgeDown()
			retry := d.deps.Clock.NewTimer(readyPoll)
			<-retry.C()
			continue
		}

		d.mu.Lock()
		replaced := d.bridge == old
		if replaced {
			d.bridge = b
		}
		d.mu.Unlock()
		if !replaced { // the server was stopped meanwhile
			b.close()
			continue
		}
		old.close()
		b.catchUp()
		d.deps.Service.RenewListening(true /* resubscribe */)
	}
}

func (d *Door) notifyBridgeDown() {
	select {
	case d.bridgeDown <- struct{}{}:
	default:
	}
}

func (d *Door) stopServer() {
	d.routes.server.Store(nil)
	d.mu.Lock()
	srv, b := d.server, d.bridge
	d.server, d.bridge = nil, nil
	d.mu.Unlock()
	if srv != nil {
		b.close()
		srv.Shutdown()
		srv.WaitForShutdown()
	}
}

// preparePorts opens the ports that outlast a restart of the server.
func (d *Door) preparePorts(routed bool) error {
	if d.deps.InProcess {
		return nil
	}
	if err := d.openWebSocket(); err != nil {
		return err
	}
	if routed {
		if err := d.openRoutes(); err != nil {
			return err
		}
	}
	return d.openMQTT()
}

// The stream directories. nats-server deletes a standalone server's streams when it starts with routes on
// the same directory, so the two modes never share one (move.go).
const (
	standaloneDir = "alone"
	clusterDir    = "cluster"
)

// maxPending is how many bytes may wait for one connection before it is closed as a slow consumer:
// nats-server's default, or less in a process with little memory.
func (d *Door) maxPending() int64 {
	pending := int64(server.MAX_PENDING_SIZE)
	if limit := memory.Detect().Usable(); limit > 0 {
		pending = min(pending, limit/32)
	}
	return max(pending, 2*(d.deps.MaxPayload+maxHeaderBytes))
}

func (d *Door) options(routes []*url.URL) (*server.Options, error) {
	host, port, err := splitAddress(d.cfg.Listen)
	if err != nil {
		return nil, err
	}
	o := &server.Options{
		ServerName: d.deps.NodeID, Host: host, Port: port, DontListen: d.deps.InProcess,
		NoSigs: true, DisableJetStreamBanner: true, MaxConn: d.maxConns, MaxPayload: int32(d.deps.MaxPayload + maxHeaderBytes),
		MaxPending:                 d.maxPending(),
		CustomClientAuthentication: d.access,
		JetStream:                  true, StoreDir: filepath.Join(d.deps.Folder, standaloneDir),
		JetStreamMaxStore: d.cfg.StreamBytes, JetStreamMaxMemory: d.cfg.MemoryBytes,
		SyncAlways: d.cfg.SyncInterval == 0 && !d.deps.Temporary, SyncInterval: d.cfg.SyncInterval,
	}
	if len(routes) > 0 {
		id := d.deps.Cluster.ID()
		o.StoreDir = filepath.Join(d.deps.Folder, clusterDir)
		o.Routes, o.ConnectErrorReports, o.ReconnectErrorReports = routes, routeErrorEvery, routeErrorEvery
		o.CustomRouterAuthentication = &d.routes
		o.Cluster = server.ClusterOpts{
			Name: "nekoq-" + id, Host: loopback, Port: -1, Advertise: d.ownRouteAddr(), Username: routeUser, Password: id,
			NoAdvertise: true, PingInterval: routePingInterval, MaxPingsOut: 2,
		}
		if secure := d.deps.Cluster.Secure(); secure != nil {
			o.Cluster.TLSConfig, o.Cluster.TLSTimeout = secure, greetingTimeout.Seconds()
		}
	}
	if d.deps.InProcess {
		return o, nil
	}
	o.LeafNode = server.LeafNodeOpts{Host: loopback, Port: -1, Username: internalUser, Password: d.access.secret} // only for the bridge

	if d.tls != nil {
		o.AuthTimeout = (handshakeTimeout + time.Second).Seconds() // the handshake of clientListener counts towards it
	}

	if d.deps.WebSocket.Listen != "" {
		o.Websocket.Host, o.Websocket.Port = loopback, -1
		o.Websocket.TLSConfig, o.Websocket.NoTLS = d.tls, d.tls == nil
		o.Websocket.HandshakeTimeout = greetingTimeout
		o.Websocket.AllowedOrigins = d.deps.WebSocket.Origins
		// Other sites' pages must not reach a listener that may need no authentication.
		o.Websocket.SameOrigin = len(d.deps.WebSocket.Origins) == 0
	}
	if d.deps.MQTT.Listen != "" {
		o.MQTT.Host, o.MQTT.Port = loopback, -1 // only to enable MQTT; clients arrive through mqttListener
		o.JetStreamRequestQueueLimit = maxQueuedRequests
	}
	return o, nil
}

const (
	loopback         = "127.0.0.1"
	routeUser        = "nekoq"
	maxHeaderBytes   = 64 << 10 // allowed in addition to Deps.MaxPayload
	handshakeTimeout = 10 * time.Second
	// maxQueuedRequests replaces the server's 10,000, at which it drops all waiting JetStream requests. An MQTT
	// subscription makes one for each retained message.
	maxQueuedRequests = 1 << 20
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

func itoa(n int) string { return strconv.Itoa(n) }

// clusterPoll is how often a node checks for membership changes.
const clusterPoll = time.Second
