package doors

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"

	"nekoq/services/auth"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
)

// identity says whose a connection is.
type identity struct {
	listener, name, addr string // of the principal
	holder               string // see limits.HolderOf

	isHTTP        bool
	isOperator    bool // root's CLI, which always gets a place
	isReplacement bool // it takes over from another connection, and so needs no place of its own
	isNode        bool // another node of the cluster, which always gets a place and never loses it
}

func identityOf(p *auth.Principal) identity {
	return identity{listener: p.Door, name: p.Name, addr: p.Addr, holder: limits.HolderOf(p)}
}

// Identify records who uses a connection from Listen, so that it counts towards that user's share of the file
// descriptors and ends when the user is refused. Listeners call it after authentication. If the descriptors are
// nearly used up, it closes a connection of another user, or returns an error with which the listener must reject
// the client. It ignores connections that have no descriptor.
func Identify(conn net.Conn, p *auth.Principal) error {
	if c := acceptedConn(conn); c != nil && c.changesHands(p) {
		return c.identify(new(identityOf(p)))
	}
	return nil
}

// IdentifyRequest is Identify for the connection of an HTTP request, which belongs to its latest user. It always
// returns limits.HolderOf(p). After an error, the connection ends with the response, so a health check may be served.
func IdentifyRequest(w http.ResponseWriter, r *http.Request, p *auth.Principal) (holder string, err error) {
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	c := acceptedConn(conn)
	if c == nil {
		return limits.HolderOf(p), nil
	}

	if c.changesHands(p) {
		id := identityOf(p)
		id.isHTTP = true
		if err := c.identify(&id); err != nil {
			w.Header().Set("Connection", "close")
			return id.holder, err
		}
	}
	if id := c.identity.Load(); id != nil && id.name == p.Name && id.addr == p.Addr {
		return id.holder, nil // which saves an allocation
	}
	return limits.HolderOf(p), nil
}

// IdentifyNode records that a connection comes from another node of the cluster. It is never closed for a client.
func IdentifyNode(conn net.Conn) {
	_ = identifyConn(conn, &identity{isNode: true}) // a node always gets a place
}

func identifyConn(conn net.Conn, id *identity) error {
	if c := acceptedConn(conn); c != nil {
		return c.identify(id)
	}
	return nil
}

// WithConn returns the context for the HTTP requests of a connection, for IdentifyRequest. ServeHTTP does that itself.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// acceptedConn returns the connection that a Door accepted, from under its wrappers, or nil if there is none.
func acceptedConn(conn net.Conn) *limitedConn {
	for {
		switch c := conn.(type) {
		case *limitedConn:
			return c
		case *tls.Conn:
			conn = c.NetConn()
		case *tlsdoor.Plain:
			conn = c.Conn
		case interface{ Unwrap() net.Conn }:
			conn = c.Unwrap()
		default:
			return nil
		}
	}
}

// changesHands reports whether a request of p gives the connection a new identity. A request without credentials,
// such as a login, leaves a user's connection with that user.
func (c *limitedConn) changesHands(p *auth.Principal) bool {
	id := c.identity.Load()
	if id == nil {
		return true
	}
	if id.name == p.Name {
		return id.addr != p.Addr
	}
	return p.Name != auth.Anonymous
}

func (c *limitedConn) identify(id *identity) error { return c.door.guard.files.assign(c, id) }

// Read notes that the connection is not idle.
func (c *limitedConn) Read(b []byte) (int, error) {
	n, err := c.TCPConn.Read(b)
	if n > 0 {
		c.readAt.Store(link.Nano())
	}
	return n, err
}

func (c *limitedConn) lastRead() int64 { return c.readAt.Load() }

func (c *limitedConn) evict() {
	c.door.guard.files.releaseSocket(c)
	c.closeSocket()
}

// closeSocket ends the connection under its server, which then fails to read, and calls Close.
func (c *limitedConn) closeSocket() { _ = c.TCPConn.Close() }
