package pki

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"
)

// ReadAuthority parses an externally issued CA, without its private key. certificates is PEM with the
// CA's certificate first, followed by its issuers. The root may be omitted.
func ReadAuthority(certificates []byte, now time.Time) (*Authority, error) {
	chain, err := DecodeCertificates(certificates)
	if err != nil {
		return nil, fmt.Errorf("the certificate cannot be read: %w", err)
	}

	c := chain[0]
	if !c.IsCA || (c.KeyUsage != 0 && c.KeyUsage&x509.KeyUsageCertSign == 0) {
		return nil, fmt.Errorf("the certificate of %q is not a CA certificate: it needs CA:TRUE and keyCertSign", c.Subject.CommonName)
	}
	if err := VerifyChain(c, chain, x509.ExtKeyUsageAny, now); err != nil {
		return nil, fmt.Errorf("clients would reject it: %w", err)
	}
	return &Authority{Certificate: c, Chain: chain}, nil
}

// ReadSigner is ReadAuthority with the private key, as PEM.
func ReadSigner(certificates, key []byte, now time.Time) (*Authority, error) {
	public, err := ReadAuthority(certificates, now)
	if err != nil {
		return nil, err
	}
	a, err := OpenAuthority(public.Certificate, key)
	if err == nil {
		a.Chain = public.Chain
	}
	return a, err
}

// ImportAuthority is ReadSigner for a CA with which the cluster will issue its own certificates. It
// rejects a CA whose listener or user certificates would fail verification.
func ImportAuthority(certificates, key []byte, now time.Time) (*Authority, error) {
	a, err := ReadSigner(certificates, key, now)
	if err != nil {
		return nil, err
	}

	for role, usage := range map[Role]x509.ExtKeyUsage{Door: x509.ExtKeyUsageServerAuth, User: x509.ExtKeyUsageClientAuth} {
		if err := a.verifySample(role, usage, now); err != nil {
			return nil, fmt.Errorf("certificates signed by this CA would be rejected: %w", err)
		}
	}
	return a, nil
}

// verifySample issues a test certificate for role and verifies it against the CA's chain.
func (a *Authority) verifySample(role Role, usage x509.ExtKeyUsage, now time.Time) error {
	key, err := NewKey()
	if err != nil {
		return err
	}
	order := Order{Holder: Holder{Cluster: "sample", Role: role, Name: "sample"}, Names: []string{"localhost", "127.0.0.1", "::1"}}
	sample, err := a.Sign(&key.PublicKey, order, now)
	if err != nil {
		return err
	}
	return VerifyChain(sample, a.Chain, usage, now)
}

// VerifyChain verifies c as a client would, with the last certificate of chain as the root. It detects
// invalid dates, a broken chain, and violated constraints on names, key usage and path length.
func VerifyChain(c *x509.Certificate, chain Bundle, usage x509.ExtKeyUsage, now time.Time) error {
	last := len(chain) - 1
	_, err := c.Verify(x509.VerifyOptions{
		Roots: chain[last:].Pool(), Intermediates: chain[:last].Pool(), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	return err
}

// decodeSigner reads the first private key in a PEM text: RSA, ECDSA or Ed25519, as openssl writes them.
func decodeSigner(text []byte) (crypto.Signer, error) {
	block, rest := pem.Decode(text)
	for block != nil && !strings.HasSuffix(block.Type, "PRIVATE KEY") {
		block, rest = pem.Decode(rest)
	}

	var key any
	var err error
	switch {
	case block == nil:
		return nil, errors.New("no PEM private key found")
	case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
		return nil, errors.New("the key is password-protected; remove the password with `openssl pkey`")
	case block.Type == "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	case block.Type == "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(block.Bytes)
	default:
		key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	}
	if err != nil {
		return nil, fmt.Errorf("the key cannot be read: %w", err)
	}

	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("the key is a %T, which cannot sign", key)
	}
	return signer, nil
}
