// Package tlstest is an authority for tests: it signs certificates of servers and of clients, and
// revokes them. It keeps nothing but the files that a test asks for.
package tlstest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Authority signs what a test needs. What it signs counts for 1,000 hours from an hour before it was made.
type Authority struct {
	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// New makes an authority.
func New(t testing.TB, now time.Time) *Authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: NewSerial(), Subject: pkix.Name{CommonName: "test " + rand.Text()}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(1000 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	return &Authority{t, cert, key}
}

// NewSerial gives a random serial number.
func NewSerial() *big.Int {
	n, _ := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120)) // it never fails
	return n
}

// PEM is the authority's own certificate, and Pool what trusts it.
func (a *Authority) PEM() []byte { return block("CERTIFICATE", a.cert.Raw) }

// Pool trusts the authority and nobody else.
func (a *Authority) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	return pool
}

func block(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// Sign gives a certificate with its key, as PEM. The name is the common name, and that of a host.
func (a *Authority) Sign(name string, use x509.ExtKeyUsage, change ...func(*x509.Certificate)) (cert, key []byte) {
	a.t.Helper()
	own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(a.t, err)
	template := &x509.Certificate{
		SerialNumber: NewSerial(), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotBefore: a.cert.NotBefore, NotAfter: a.cert.NotAfter,
		ExtKeyUsage: []x509.ExtKeyUsage{use},
	}
	for _, f := range change {
		f(template)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, own.Public(), a.key)
	require.NoError(a.t, err)
	pkcs8, err := x509.MarshalPKCS8PrivateKey(own)
	require.NoError(a.t, err)
	return block("CERTIFICATE", der), block("PRIVATE KEY", pkcs8)
}

// Intermediate gives an authority below this one that may sign no further authorities, with its key, as PEM.
func (a *Authority) Intermediate(change ...func(*x509.Certificate)) (cert, key []byte) {
	a.t.Helper()
	return a.Sign("intermediate "+rand.Text(), x509.ExtKeyUsageAny, func(c *x509.Certificate) {
		c.IsCA, c.BasicConstraintsValid, c.MaxPathLenZero, c.KeyUsage = true, true, true, x509.KeyUsageCertSign
		c.DNSNames, c.ExtKeyUsage = nil, nil
		for _, f := range change {
			f(c)
		}
	})
}

// User gives the certificate of a client, and a file that has it with its key.
func (a *Authority) User(name string) (cert tls.Certificate, file string) {
	a.t.Helper()
	certPEM, keyPEM := a.Sign(name, x509.ExtKeyUsageClientAuth)
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	require.NoError(a.t, err)
	return cert, File(a.t, append(certPEM, keyPEM...))
}

// Revoke gives the list of revoked certificates, as PEM.
func (a *Authority) Revoke(serials ...*big.Int) []byte {
	a.t.Helper()
	list := &x509.RevocationList{Number: NewSerial(), ThisUpdate: a.cert.NotBefore, NextUpdate: a.cert.NotAfter}
	for _, s := range serials {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: s, RevocationTime: a.cert.NotBefore})
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, a.cert, a.key)
	require.NoError(a.t, err)
	return block("X509 CRL", der)
}

// File keeps a content until the test ends.
func File(t testing.TB, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "test.pem")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	return path
}
