// Package grpclistener provides the common parts of the services' gRPC listeners: the port,
// authentication, rate limits and shutdown.
//
// A Listener is safe for concurrent use after Listen.
package grpclistener

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"

	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/grpcserver"
	"nekoq/services/limits"
)

// Name identifies these listeners in TLS settings, rules, the audit log and the list of clients.
const Name = "grpc"

const (
	// DrainTimeout is how long calls in progress get during shutdown, unless the node chooses a longer time.
	DrainTimeout = 5 * time.Second
	// requestTimeout applies to calls without a deadline, except streams.
	requestTimeout = 30 * time.Second
)

// Deps holds the dependencies of a Listener. All are required.
type Deps struct {
	Door *doors.Door

	// Identify authenticates the value of an Authorization header, which may be empty.
	Identify func(ctx context.Context, credentials, addr string) (auth.Principal, error)
	// CertificateUser returns the user that a client certificate names, or "". ByCertificate
	// authenticates that user.
	CertificateUser func(*tls.ConnectionState) (string, auth.Shown)
	ByCertificate   func(ctx context.Context, user string, certificate auth.Shown, addr string) (auth.Principal, error)

	Logger *slog.Logger
}

// Listener is a gRPC server and its port.
type Listener struct {
	deps    Deps
	server  *grpcserver.Server
	ln      net.Listener
	failed  chan error
	serving sync.WaitGroup
}

// New returns a listener. It overrides the options for timeouts, memory, logging and the principal.
func New(d Deps, opts grpcserver.Options) *Listener {
	l := &Listener{deps: d, failed: make(chan error, 1)}
	opts.Limits = func(string) time.Duration { return requestTimeout }
	opts.Room, opts.Requests, opts.Logger, opts.Principal = d.Door.Memory, d.Door.Requests, d.Logger, l.peerOf
	l.server = grpcserver.New(opts)
	return l
}

// RegisterService implements grpc.ServiceRegistrar. It must be called before Listen, which starts serving.
func (l *Listener) RegisterService(desc *grpc.ServiceDesc, impl any) {
	l.server.RegisterService(desc, impl)
}

// Listen opens the port and serves it. Errors name the setting that holds the address.
func (l *Listener) Listen(setting, address string) (err error) {
	if l.ln, err = l.deps.Door.ListenToAll(setting, address); err != nil {
		return err
	}

	l.serving.Go(func() {
		if err := l.server.Serve(l.ln); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			l.failed <- err
		}
	})
	return nil
}

// peerOf returns a connection's principal, which is anonymous unless a client certificate names a user.
func (l *Listener) peerOf(c net.Conn) auth.Principal {
	user, certificate := l.deps.CertificateUser(doors.TLSState(c))
	return auth.Principal{Name: cmp.Or(user, auth.Anonymous), Shown: certificate, Door: Name, Addr: c.RemoteAddr().String()}
}

// authenticate identifies the caller by its metadata, or else by its certificate. With an error it
// returns an anonymous caller.
func (l *Listener) authenticate(ctx context.Context) (caller auth.Principal, err error) {
	peer := auth.FromContext(ctx)
	if credentials, _ := grpcserver.Header(ctx, "authorization"); credentials != "" || peer.Name == auth.Anonymous {
		caller, err = l.deps.Identify(ctx, credentials, peer.Addr)
	} else {
		caller, err = l.deps.ByCertificate(ctx, peer.Name, peer.Shown, peer.Addr)
	}

	if err != nil {
		caller = auth.Principal{}
	}
	caller.Name, caller.Door, caller.Addr = cmp.Or(caller.Name, auth.Anonymous), Name, peer.Addr
	return caller, err
}

// Begin authenticates a call and applies the rate limits. It returns the context for the operation.
func (l *Listener) Begin(ctx context.Context) (context.Context, error) {
	caller, err := l.authenticate(ctx)

	pause, allowed := l.deps.Door.Rates.Of(caller).Take()
	if pause > 0 {
		limits.Pause(ctx, pause)
	}
	if !allowed {
		return nil, l.deps.Door.Rates.Rejection(&caller)
	}
	if err != nil {
		return nil, err
	}

	if err := grpcserver.AdmitClient(ctx, caller); err != nil {
		return nil, err
	}
	return auth.NewContext(ctx, caller), nil
}

// Authenticate returns a context with the caller. Unlike Begin, it applies no rate limit.
func (l *Listener) Authenticate(ctx context.Context) (context.Context, error) {
	caller, err := l.authenticate(ctx)
	return auth.NewContext(ctx, caller), err
}

// Addr returns the listen address.
func (l *Listener) Addr() net.Addr { return l.ln.Addr() }

// Clients calls fn for each connection, with the caller of its latest request.
func (l *Listener) Clients(fn func(p auth.Principal, since time.Time)) { l.server.Clients(fn) }

// Reconnect makes the matching clients reconnect, ends their subscriptions, and returns the number of clients.
func (l *Listener) Reconnect(match func(p auth.Principal) bool) int { return l.server.Reconnect(match) }

// Failed returns a channel that receives the error if serving stops unexpectedly.
func (l *Listener) Failed() <-chan error { return l.failed }

// Drain closes the port, ends subscriptions and lets other calls finish until ctx ends.
func (l *Listener) Drain(ctx context.Context) error {
	stop := context.AfterFunc(ctx, l.server.Stop)
	defer stop()
	l.server.GracefulStop()
	return nil
}

// Stop closes the port and all remaining connections.
func (l *Listener) Stop(context.Context) error {
	l.server.Stop()
	_ = l.ln.Close() // already closed, unless Serve never started
	l.serving.Wait()
	return nil
}
