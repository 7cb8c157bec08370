package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"
)

const requestBlock = "CERTIFICATE REQUEST"

// EncodeRequest returns a PEM certificate signing request (PKCS #10) for an external CA. It includes the
// [Holder] and, for a listener, the host names and IP addresses.
func EncodeRequest(key *ecdsa.PrivateKey, o Order) ([]byte, error) {
	var names x509.Certificate
	addNames(&names, o.Names)

	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject: o.Holder.subject(), URIs: []*url.URL{o.Holder.URI()}, DNSNames: names.DNSNames, IPAddresses: names.IPAddresses,
	}, key)
	return pem.EncodeToMemory(&pem.Block{Type: requestBlock, Bytes: der}), err
}

// SignRequests signs one or more concatenated requests from EncodeRequest. It accepts only requests for
// nodes and listeners. The certificates are valid for life, but not beyond the CA's expiry.
func (a *Authority) SignRequests(text []byte, life time.Duration, now time.Time) ([]*x509.Certificate, error) {
	var signed []*x509.Certificate
	for _, der := range PEMBlocks(text, requestBlock) {
		c, err := a.signRequest(der, min(life, a.Certificate.NotAfter.Sub(now)), now)
		if err != nil {
			return nil, err
		}
		signed = append(signed, c)
	}

	if len(signed) == 0 {
		return nil, errors.New("no certificate request found; use the output of `nekoq cluster csr`")
	}
	return signed, nil
}

func (a *Authority) signRequest(der []byte, life time.Duration, now time.Time) (*x509.Certificate, error) {
	request, key, err := parseRequest(der)
	if err != nil {
		return nil, err
	}
	requested := &x509.Certificate{URIs: request.URIs, DNSNames: request.DNSNames, IPAddresses: request.IPAddresses}
	holder, err := HolderOf(requested)
	if err != nil || holder.Role == User {
		return nil, fmt.Errorf("the request of %q is not for a node or its listeners; use the output of `nekoq cluster csr`",
			request.Subject.CommonName)
	}

	c, err := a.Sign(key, Order{Holder: holder, Names: NamesOf(requested), Life: life}, now)
	if err != nil || holder.Role != Door {
		return c, err
	}

	if err := VerifyChain(c, a.Chain, x509.ExtKeyUsageServerAuth, now); err != nil {
		return nil, fmt.Errorf("clients would reject the listener certificate (request other names with `nekoq cluster csr --names`): %w", err)
	}
	return c, nil
}

// NamesOf returns the host names and IP addresses of a certificate.
func NamesOf(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// NewRequest returns a DER certificate signing request for the cluster's CA. It has only the public key;
// the cluster chooses all other fields.
func NewRequest(key *ecdsa.PrivateKey) ([]byte, error) {
	return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
}

// ReadRequest returns the public key of a DER request, after verifying that the requester has the private key.
func ReadRequest(der []byte) (*ecdsa.PublicKey, error) {
	_, key, err := parseRequest(der)
	return key, err
}

func parseRequest(der []byte) (*x509.CertificateRequest, *ecdsa.PublicKey, error) {
	r, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, nil, fmt.Errorf("the certificate request cannot be read: %w", err)
	}
	if err := r.CheckSignature(); err != nil {
		return nil, nil, fmt.Errorf("the certificate request was not signed with its own key: %w", err)
	}

	key, ok := r.PublicKey.(*ecdsa.PublicKey)
	if !ok || key.Curve.Params().Name != "P-256" {
		return nil, nil, errors.New("the certificate request is not for an ECDSA P-256 key")
	}
	return r, key, nil
}
