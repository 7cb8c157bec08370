package trust

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"nekoq/internal/handoff"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
)

// The ALPN protocols of the node-to-node port. Only a joining node sends a token instead of a certificate.
const (
	peerProtocol = "nekoq-peer/1"
	joinProtocol = "nekoq-join/1"
)

// tlsRecord is the first byte of a TLS connection. The plaintext node handshake begins with 'N'.
const tlsRecord = 0x16

// Peer identifies the other end of a TLS connection.
type Peer struct {
	pki.Holder
	Key    pki.Pin // hash of the certificate's public key
	Number uint64  // certificate number; 0 if signed manually, as the serial number may be random
	// Joins is set for a non-member, which may only send a join token.
	Joins bool
}

// Client runs the TLS handshake on an outgoing connection. nodeID is the expected node, or "" for any
// member. If the cluster does not dial with TLS yet, it returns c and a nil peer. On an error the caller
// must close c.
func (k *Keeper) Client(ctx context.Context, c net.Conn, nodeID string) (net.Conn, *Peer, error) {
	snap := k.current.Load()
	if snap.nodeCert == nil || snap.trust.Phase < table.Dialling {
		return c, nil, nil
	}

	var peer *Peer
	cfg := snap.tlsConfig(&peer, nodeID)
	cfg.InsecureSkipVerify = true // VerifyConnection checks the CA and the node's identity instead of its address
	cfg.ServerName, cfg.NextProtos = pki.NodeName(nodeID), []string{peerProtocol}
	tlsConn := tls.Client(c, cfg)
	err := tlsConn.HandshakeContext(ctx)
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain || errors.Is(err, io.EOF) {
		return nil, nil, errs.New(errs.Unavailable, "the remote end does not speak TLS like a node of this cluster").Wrap(err)
	}
	if err != nil {
		return nil, nil, k.Explain(err)
	}
	return tlsConn, peer, nil
}

// Server runs the TLS handshake on an incoming connection, within c's deadline. Until the cluster is
// secure it also accepts plaintext connections, with a nil peer. On an error the caller must close c.
func (k *Keeper) Server(ctx context.Context, c net.Conn) (net.Conn, *Peer, error) {
	snap := k.current.Load()
	if snap.nodeCert == nil {
		return c, nil, nil
	}
	if snap.trust.Phase < table.Secure {
		first := make([]byte, 1)
		stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
		_, err := io.ReadFull(c, first)
		stop()
		if err != nil {
			return nil, nil, err
		}
		c = struct{ net.Conn }{&handoff.Conn{Conn: c, Head: first}} // hides CloseWrite
		if first[0] != tlsRecord {
			return c, nil, nil
		}
	}

	var peer *Peer
	cfg := snap.tlsConfig(&peer, "")
	cfg.ClientAuth, cfg.NextProtos = tls.RequireAnyClientCert, []string{peerProtocol}
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if !slices.Contains(hello.SupportedProtos, joinProtocol) {
			return nil, nil
		}
		peer = &Peer{Joins: true}
		return snap.joinConfig(), nil
	}
	tlsConn := tls.Server(c, cfg)
	if err := tlsConn.HandshakeContext(ctx); err != nil {
		return nil, nil, err
	}
	return tlsConn, peer, nil
}

// tlsConfig returns the configuration common to both sides: TLS 1.3, and a certificate check that sets
// *peer. Session resumption is disabled, because it would let a removed node skip the check.
func (snap *snapshot) tlsConfig(peer **Peer, nodeID string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		DynamicRecordSizingDisabled: true, Certificates: []tls.Certificate{*snap.nodeCert},
		VerifyConnection: func(cs tls.ConnectionState) (err error) {
			*peer, err = snap.verifyPeer(cs, nodeID)
			return err
		},
	}
}

// verifyPeer checks that the peer has a node certificate of this cluster, for nodeID unless that is empty.
func (snap *snapshot) verifyPeer(cs tls.ConnectionState, nodeID string) (*Peer, error) {
	if len(cs.PeerCertificates) == 0 {
		return nil, errors.New("the peer presented no certificate")
	}
	c := cs.PeerCertificates[0]
	holder, err := snap.bundle.CheckNode(snap.ClusterID, c)
	if err != nil {
		return nil, err
	}
	if nodeID != "" && holder.Name != nodeID {
		return nil, fmt.Errorf("it is node %s, not %s", holder.Name, nodeID)
	}

	peer := &Peer{Holder: holder, Key: pki.PinOf(c)}
	if len(snap.offlineChains) == 0 || snap.offlineChains[snap.bundle.IssuerOf(c)] == nil {
		peer.Number = pki.NumberOf(c)
	}
	return peer, nil
}

// joinConfig returns the server configuration for joining nodes, which have no certificate. It sends the
// CAs too, because the join token holds only the pin of one.
func (snap *snapshot) joinConfig() *tls.Config {
	cert := *snap.nodeCert
	for _, c := range snap.bundle {
		cert.Certificate = append(slices.Clip(cert.Certificate), c.Raw)
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		Certificates:           []tls.Certificate{cert},
		NextProtos:             []string{joinProtocol},
	}
}

// Routes returns the TLS configuration for other connections between nodes, such as NATS routes, or nil
// while the cluster is not secure. The configuration follows certificate changes. A certificate outlives
// membership, so admit must approve each peer too. It receives the incoming connection, or nil for an
// outgoing one.
func (k *Keeper) Routes(admit func(net.Conn, *Peer) error) *tls.Config {
	if snap := k.current.Load(); snap.nodeCert == nil || snap.trust.Phase < table.Secure {
		return nil
	}
	cfg := k.routeConfig(nil, admit)
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) { return k.routeConfig(hello.Conn, admit), nil }
	return cfg
}

func (k *Keeper) routeConfig(c net.Conn, admit func(net.Conn, *Peer) error) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true, // VerifyConnection does the checks
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return k.current.Load().nodeCert, nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return k.current.Load().nodeCert, nil },
		VerifyConnection: func(cs tls.ConnectionState) error {
			peer, err := k.current.Load().verifyPeer(cs, "")
			if err != nil {
				return err
			}
			return admit(c, peer)
		},
	}
}

// Explain adds advice to a TLS alert from the other node, whose log has the reason. With TLS 1.3 the
// alert arrives on the first read, after a handshake that seemed to succeed.
func (k *Keeper) Explain(err error) error {
	text := err.Error()
	if !strings.Contains(text, "remote error: tls: ") {
		return err
	}
	return errs.New(errs.Unavailable,
		"the other node rejected this node's certificate (%s); see its log for the reason. Certificate validity depends on the time, and this node's clock shows %s",
		text, k.deps.Clock.Now().UTC().Format(time.RFC3339)).Wrap(err)
}

// IsUntrusted reports whether an outgoing connection failed because one side does not trust the other's CA.
func IsUntrusted(err error) bool {
	return errors.Is(err, pki.ErrUnknownCA) || strings.Contains(err.Error(), "remote error: tls: bad certificate")
}

// checkValidity returns an error if now is outside the certificate's validity period.
func checkValidity(c *x509.Certificate, now time.Time) error {
	if now.Before(c.NotBefore) || now.After(c.NotAfter) {
		return errs.New(errs.FailedPrecond,
			"the other node's certificate is valid from %s to %s, but this machine's clock shows %s; correct the clock, or renew the certificate",
			c.NotBefore.Format(time.RFC3339), c.NotAfter.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return nil
}
