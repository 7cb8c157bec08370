package pki

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// Certificate lifetimes. AuthorityLife applies to the CA, and Life to leaf certificates, which are
// renewed at the age of RenewAfter. Certificates are backdated by Before, because the clocks of other
// machines may be behind.
const (
	AuthorityLife = 10 * 365 * 24 * time.Hour
	Life          = 90 * 24 * time.Hour
	RenewAfter    = 60 * 24 * time.Hour
	Before        = 24 * time.Hour
)

// Pin is the SHA-256 hash of a public key's SubjectPublicKeyInfo. A CA keeps its pin when its certificate
// is reissued.
type Pin [sha256.Size]byte

// IsZero reports whether the pin is unset.
func (p Pin) IsZero() bool { return p == Pin{} }

// String returns the pin as 64 hexadecimal digits.
func (p Pin) String() string { return hex.EncodeToString(p[:]) }

// PinOf returns the pin of a certificate's public key.
func PinOf(c *x509.Certificate) Pin { return sha256.Sum256(c.RawSubjectPublicKeyInfo) }

// PinOfKey returns the pin of a public key.
func PinOfKey(key *ecdsa.PublicKey) (Pin, error) {
	der, err := x509.MarshalPKIXPublicKey(key)
	return sha256.Sum256(der), err
}

// NewKey generates an ECDSA P-256 private key.
func NewKey() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// EncodeKey encodes a private key as PKCS #8 PEM.
func EncodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// DecodeKey parses an ECDSA P-256 key written by EncodeKey.
func DecodeKey(text []byte) (*ecdsa.PrivateKey, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("not a PEM file")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, fmt.Errorf("it contains a %T, but an ECDSA P-256 key is required", parsed)
	}
	return key, nil
}

// EncodeCertificates encodes certificates as concatenated PEM blocks.
func EncodeCertificates(certs ...*x509.Certificate) (out []byte) {
	for _, c := range certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return out
}

// PEMBlocks returns the contents of the PEM blocks of the given type.
func PEMBlocks(text []byte, kind string) (out [][]byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == kind {
			out = append(out, block.Bytes)
		}
	}
	return out
}

// DecodeCertificates parses all certificates in PEM text. It returns an error if there are none.
func DecodeCertificates(text []byte) (out []*x509.Certificate, err error) {
	for _, der := range PEMBlocks(text, "CERTIFICATE") {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	if len(out) == 0 {
		return nil, errors.New("no PEM certificate found")
	}
	return out, nil
}

// Authority is the certificate authority (CA) of one cluster. It is safe for concurrent use.
type Authority struct {
	Certificate *x509.Certificate
	// Chain is Certificate followed by its issuers if the CA was issued externally. Otherwise it is empty.
	Chain []*x509.Certificate
	key   crypto.Signer // nil if the private key is kept outside the cluster
}

// NewAuthority creates a self-signed CA for a cluster, with a new key.
func NewAuthority(cluster string, now time.Time) (*Authority, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}

	template := &x509.Certificate{
		SerialNumber: serialNumber(uint64(now.Unix())),
		Subject:      pkix.Name{CommonName: "NekoQ cluster " + cluster},
		NotBefore:    now.Add(-AuthorityLife), NotAfter: now.Add(AuthorityLife), // the clock may be ahead
		IsCA: true, MaxPathLenZero: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	c, err := sign(template, template, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	return &Authority{Certificate: c, key: key}, nil
}

// OpenAuthority returns the CA for a certificate and its PEM private key, which must match.
func OpenAuthority(c *x509.Certificate, key []byte) (*Authority, error) {
	private, err := decodeSigner(key)
	if err != nil {
		return nil, err
	}
	if public, ok := private.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(c.PublicKey) {
		return nil, errors.New("the key does not match the CA certificate")
	}
	return &Authority{Certificate: c, key: private}, nil
}

// HasKey reports whether the private key is available for signing.
func (a *Authority) HasKey() bool { return a.key != nil }

// Key returns the private key as PEM. It must be given only to the cluster's nodes.
func (a *Authority) Key() ([]byte, error) { return EncodeKey(a.key) }

// Pin returns the pin of the CA's public key.
func (a *Authority) Pin() Pin { return PinOf(a.Certificate) }

// Order describes a certificate to issue.
type Order struct {
	Holder Holder
	// Number is the sequence number of a node's certificate, one more than that of its previous
	// certificate. Zero selects the current Unix time.
	Number uint64
	// Names lists the host names and IP addresses of a listener certificate.
	Names []string
	// Life is the validity period. Zero selects the constant Life.
	Life time.Duration
}

// Sign issues a certificate for a public key.
func (a *Authority) Sign(key *ecdsa.PublicKey, o Order, now time.Time) (*x509.Certificate, error) {
	o.Number = cmp.Or(o.Number, uint64(now.Unix()))
	o.Life = cmp.Or(o.Life, Life)

	c := &x509.Certificate{
		SerialNumber: serialNumber(o.Number),
		Subject:      o.Holder.subject(),
		NotBefore:    now.Add(-Before), NotAfter: now.Add(o.Life),
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
	}
	c.URIs = append(c.URIs, o.Holder.URI())
	switch o.Holder.Role {
	case Node:
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
		c.DNSNames = []string{NodeName(o.Holder.Name)}
	case Door:
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		addNames(c, o.Names)
	case User:
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	default:
		return nil, fmt.Errorf("unknown role %q", o.Holder.Role)
	}
	return sign(c, a.Certificate, key, a.key)
}

// addNames adds names to c as IP or DNS subject alternative names. It skips duplicates, unspecified
// addresses, and invalid or empty host names.
func addNames(c *x509.Certificate, names []string) {
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			if !ip.IsUnspecified() && !slices.ContainsFunc(c.IPAddresses, ip.Equal) {
				c.IPAddresses = append(c.IPAddresses, ip)
			}
		} else if isHostName(name) && !slices.Contains(c.DNSNames, name) {
			c.DNSNames = append(c.DNSNames, name)
		}
	}
}

// NodeName returns the TLS server name that other nodes use for a node. It does not resolve in DNS.
func NodeName(id string) string {
	if name := id + ".node.nekoq"; isHostName(name) {
		return name
	}
	return "node.nekoq" // an ID may have dots in places where a host name cannot
}

// isHostName reports whether name is a DNS name that crypto/x509 can parse back from a certificate.
func isHostName(name string) bool {
	labelLen := 0
	for i := range len(name) {
		switch c := name[i]; {
		case c == '.':
			if labelLen == 0 {
				return false
			}
			labelLen = 0
		case c <= ' ' || c > '~':
			return false
		default:
			labelLen++
		}
		if labelLen > 63 {
			return false
		}
	}
	return labelLen > 0 && len(name) <= 253
}

// sign creates a certificate and returns it parsed, as peers will see it.
func sign(template, parent *x509.Certificate, key crypto.PublicKey, signer crypto.Signer) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key, signer)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}
