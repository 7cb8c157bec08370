package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strings"

	"nekoq/services/errs"
)

// tlsScheme is the prefix of an endpoint that uses TLS.
const tlsScheme = "tls://"

// stripSchemes removes tls:// from the endpoints and enables TLS if it was present. Either all endpoints
// use TLS or none, because servers advertise further endpoints without a scheme.
func (c *Config) stripSchemes() error {
	plain, useTLS := "", false
	endpoints := make([]string, len(c.Endpoints))
	for i, e := range c.Endpoints {
		addr, hasScheme := strings.CutPrefix(e, tlsScheme)
		endpoints[i], useTLS = addr, useTLS || hasScheme
		if !hasScheme {
			plain = e
		}
	}
	if useTLS && plain != "" {
		return errs.Invalid("Endpoints", plain, "the prefix tls:// on all endpoints or on none")
	}
	c.Endpoints = endpoints
	if useTLS && c.TLS == nil {
		c.TLS = &tls.Config{}
	}
	return nil
}

// tuneTLS replaces the TLS configuration with a copy that uses full-size records and session resumption,
// which saves most of the handshake on a reconnect.
func (c *Config) tuneTLS() {
	if c.TLS == nil {
		return
	}
	c.TLS = c.TLS.Clone()
	c.TLS.DynamicRecordSizingDisabled = true
	if c.TLS.ClientSessionCache == nil {
		c.TLS.ClientSessionCache = tls.NewLRUClientSessionCache(0)
	}
}

// handshakeTLS performs the TLS handshake on nc. It closes nc on failure.
func (ep *endpoint) handshakeTLS(ctx context.Context, nc net.Conn) (net.Conn, error) {
	conf := ep.p.c.cfg.TLS
	if conf.ServerName == "" {
		conf = conf.Clone()
		conf.ServerName, _, _ = net.SplitHostPort(ep.addr)
	}
	conn := tls.Client(nc, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = nc.Close()
		return nil, err
	}
	return conn, nil
}

// explainTLS describes why a handshake failed. It returns "" for other errors.
func explainTLS(err error) string {
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain {
		return "the server does not use TLS on this port; connect without it"
	}
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return "the server's TLS certificate is signed by an untrusted CA; specify that CA (nekoq: --ca FILE, or NEKOQ_CA)"
	}
	if _, invalid := errors.AsType[*tls.CertificateVerificationError](err); invalid {
		return "the server's TLS certificate is not valid: " + strings.TrimPrefix(errors.Unwrap(err).Error(), "x509: ")
	}
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" { // how crypto/tls reports an alert from the peer
		return "the server rejected the TLS connection (" + strings.TrimPrefix(alert.Err.Error(), "tls: ") + "); see its log for the reason"
	}
	return ""
}
