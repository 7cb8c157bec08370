// Package dbtls makes the TLS configuration of a connection to PostgreSQL or MySQL.
//
// Certificates and keys are given in PEM, never as paths, so that a pipeline cannot read a runtime's files.
// Errors never quote them. The package holds no state.
package dbtls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/pemtext"
	"nekoq/services/pki"
)

// Option is a text in PEM, or "", with the name by which users know it.
type Option pemtext.Text

// Options are the certificates of a connection.
type Options struct{ CA, Cert, Key Option }

// Add takes the fields of a definition, which may be nil, in place of the options of a URL.
func (o *Options) Add(fields *api.DatabaseTLS) error {
	if fields == nil {
		return nil
	}
	if err := o.CA.replace("tls.ca", fields.CA); err != nil {
		return err
	}
	if err := o.Cert.replace("tls.cert", fields.Cert); err != nil {
		return err
	}
	return o.Key.replace("tls.key", fields.Key)
}

func (o *Option) replace(field string, c *api.Credential) error {
	switch {
	case c == nil:
		return nil
	case o.Value != "":
		return fmt.Errorf("both %s and the URL option %s are set: keep one of them", field, o.Name)
	}
	*o = Option{Name: field, Value: c.Value}
	return nil
}

// HasClient reports whether a client certificate or its key is set.
func (o *Options) HasClient() bool { return o.Cert.Value != "" || o.Key.Value != "" }

// Verification is how far the server's certificate is checked.
type Verification uint8

// The levels of verification. Without Options.CA, the system's CAs apply.
const (
	VerifyNothing Verification = iota
	VerifyChain
	VerifyHost // and the chain
)

// Config returns the configuration for a host. chainOnly is how a URL asks for VerifyChain, for errors.
func (o *Options) Config(host string, level Verification, chainOnly string) (*tls.Config, error) {
	var roots *x509.CertPool
	if o.CA.Value != "" {
		var err error
		if roots, err = pemtext.Text(o.CA).Roots(); err != nil {
			return nil, err
		}
	}

	// The standard verification can neither skip the host nor accept a Common Name, so VerifyConnection does it.
	config := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}
	if level != VerifyNothing {
		config.VerifyConnection = func(state tls.ConnectionState) error {
			options := x509.VerifyOptions{Roots: roots, Intermediates: pki.Bundle(state.PeerCertificates[1:]).Pool()}
			chains, err := state.PeerCertificates[0].Verify(options)
			if err != nil || level == VerifyChain {
				return err
			}
			if err := verifyHost(chains[0], host); err != nil {
				return fmt.Errorf("%w; connect by a name that the certificate has, or use %s to check only its CA", err, chainOnly)
			}
			return nil
		}
	}

	if o.HasClient() {
		certificate, err := o.clientCertificate()
		if err != nil {
			return nil, err
		}
		// Unlike Certificates, this presents it even if the server names other CAs, so the server says what is wrong.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certificate, nil }
	}
	return config, nil
}

func (o *Options) clientCertificate() (tls.Certificate, error) {
	if o.Cert.Value == "" || o.Key.Value == "" {
		return tls.Certificate{}, fmt.Errorf("%s and %s belong together: set both", o.Cert.Name, o.Key.Name)
	}
	return pemtext.KeyPair(pemtext.Text(o.Cert), pemtext.Text(o.Key))
}

// verifyHost checks the name in the first certificate of a verified chain, as psql and mysql do: the Common Name
// applies if there is no subject alternative name of the host's kind (RFC 6125, section 6.4.4).
func verifyHost(chain []*x509.Certificate, host string) error {
	leaf := chain[0]
	mismatch := leaf.VerifyHostname(host)

	hasAlternatives := len(leaf.DNSNames) > 0
	if net.ParseIP(host) != nil {
		hasAlternatives = len(leaf.IPAddresses) > 0
	}
	if mismatch == nil || hasAlternatives {
		return mismatch
	}

	name := leaf.Subject.CommonName
	standIn := x509.Certificate{DNSNames: []string{name}}
	if ip := net.ParseIP(name); ip != nil {
		standIn.IPAddresses = []net.IP{ip}
	}
	switch {
	case standIn.VerifyHostname(host) != nil:
		return fmt.Errorf("%w, and its Common Name is %q", mismatch, name)
	case slices.ContainsFunc(chain, constrainsNames): // package x509 does not apply those to a Common Name
		return fmt.Errorf("the certificate has %s only as its Common Name, although its CA has name constraints", host)
	}
	return nil
}

func constrainsNames(ca *x509.Certificate) bool {
	return len(ca.PermittedDNSDomains)+len(ca.ExcludedDNSDomains)+len(ca.PermittedIPRanges)+len(ca.ExcludedIPRanges) > 0
}
