package doors

import (
	"crypto/tls"
	"net"

	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
)

// UseTLS enables TLS according to k's settings. It must be called before the first Listen, because
// ports that are already open stay plaintext.
func (g *Guard) UseTLS(k *tlsdoor.Keeper) { g.tls = k }

// unwrapConn removes all wrappers that have an Unwrap method.
func unwrapConn(c net.Conn) net.Conn {
	for {
		w, ok := c.(interface{ Unwrap() net.Conn })
		if !ok {
			return c
		}
		c = w.Unwrap()
	}
}

// TLSState returns the TLS state of a connection from Listen, or nil if it is plaintext.
func TLSState(c net.Conn) *tls.ConnectionState {
	tlsConn, ok := unwrapConn(c).(*tls.Conn)
	if !ok {
		return nil
	}
	return new(tlsConn.ConnectionState())
}

// CheckTLS returns an error if a connection from ListenToAll is plaintext although its port requires TLS.
func CheckTLS(c net.Conn) error {
	if _, plain := unwrapConn(c).(*tlsdoor.Plain); plain {
		return errNeedsTLS
	}
	return nil
}

var errNeedsTLS = errs.New(errs.Forbidden,
	"this port requires TLS: use https:// or the client's TLS settings, and trust the server's CA, ca.pem under its data directory (nekoq: --ca FILE, or NEKOQ_CA)")
