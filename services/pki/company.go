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

// ImportAuthority takes an authority that a company has issued, both parts as PEM. certificates has
// its own first, then those above it; the root may be left out. It refuses one whose certificates
// clients would not take.
func ImportAuthority(certificates, key []byte, now time.Time) (*Authority, error) {
	chain, err := DecodeCertificates(certificates)
	if err != nil {
		return nil, fmt.Errorf("the certificate cannot be read: %w", err)
	}
	if !chain[0].IsCA {
		return nil, fmt.Errorf("the certificate of %q is not that of an authority: want one with CA:TRUE", chain[0].Subject.CommonName)
	}

	a, err := OpenAuthority(chain[0], key)
	if err != nil {
		return nil, err
	}
	a.Chain = chain

	for role, use := range map[Role]x509.ExtKeyUsage{Door: x509.ExtKeyUsageServerAuth, User: x509.ExtKeyUsageClientAuth} {
		if err := a.verifySample(role, use, now); err != nil {
			return nil, fmt.Errorf("what this authority signs would be refused: %w", err)
		}
	}
	return a, nil
}

// verifySample signs a certificate and checks it up to the end of the chain, as a client will. That
// finds wrong dates, a broken chain, and constraints of names, uses and depth.
func (a *Authority) verifySample(role Role, use x509.ExtKeyUsage, now time.Time) error {
	key, err := NewKey()
	if err != nil {
		return err
	}
	order := Order{Holder: Holder{Cluster: "sample", Role: role, Name: "sample"}, Names: []string{"localhost", "127.0.0.1", "::1"}}
	sample, err := a.Sign(&key.PublicKey, order, now)
	if err != nil {
		return err
	}

	last := len(a.Chain) - 1
	_, err = sample.Verify(x509.VerifyOptions{
		Roots: Bundle(a.Chain[last:]).Pool(), Intermediates: Bundle(a.Chain[:last]).Pool(), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use},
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
		return nil, errors.New("there is no private key: want PEM")
	case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
		return nil, errors.New("the key has a password: take it off with `openssl pkey`")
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
