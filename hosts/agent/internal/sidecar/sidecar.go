// Package sidecar lets apps call services through loopback ports, one for each service that an app
// uses. It resolves the service, adds the app's access token, balances and retries. Only root and the app's
// own users may call.
//
// Ports and tokens are kept on disk, and instances in the cache of the client
// (client.NamingConfig.CacheDir), so the sidecar also starts while the cluster is down.
//
// A Sidecar is safe for concurrent use. Only the agent imports it.
package sidecar

import (
	"cmp"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"nekoq/client"
	"nekoq/hosts/agent/internal/relay"
	"nekoq/hosts/agent/internal/sockowner"
	"nekoq/hosts/api"
	"nekoq/services/errs"
)

// Options configure a Sidecar.
type Options struct {
	Dir    string // for the file of ports and tokens; created if it is missing
	Client *client.Client
	Logger *slog.Logger
}

// Sidecar serves the loopback ports of all apps on a host.
type Sidecar struct {
	cluster    cluster
	logger     *slog.Logger
	store      *store
	transports transports
	ownerOf    func(net.Conn) (uid int, err error)

	mu     sync.Mutex
	routes map[routeKey]*route // nil after Close
}

// routeKey identifies the route from an app to a service.
type routeKey struct {
	app     api.AppRef
	service string
}

// relaxGC trades about 20 MiB under load for less CPU time for each request. The agent's heap
// is so small that by default it would be collected every few hundred requests.
var relaxGC = sync.OnceFunc(func() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
})

// New returns a sidecar that listens on no port yet.
func New(o Options) (*Sidecar, error) {
	return open(o.Dir, clusterClient{o.Client}, cmp.Or(o.Logger, slog.New(slog.DiscardHandler)))
}

func open(dir string, c cluster, logger *slog.Logger) (*Sidecar, error) {
	store, err := openStore(dir, logger)
	if err != nil {
		return nil, err
	}
	transports := newTransports((&net.Dialer{Timeout: dialTimeout}).DialContext)
	return &Sidecar{cluster: c, logger: logger, store: store, transports: transports, ownerOf: sockowner.Peer, routes: map[routeKey]*route{}}, nil
}

// Serve opens a port for each service in uses, closes the app's other ports, and returns environment
// variables such as ORDERS_URL. It is idempotent and does not wait for the cluster. Calls are
// traced unless telemetry is nil. All calls for an app must pass the same users and telemetry.
//
// A port stays the same across restarts of the agent, unless another program has taken it meanwhile.
func (s *Sidecar) Serve(app api.AppRef, uses []string, users Users, telemetry *relay.App) (env map[string]string, err error) {
	app.Area = cmp.Or(app.Area, api.DefaultArea)
	services := map[string]string{} // by variable
	for _, service := range uses {
		name := variableName(service)
		if other, ok := services[name]; ok && other != service {
			return nil, errs.New(errs.InvalidArgument, "uses: %q and %q both give the variable %s; rename one of the services", other, service, name)
		}
		services[name] = service
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.routes == nil {
		return nil, errs.New(errs.ShuttingDown, "the agent is shutting down")
	}

	env = make(map[string]string, len(services))
	for name, service := range services {
		key := routeKey{app, service}
		if s.routes[key] == nil {
			r, err := s.openRoute(key, users, telemetry)
			if err != nil {
				return nil, err
			}
			s.routes[key] = r
			relaxGC()
		}
		env[name] = s.routes[key].url
	}
	s.retain(app, uses)
	return env, nil
}

// ListenTelemetry listens on a port that stays the same like those of Serve, and is none of them.
func (s *Sidecar) ListenTelemetry() (net.Listener, error) {
	ln, _, err := s.store.listen(routeKey{service: "(telemetry)"})
	return ln, err
}

// Remove closes the ports of an app and deletes its tokens.
func (s *Sidecar) Remove(app api.AppRef) {
	app.Area = cmp.Or(app.Area, api.DefaultArea)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.routes != nil {
		s.retain(app, nil)
	}
}

// retain closes and forgets the routes of an app to all services but these.
func (s *Sidecar) retain(app api.AppRef, services []string) {
	unused := func(key routeKey) bool { return key.app == app && !slices.Contains(services, key.service) }
	for key, r := range s.routes {
		if unused(key) {
			r.close()
			delete(s.routes, key)
		}
	}
	if err := s.store.deleteFunc(unused); err != nil {
		s.logger.Warn("cannot delete unused sidecar ports and tokens", "app", app.String(), "error", err)
	}
}

// Close closes all ports and interrupts the requests in progress. The files remain.
func (s *Sidecar) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.routes {
		r.close()
	}
	s.routes = nil
	s.transports.http1.CloseIdleConnections()
	s.transports.http2.CloseIdleConnections()
}

// variableName returns ORDER_API_URL for order-api.
func variableName(service string) string {
	return strings.Map(func(r rune) rune {
		if ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') {
			return r
		}
		return '_'
	}, strings.ToUpper(service)) + "_URL"
}
