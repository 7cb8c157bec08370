// Package pemtext reads the certificates and keys that users paste into a pipeline or store as secrets.
//
// It accepts what OpenSSL does, and any white space. Each error names the value and the way out, and never quotes it.
// The server and the runtime share the package. It holds no state.
package pemtext

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
)

// maxKeyBytes fits RSA with 8192 bits, the most that package tls accepts of a peer. Checking a larger key can take minutes.
const maxKeyBytes = 5 << 10

// trustedLabel marks OpenSSL's format, in which trust settings follow the certificate.
const trustedLabel = "TRUSTED CERTIFICATE"

var errDistrusted = errors.New("has trust settings that exclude TLS servers: use another CA, or add them with `openssl x509 -addtrust serverAuth`")

// Text is a text in PEM, or "", with the name by which users know it.
type Text struct{ Name, Value string }

func (t Text) fault(err error) error { return fmt.Errorf("%s %w", t.Name, err) }

// blocks returns at least one block of a kind.
func (t Text) blocks(kind string, isKind func(block) bool) ([]block, error) {
	all, err := split(t.Value)
	if err != nil {
		return nil, t.fault(err)
	}

	if !slices.ContainsFunc(all, isKind) {
		first := all[0]
		if first.err != nil {
			return nil, t.fault(first.err)
		}
		return nil, t.fault(fmt.Errorf("holds %.40q, but no %s: use the file that holds one", first.label, kind))
	}
	return slices.DeleteFunc(all, func(b block) bool { return !isKind(b) }), nil
}

// Roots returns the CAs that may certify a server. Like package x509, it skips the unusable certificates of a bundle.
func (t Text) Roots() (*x509.CertPool, error) {
	blocks, err := t.blocks("certificate", isCertificate)
	if err != nil {
		return nil, err
	}

	var firstFault error
	roots, found := x509.NewCertPool(), false
	for _, b := range blocks {
		certificate, trust, err := parseCertificate(b)
		if err == nil && !trust.allowsServers() {
			err = errDistrusted
		}
		if err != nil {
			firstFault = cmp.Or(firstFault, err)
			continue
		}
		roots.AddCert(certificate)
		found = true
	}
	if !found {
		return nil, t.fault(firstFault)
	}
	return roots, nil
}

// Chain returns a certificate and its intermediate certificates in strict PEM.
func (t Text) Chain() (chain []byte, _ error) {
	blocks, err := t.blocks("certificate", isCertificate)
	if err != nil {
		return nil, err
	}

	for _, b := range blocks {
		certificate, _, err := parseCertificate(b)
		if err != nil {
			return nil, t.fault(err)
		}
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Raw})...)
	}
	return chain, nil
}

// Key returns the first private key in strict PEM.
func (t Text) Key() ([]byte, error) {
	blocks, err := t.blocks("private key", isKey)
	if err != nil {
		return nil, err
	}

	key := blocks[0]
	switch {
	case key.err != nil:
		return nil, t.fault(key.err)
	case key.label == "OPENSSH PRIVATE KEY":
		return nil, t.fault(errors.New("is a key for SSH: use the key of the client certificate"))
	case len(key.der) > maxKeyBytes:
		return nil, t.fault(fmt.Errorf("has a key of %d bytes, and the limit is %d: use at most 8192 bits", len(key.der), maxKeyBytes))
	case !isDER(key.der):
		return nil, t.fault(errDamaged)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key.der}), nil
}

// KeyPair returns a client certificate with its key.
func KeyPair(cert, key Text) (none tls.Certificate, _ error) {
	certPEM, err := cert.Chain()
	if err != nil {
		return none, err
	}
	keyPEM, err := key.Key()
	if err != nil {
		return none, err
	}

	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return none, fmt.Errorf("%s must be the key of the first certificate in %s: %w", key.Name, cert.Name, err)
	}
	return pair, nil
}

func parseCertificate(b block) (_ *x509.Certificate, trust trustSettings, _ error) {
	if b.err != nil {
		return nil, trust, b.err
	}

	var outer asn1.RawValue
	rest, err := asn1.Unmarshal(b.der, &outer)
	if err == nil && len(rest) > 0 {
		_, err = asn1.Unmarshal(rest, &trust)
	}
	if err != nil {
		return nil, trust, errDamaged
	}

	certificate, err := x509.ParseCertificate(outer.FullBytes)
	if err != nil {
		return nil, trust, fmt.Errorf("has an invalid certificate (%w); copy the file again, or have a new one issued", err)
	}
	return certificate, trust, nil
}

// trustSettings are the first fields of OpenSSL's X509_CERT_AUX: the purposes for which a CA is trusted or rejected.
type trustSettings struct {
	Trusted  []asn1.ObjectIdentifier `asn1:"optional"`
	Rejected []asn1.ObjectIdentifier `asn1:"optional,tag:0"`
}

var (
	serverAuth = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 3, 1}
	anyPurpose = asn1.ObjectIdentifier{2, 5, 29, 37, 0}
)

// allowsServers decides as OpenSSL does. Red Hat's bundle in this format also lists CAs that must not be trusted.
func (s trustSettings) allowsServers() bool {
	coversServers := func(purpose asn1.ObjectIdentifier) bool {
		return purpose.Equal(serverAuth) || purpose.Equal(anyPurpose)
	}
	if slices.ContainsFunc(s.Rejected, coversServers) {
		return false
	}
	return s.Trusted == nil || slices.ContainsFunc(s.Trusted, coversServers)
}
