package etcd

import (
	"cmp"
	"net/http"
	"strings"

	"nekoq/services/auth"
)

// callerResolver finds the user to whose limits a request counts. It grants no permission: the request is
// authenticated later.
type callerResolver struct{ listener *Door }

// ofGatewayRequest returns the caller of a request to the JSON gateway.
func (c callerResolver) ofGatewayRequest(r *http.Request) *auth.Principal {
	p := auth.Principal{Name: auth.Anonymous, Door: "etcd", Addr: r.RemoteAddr}
	if certificateUser := c.listener.deps.CertificateUser; certificateUser != nil {
		user, _ := certificateUser(r.TLS)
		p.Name = cmp.Or(user, p.Name)
	}

	token, isWebSocket := protocolToken(r)
	if !isWebSocket {
		token = r.Header.Get("Authorization")
	}
	return new(c.withUserOf(p, token))
}

// withUserOf returns p with the name of the token's user, if the token is valid.
func (c callerResolver) withUserOf(p auth.Principal, token string) auth.Principal {
	if token == "" {
		return p
	}

	l := c.listener
	if user, _, ok := l.identifyToken(l.ctx, l.localAuth(), strings.TrimPrefix(token, "Bearer ")); ok {
		p.Name = user.Name
	}
	return p
}
