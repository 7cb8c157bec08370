// Package tlstest provides a CA for tests, which issues and revokes server and client certificates.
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

// Authority is a test CA. Its certificates are valid from one hour before its creation until 1,000 hours after.
type Authority struct {
	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// New creates a self-signed CA.
func New(t testing.TB, now time.Time) *Authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: NewSerial(), Subject: pkix.Name{CommonName: "test " + rand.Text()},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(1000 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	return &Authority{t, cert, key}
}

// NewSerial returns a random serial number.
func NewSerial() *big.Int {
	n, _ := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120)) // never fails
	return n
}

// PEM returns the CA's certificate.
func (a *Authority) PEM() []byte { return encodePEM("CERTIFICATE", a.cert.Raw) }

// Pool returns a pool that contains only this CA.
func (a *Authority) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	return pool
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// Sign returns a new certificate and its key, as PEM. name is both the common name and the DNS name.
func (a *Authority) Sign(name string, use x509.ExtKeyUsage, change ...func(*x509.Certificate)) (cert, key []byte) {
	a.t.Helper()
	leafKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(a.t, err)
	template := &x509.Certificate{
		SerialNumber: NewSerial(), Subject: pkix.Name{CommonName: name},
		DNSNames: []string{name}, NotBefore: a.cert.NotBefore, NotAfter: a.cert.NotAfter,
		ExtKeyUsage: []x509.ExtKeyUsage{use},
	}
	for _, f := range change {
		f(template)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, leafKey.Public(), a.key)
	require.NoError(a.t, err)
	pkcs8, err := x509.MarshalPKCS8PrivateKey(leafKey)
	require.NoError(a.t, err)
	return encodePEM("CERTIFICATE", der), encodePEM("PRIVATE KEY", pkcs8)
}

// Intermediate returns the certificate and key, as PEM, of an intermediate CA that may not sign further CAs.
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

// User returns a client certificate, and the path of a file that holds it with its key.
func (a *Authority) User(name string) (cert tls.Certificate, file string) {
	a.t.Helper()
	certPEM, keyPEM := a.Sign(name, x509.ExtKeyUsageClientAuth)
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	require.NoError(a.t, err)
	return cert, File(a.t, append(certPEM, keyPEM...))
}

// Revoke returns a revocation list for the serial numbers, as PEM.
func (a *Authority) Revoke(serials ...*big.Int) []byte {
	a.t.Helper()
	list := &x509.RevocationList{Number: NewSerial(), ThisUpdate: a.cert.NotBefore, NextUpdate: a.cert.NotAfter}
	for _, s := range serials {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: s, RevocationTime: a.cert.NotBefore})
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, a.cert, a.key)
	require.NoError(a.t, err)
	return encodePEM("X509 CRL", der)
}

// File writes content to a temporary file and returns its path. The file is removed when the test ends.
func File(t testing.TB, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "test.pem")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	return path
}
