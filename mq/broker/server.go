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

// readyStep is how long a start waits at a time, before it looks whether it is still wanted.
const readyStep = 100 * time.Millisecond

var errStopping = errs.New(errs.ShuttingDown, "the NATS listener is stopping")

// startServer makes the embedded server, with the routes of a cluster or alone.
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

	if !d.deps.InProcess {
		if err := d.listenForClients(srv); err != nil {
			srv.Shutdown()
			return err
		}
	}

	// What keeps the server from starting comes as a fatal line of the log, before Start returns.
	fatal := make(chan error, 1)
	srv.SetLoggerV2(&logger{log: d.log, started: time.Now(), health: &d.health, slowConsumers: d.metrics.slowConsumers, fail: func(err error) {
		select {
		case fatal <- err:
		default:
			d.fail(err)
		}
	}}, false, false, false)
	d.routes.server.Store(srv)
	srv.Start()
	ready := false
	for began := time.Now(); !ready && len(fatal) == 0; {
		if ready = srv.ReadyForConnections(readyStep); ready || len(fatal) > 0 {
			break
		}
		if d.ctx.Err() != nil { // a stop doesn't wait for a start
			fatal <- errStopping
		} else if time.Since(began) > readyTimeout {
			fatal <- errs.New(errs.Unavailable, "the NATS listener was not ready within %s", readyTimeout)
		}
	}
	if len(fatal) > 0 {
		return d.abortStart(srv, <-fatal)
	}
	fatal <- nil // what comes from now on ends the door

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
	d.deps.Service.RenewListening(true)
	return nil
}

// abortStart shuts down a server that has failed to start, and returns the cause.
func (d *Door) abortStart(srv *server.Server, cause error) error {
	if !d.deps.InProcess && strings.Contains(cause.Error(), "Can't start JetStream") {
		srv.AcceptLoop(make(chan struct{})) // Start has not come this far, and Shutdown waits for the loop to end
	}
	d.routes.server.Store(nil)
	srv.Shutdown()
	srv.WaitForShutdown()
	return cause
}

// keepBridge makes the bridge anew when a connection of it has ended: the server closes all of them
// when it gets other routes.
func (d *Door) keepBridge() {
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
			d.bridgeLost()
			retry := d.deps.Clock.NewTimer(readyStep)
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
		d.deps.Service.RenewListening(true)
	}
}

func (d *Door) bridgeLost() {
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

// preparePorts opens the fronts. It opens the server's port for MQTT for a moment, since nats-server does
// not say which setting has one that is taken.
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

	if d.deps.MQTT.Listen == "" {
		return nil
	}
	ln, err := d.deps.Door.Listen("mq.mqtt.listen", d.deps.MQTT.Listen)
	if err != nil {
		return err
	}
	return ln.Close()
}

// The folders of streams. nats-server deletes the streams of a server without routes when the
// same folder is started with them, so the two never share one (move.go).
const (
	folderAlone   = "alone"
	folderCluster = "cluster"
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
		JetStream:                  true, StoreDir: filepath.Join(d.deps.Folder, folderAlone), JetStreamMaxStore: d.cfg.StreamBytes, JetStreamMaxMemory: d.cfg.MemoryBytes,
		SyncAlways: d.cfg.SyncInterval == 0 && !d.deps.Temporary, SyncInterval: d.cfg.SyncInterval,
	}
	if len(routes) > 0 {
		id := d.deps.Cluster.ID()
		o.StoreDir = filepath.Join(d.deps.Folder, folderCluster)
		o.Routes, o.ConnectErrorReports, o.ReconnectErrorReports = routes, routeErrorEvery, routeErrorEvery
		o.CustomRouterAuthentication = &d.routes
		o.Cluster = server.ClusterOpts{
			Name: "nekoq-" + id, Host: loopback, Port: -1, Advertise: d.ownRouteAddr(), Username: routeUser, Password: id,
			NoAdvertise: true, PingInterval: routePing, MaxPingsOut: 2,
		}
		if secure := d.deps.Cluster.Secure(); secure != nil {
			o.Cluster.TLSConfig, o.Cluster.TLSTimeout = secure, greetingTimeout.Seconds()
		}
	}
	if d.deps.InProcess {
		return o, nil
	}
	o.LeafNode = server.LeafNodeOpts{Host: loopback, Port: -1, Username: internalUser, Password: d.access.secret} // for the bridge alone

	if d.tls != nil {
		o.AuthTimeout = (handshakeTime + time.Second).Seconds() // the handshake of clientListener counts towards it
	}

	if d.deps.WebSocket.Listen != "" {
		o.Websocket.Host, o.Websocket.Port = loopback, -1
		o.Websocket.TLSConfig, o.Websocket.NoTLS = d.tls, d.tls == nil
		o.Websocket.HandshakeTimeout = greetingTimeout
		o.Websocket.AllowedOrigins = d.deps.WebSocket.Origins
		o.Websocket.SameOrigin = len(d.deps.WebSocket.Origins) == 0 // web pages from elsewhere must not reach a door that asks for no identity
	}
	if d.deps.MQTT.Listen != "" {
		if o.MQTT.Host, o.MQTT.Port, err = splitAddress(d.deps.MQTT.Listen); err != nil {
			return nil, err
		}
		o.MQTT.TLSConfig, o.MQTT.TLSTimeout = d.tls, handshakeTime.Seconds()
	}
	return o, nil
}

const (
	loopback       = "127.0.0.1"
	routeUser      = "nekoq"
	maxHeaderBytes = 64 << 10 // beyond the largest message
	handshakeTime  = 10 * time.Second
	// routePing is how often a node asks another one whether it is there. One that has not answered
	// twice gets no more messages: the clients' requests would wait for it in vain.
	routePing = 2 * time.Second
)

// splitAddress gives host and port as nats-server takes them, which means -1 for any free
// port.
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

// clusterPoll is how often a node looks whether the members have changed.
const clusterPoll = time.Second
