package tlsdoor

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/pki"
)

// clientTrust holds the CAs and revocations against which client certificates are verified.
type clientTrust struct {
	roots   *x509.CertPool
	revoked map[string]bool // by revocationKey
}

// revocationKey identifies a certificate by issuer and serial number, as CRLs do.
func revocationKey(issuer []byte, serial string) string { return string(issuer) + "\x00" + serial }

// loadClientTrust loads the client CAs and revocation lists. On error, the previous ones stay in use.
func (k *Keeper) loadClientTrust() error {
	if k.cfg.ClientName == "" {
		return nil
	}
	k.clientFiles.recordStats()
	trust := &clientTrust{revoked: map[string]bool{}}
	if k.cfg.ClientCAFile == "" {
		trust.roots = pki.Bundle(k.authority.Bundle()).Pool()
		k.clients.Store(trust)
		return nil
	}

	text, err := k.clientFiles.read(0, "tls.client_ca_file")
	if err != nil {
		return err
	}
	if len(pki.PEMBlocks(text, "CERTIFICATE")) == 0 {
		return errs.New(errs.InvalidArgument, "tls.client_ca_file = %q contains no PEM certificate", k.cfg.ClientCAFile)
	}
	cas, err := pki.DecodeCertificates(text)
	if err != nil {
		return errs.New(errs.InvalidArgument, "tls.client_ca_file = %q: %v", k.cfg.ClientCAFile, err).Wrap(err)
	}
	trust.roots = pki.Bundle(cas).Pool()

	if k.cfg.ClientCRLFile != "" {
		if err := k.loadCRLs(trust, cas); err != nil {
			return err
		}
	}
	k.clients.Store(trust)
	return nil
}

// loadCRLs adds the revocation lists to trust. Each list must be signed by one of cas.
func (k *Keeper) loadCRLs(trust *clientTrust, cas []*x509.Certificate) error {
	text, err := k.clientFiles.read(1, "tls.client_crl_file")
	if err != nil {
		return err
	}
	lists := pki.PEMBlocks(text, "X509 CRL")
	if len(lists) == 0 {
		return errs.New(errs.InvalidArgument, "tls.client_crl_file = %q contains no PEM certificate revocation list (X509 CRL)",
			k.cfg.ClientCRLFile)
	}

	for _, der := range lists {
		list, err := x509.ParseRevocationList(der)
		if err != nil {
			return errs.New(errs.InvalidArgument, "tls.client_crl_file = %q: %v", k.cfg.ClientCRLFile, err).Wrap(err)
		}
		if !slices.ContainsFunc(cas, func(ca *x509.Certificate) bool { return list.CheckSignatureFrom(ca) == nil }) {
			return errs.New(errs.InvalidArgument, "tls.client_crl_file = %q: the list from %s is not signed by a CA in tls.client_ca_file",
				k.cfg.ClientCRLFile, list.Issuer)
		}
		for _, entry := range list.RevokedCertificateEntries {
			trust.revoked[revocationKey(list.RawIssuer, entry.SerialNumber.String())] = true
		}
	}
	return nil
}

// verifyClient rejects a client whose certificate is invalid. It accepts a client without a certificate.
func (k *Keeper) verifyClient(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return nil
	}
	return k.clients.Load().verify(state.PeerCertificates, k.deps.Clock.Now())
}

// verify checks a client's chain: the leaf certificate, followed by any intermediates.
func (t *clientTrust) verify(chain []*x509.Certificate, now time.Time) error {
	leaf, intermediates := chain[0], pki.Bundle(chain[1:]).Pool()
	if _, err := leaf.Verify(x509.VerifyOptions{
		Roots: t.roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}); err != nil {
		return err
	}

	if t.revoked[revocationKey(leaf.RawIssuer, leaf.SerialNumber.String())] {
		return errors.New("the certificate is revoked")
	}
	for _, uri := range leaf.URIs {
		if uri.Scheme == "nekoq" && !strings.HasPrefix(uri.Path, "/user/") { // package pki defines these URIs
			return errors.New("the certificate belongs to a node, not a user")
		}
	}
	return nil
}

// User returns the user that a client's certificate names. It returns "" if the client sent no
// certificate or tls.client_name is not set.
func (k *Keeper) User(state *tls.ConnectionState) string {
	if k == nil || k.cfg.ClientName == "" || state == nil || len(state.PeerCertificates) == 0 {
		return ""
	}
	return strings.TrimSpace(state.PeerCertificates[0].Subject.CommonName)
}

// trackedConn is an open connection with a client certificate.
type trackedConn struct {
	chain        []*x509.Certificate
	disconnect   func()
	verifiedWith *clientTrust // initially nil, because the trust may have changed since the handshake
}

// Follow arranges for disconnect to be called when the client's certificate is revoked or expires, unless
// stop is called first. It does nothing if the client sent no certificate.
func (k *Keeper) Follow(state *tls.ConnectionState, disconnect func()) (stop func()) {
	if k == nil || state == nil || len(state.PeerCertificates) == 0 {
		return func() {}
	}
	conn := &trackedConn{chain: state.PeerCertificates, disconnect: disconnect}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tracked[conn] = struct{}{}
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.tracked, conn)
	}
}

// disconnectInvalidClients closes the connections whose client certificates are no longer valid.
func (k *Keeper) disconnectInvalidClients() {
	trust, now := k.clients.Load(), k.deps.Clock.Now()
	if trust == nil {
		return
	}

	var invalid []*trackedConn
	k.mu.Lock()
	for conn := range k.tracked {
		if conn.verifiedWith == trust && now.Before(conn.chain[0].NotAfter) {
			continue
		}
		conn.verifiedWith = trust
		if trust.verify(conn.chain, now) != nil {
			invalid = append(invalid, conn)
			delete(k.tracked, conn)
		}
	}
	k.mu.Unlock()

	for _, conn := range invalid {
		conn.disconnect()
	}
	if len(invalid) > 0 {
		k.log.Info("TLS: closed connections whose client certificates are revoked or expired", "connections", len(invalid))
	}
}
