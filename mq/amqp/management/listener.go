// Package management serves the part of RabbitMQ's management API that common tools use.
//
// A Listener stores nothing, so any node serves any caller. It shares the AMQP listener's name in TLS settings,
// rules and limits, and is safe for concurrent use. Only the server's wiring and configuration import the package.
package management

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/mq"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/replica"
)

// DrainTimeout is how long running requests may take during the shutdown of a sole node.
const DrainTimeout = 5 * time.Second

const (
	requestTimeout = 15 * time.Second
	longTimeout    = 10 * time.Minute // for work that grows with the data
	maxHeaderBytes = 64 << 10
)

// Deps holds the dependencies of a Listener. All are required.
type Deps struct {
	Service    *mq.Service
	Replica    replica.Replica
	Gate       *operation.Gate
	Operations []*operation.Operation // of the running services
	Door       *doors.Door
	Admit      func() error // fails while the node takes no new work

	Auth auth.Authorizer
	// Identify authenticates the value of an Authorization header.
	Identify func(ctx context.Context, credentials, addr string) (auth.Principal, error)
	// ByCertificate authenticates the user that a client certificate names. Without one, the result has no name.
	ByCertificate func(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error)

	Node      Node
	Peers     mq.Peers
	ClusterID func() string
	Status    func(context.Context) (peerapi.Cluster, error)

	Version string // of the server
	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Listener is the management listener of one node.
type Listener struct {
	deps     Deps
	requests *prometheus.CounterVec

	server  *http.Server
	addr    net.Addr
	failed  chan error
	serving sync.WaitGroup
}

// Start opens the port and serves it.
func Start(d Deps, cfg Config) (*Listener, error) {
	port, err := d.Door.ListenToAll("mq.amqp.management.listen", cfg.Listen)
	if err != nil {
		return nil, err
	}

	l := &Listener{deps: d, addr: port.Addr(), failed: make(chan error, 1)}
	l.requests = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_amqp_management_requests_total", Help: "Requests to the RabbitMQ management API, by code (ok or the error code).",
	}, []string{"code"})
	l.requests.WithLabelValues("ok")
	d.Metrics.MustRegister(l.requests)

	l.server = &http.Server{
		Handler: l, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: time.Minute, IdleTimeout: 5 * time.Minute,
		MaxHeaderBytes: maxHeaderBytes, ErrorLog: slog.NewLogLogger(d.Logger.Handler(), slog.LevelDebug),
	}
	l.serving.Go(func() {
		if err := d.Door.ServeHTTP(l.server, port, l.writeError); !errors.Is(err, http.ErrServerClosed) {
			l.failed <- err
		}
	})
	return l, nil
}

// Addr returns the listen address.
func (l *Listener) Addr() net.Addr { return l.addr }

// Failed returns a channel that receives the error if the listener fails.
func (l *Listener) Failed() <-chan error { return l.failed }

// Drain closes the port, and waits for running requests until ctx ends.
func (l *Listener) Drain(ctx context.Context) error {
	if l.server.Shutdown(ctx) != nil {
		return l.server.Close()
	}
	return nil
}

// Stop closes the port and all remaining connections.
func (l *Listener) Stop(context.Context) error {
	_ = l.server.Close()
	l.serving.Wait()
	return nil
}

// ServeHTTP authenticates, rate-limits and serves a request.
func (l *Listener) ServeHTTP(w http.ResponseWriter, hr *http.Request) {
	caller, err := l.authenticate(hr)
	if err == nil {
		err = identifyConnection(w, hr, caller)
	}
	if err == nil {
		if delay := l.deps.Door.Rates.Early(&caller); delay > 0 {
			l.deps.Door.Rates.CloseIfRefused(w, &caller)
			defer limits.HoldBack(w, hr, delay)
			err = l.deps.Door.Rates.Rejection(&caller)
		} else {
			err = l.serve(auth.NewContext(hr.Context(), caller), w, hr)
		}
	}

	code := "ok"
	if err != nil {
		code = string(errs.CodeOf(err))
		l.writeError(w, hr, err)
	}
	l.requests.WithLabelValues(code).Inc()
}

// identifyConnection lists a client under a listener name of its own, because it has no AMQP connection.
func identifyConnection(w http.ResponseWriter, hr *http.Request, caller auth.Principal) error {
	caller.Door = "amqp-management"
	_, err := doors.IdentifyRequest(w, hr, &caller)
	return err
}

func (l *Listener) authenticate(hr *http.Request) (caller auth.Principal, err error) {
	ctx, cancel := context.WithTimeout(hr.Context(), requestTimeout)
	defer cancel()
	ctx = auth.NewContext(ctx, auth.Principal{Name: auth.Anonymous, Door: l.deps.Door.Name(), Addr: hr.RemoteAddr})

	credentials := hr.Header.Get("Authorization")
	if credentials == "" && hr.TLS != nil {
		caller, err = l.deps.ByCertificate(ctx, hr.TLS, hr.RemoteAddr)
	}
	if err == nil && caller.Name == "" {
		caller, err = l.deps.Identify(ctx, credentials, hr.RemoteAddr)
	}
	caller.Door = l.deps.Door.Name()
	caller.Addr = hr.RemoteAddr
	return caller, err
}

func (l *Listener) serve(ctx context.Context, w http.ResponseWriter, hr *http.Request) error {
	rt, unrouted := findRoute(hr)
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(rt.timeout, requestTimeout))
	defer cancel()

	r := &request{Request: hr, Deps: &l.deps, ctx: ctx, route: rt, w: w, query: hr.URL.Query(), host: hr.PathValue("vhost")}
	if err := r.require(auth.LoggedIn()); err != nil {
		return err
	}
	if unrouted != nil {
		return unrouted
	}
	if err := l.deps.Admit(); err != nil {
		return err
	}

	result, err := r.run()
	if r.sent {
		return nil
	}
	if err != nil {
		return err
	}
	return r.respond(result)
}
