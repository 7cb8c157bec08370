// Package authn chooses how a listener authenticates a caller: by token or password, client certificate, or host key.
package authn

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"

	hostsapi "nekoq/hosts/api"
	"nekoq/server/internal/clientport"
	"nekoq/services/access"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
)

// Authenticator identifies callers. It is safe for concurrent use.
type Authenticator struct {
	Access *access.Service
	TLS    *tlsdoor.Keeper
	// ByHostKey verifies the key of an agent. Only the client port accepts one.
	ByHostKey func(ctx context.Context, key hostsapi.HostKey, addr string) (auth.Principal, error)
}

// CertificateUser returns the user that the client certificate names and the credential that it represents.
// The user is "" if there is none.
func (a *Authenticator) CertificateUser(state *tls.ConnectionState) (string, auth.Shown) {
	user := a.TLS.User(state)
	if user == "" {
		return "", auth.Shown{}
	}
	return user, access.ShownCertificate(state.PeerCertificates[0])
}

// ByCertificate authenticates a caller by the client certificate alone. It returns a zero Principal if the
// certificate names no user.
func (a *Authenticator) ByCertificate(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error) {
	user, credential := a.CertificateUser(state)
	if user == "" {
		return auth.Principal{}, nil
	}
	return a.Access.ByCertificate(ctx, user, credential, addr)
}

// HTTP authenticates a request to the HTTP listener. The certificate of a deleted user is ignored, so that a
// browser that has one installed can still log in.
func (a *Authenticator) HTTP(r *http.Request) (auth.Principal, error) {
	p, err := a.Access.IdentifyRequest(r)
	if err != nil || p.Name != auth.Anonymous || r.TLS == nil {
		return p, err
	}
	who, err := a.ByCertificate(r.Context(), r.TLS, r.RemoteAddr)
	if who.Name == "" || errs.Has(err, errs.Unauthenticated) {
		return p, nil
	}
	return who, err
}

// ClientPort authenticates a new connection to the client port.
func (a *Authenticator) ClientPort(ctx context.Context, conn net.Conn, token []byte) (auth.Principal, error) {
	if internal, ok := conn.(clientport.InternalConn); ok {
		return auth.Principal{Name: internal.Component, Door: "internal"}, nil
	}
	if err := doors.CheckTLS(conn); err != nil {
		return auth.Principal{}, err
	}

	addr := conn.RemoteAddr().String()
	if key, ok := hostsapi.ParseHostKey(string(token)); ok {
		return a.ByHostKey(ctx, key, addr)
	}
	if len(token) == 0 {
		if who, err := a.ByCertificate(ctx, doors.TLSState(conn), addr); who.Name != "" || err != nil {
			return who, err
		}
	}
	return a.Access.Identify(auth.NewContext(ctx, auth.Principal{Name: auth.Anonymous, Door: "native"}), string(token), addr)
}
