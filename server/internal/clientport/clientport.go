// Package clientport is the listener for the SDKs, the CLI and agents, which the settings call native.
package clientport

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"nekoq/internal/handoff"
	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// Listener serves a wire.Server on a TCP port, on in-process connections, or both. It is safe for concurrent use.
type Listener struct {
	*wire.Server
	door      *doors.Door
	limit     *doors.ConnLimit
	isAuthOff func() bool
	failed    chan error
	http      atomic.Pointer[handoff.Listener] // nil before Listen

	mu      sync.Mutex // orders Dial before Drain
	stopped bool
	wg      sync.WaitGroup
}

// New returns a listener that accepts only in-process connections until Listen is called.
func New(mux *wire.Mux, opts wire.ServerOptions, door *doors.Door, isAuthOff func() bool) *Listener {
	l := &Listener{door: door, isAuthOff: isAuthOff, failed: make(chan error, 1)}
	l.limit = door.NewConnLimit("native.max_connections", opts.Limits.MaxConns)
	opts.Divert = l.divert
	opts.Admit = l.admit
	l.Server = wire.NewServer(mux, opts)
	return l
}

// cliAgent is the name that the command nekoq gives itself in the handshake.
const cliAgent = "nekoq-cli"

// admit applies native.max_connections. Root's CLI passes that limit, rate limits and blocks, because it is the
// means to end an incident, and to lift a block. Without authentication, every CLI passes the limit of connections.
func (l *Listener) admit(conn net.Conn, p *auth.Principal, agent string) (wire.Admission, error) {
	if _, isInternal := conn.(InternalConn); isInternal {
		return wire.Admission{}, nil
	}
	if p.Name == accesstable.Root && agent == cliAgent {
		return wire.Admission{Release: l.limit.AdmitOperator(conn, p), IgnoresRates: true}, nil
	}
	if agent == cliAgent && l.isAuthOff() {
		return wire.Admission{Release: l.limit.AdmitOperator(conn, p)}, nil
	}

	release, err := l.limit.Admit(conn, p)
	return wire.Admission{Release: release}, err
}

// Listen opens the TCP port and serves it in the background.
func (l *Listener) Listen(address string) error {
	ln, err := l.door.ListenToAll("native.listen", address)
	if err != nil {
		return err
	}

	l.http.Store(handoff.NewListener(ln.Addr()))
	l.wg.Go(func() {
		if err := l.Serve(ln); err != nil {
			l.failed <- err
		}
	})
	return nil
}

// Addr returns the address of the port, or nil if none is open.
func (l *Listener) Addr() net.Addr {
	if ln := l.http.Load(); ln != nil {
		return ln.Addr()
	}
	return nil
}

// Failed receives an error if the port can no longer accept connections.
func (l *Listener) Failed() <-chan error { return l.failed }

// InternalConn is the server's end of a connection from a component of the node, which needs no credentials.
type InternalConn struct {
	net.Conn
	Component string
}

// Dial opens an in-process connection, which must authenticate like any other.
func (l *Listener) Dial() (net.Conn, error) {
	return l.dial(func(server net.Conn) net.Conn { return server })
}

// DialInternal opens an in-process connection that the server sees as an InternalConn.
func (l *Listener) DialInternal(component string) (net.Conn, error) {
	return l.dial(func(server net.Conn) net.Conn { return InternalConn{server, component} })
}

func (l *Listener) dial(wrap func(server net.Conn) net.Conn) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		return nil, errs.New(errs.ShuttingDown, "this node is stopping")
	}
	client, server := wire.Pipe()
	l.wg.Go(func() { l.ServeConn(wrap(server)) })
	return client, nil
}

// Drain rejects new connections and waits for the requests in progress.
func (l *Listener) Drain(ctx context.Context) error {
	l.mu.Lock()
	l.stopped = true
	l.mu.Unlock()
	return l.Shutdown(ctx)
}

// Stop waits for the listener's goroutines. It must follow Drain.
func (l *Listener) Stop(context.Context) error {
	l.wg.Wait()
	return nil
}
