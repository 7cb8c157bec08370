package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
)

// Bundle holds the CA certificates that a cluster trusts: usually one, and two during a rotation.
type Bundle []*x509.Certificate

// Pool returns the bundle as a certificate pool for crypto/tls.
func (b Bundle) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range b {
		pool.AddCert(c)
	}
	return pool
}

// ByPin returns the CA certificate with the given pin, or nil.
func (b Bundle) ByPin(pin Pin) *x509.Certificate {
	for _, c := range b {
		if PinOf(c) == pin {
			return c
		}
	}
	return nil
}

// ErrUnknownCA is wrapped by CheckNode if no CA of the bundle signed the certificate.
var ErrUnknownCA = errors.New("not signed by a CA that this cluster trusts")

// CheckNode verifies that c is a node certificate of cluster, signed by a CA in b, and returns its
// [Holder]. It ignores the validity period: a node loses access by being removed, and a wrong clock must
// not partition the cluster.
func (b Bundle) CheckNode(cluster string, c *x509.Certificate) (Holder, error) {
	h, err := HolderOf(c)
	if err != nil {
		return h, err
	}
	if h.Cluster != cluster {
		return h, fmt.Errorf("%s belongs to cluster %s, but this is cluster %s", h.Name, h.Cluster, cluster)
	}
	if h.Role != Node {
		return h, fmt.Errorf("%s %s is not a node: this port is only for the nodes of the cluster", h.Role, h.Name)
	}

	if b.IssuerOf(c).IsZero() {
		return h, fmt.Errorf("the certificate of %s was %w", h.Name, ErrUnknownCA)
	}
	return h, nil
}

// IssuerOf returns the pin of the CA in b that signed c, or the zero Pin if there is none.
func (b Bundle) IssuerOf(c *x509.Certificate) Pin {
	for _, authority := range b {
		if c.CheckSignatureFrom(authority) == nil {
			return PinOf(authority)
		}
	}
	return Pin{}
}
