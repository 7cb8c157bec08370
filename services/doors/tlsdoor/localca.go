package tlsdoor

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"

	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/pki"
)

// OwnAuthority is the self-signed CA of a LocalSwitch. It signs only the listeners' certificate. Its key
// is kept in the data directory, so that clients need to trust it only once.
type OwnAuthority struct {
	clock clock.Clock
	cert  *x509.Certificate
	key   *ecdsa.PrivateKey
}

// The files of an OwnAuthority: the certificate for clients, and the private key.
const (
	OwnFile   = "ca.pem"
	caKeyFile = "ca.key"
)

// OpenOwn loads the CA from dir, or creates it there and sets isNew.
func OpenOwn(dir string, c clock.Clock) (a *OwnAuthority, isNew bool, err error) {
	a = &OwnAuthority{clock: c}
	certPath, keyPath := filepath.Join(dir, OwnFile), filepath.Join(dir, caKeyFile)
	pair, err := tls.LoadX509KeyPair(certPath, keyPath)
	if err == nil {
		key, ok := pair.PrivateKey.(*ecdsa.PrivateKey)
		a.cert, a.key = pair.Leaf, key
		if ok && pair.Leaf.IsCA && c.Now().Before(pair.Leaf.NotAfter) {
			return a, false, nil
		}
		err = errors.New("not a currently valid CA certificate")
	}

	// The certificate is written last, so a key without it was never used and can be replaced.
	if _, statErr := os.Stat(certPath); errors.Is(statErr, fs.ErrNotExist) {
		return a, true, a.create(certPath, keyPath)
	}
	return nil, false, errs.DataFile(certPath+" with its key", err, "remove both files to generate a new CA, then distribute it to clients")
}

func (a *OwnAuthority) create(certPath, keyPath string) (err error) {
	if a.key, err = pki.NewKey(); err != nil {
		return err
	}
	host, _ := os.Hostname() // informational only
	now := a.clock.Now()
	template := x509.Certificate{
		SerialNumber: newSerial(), Subject: pkix.Name{CommonName: "NekoQ on " + host},
		NotBefore: now.Add(-pki.AuthorityLife), NotAfter: now.Add(pki.AuthorityLife), // the clock may be ahead
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, a.key.Public(), a.key)
	if err != nil {
		return err
	}
	if a.cert, err = x509.ParseCertificate(der); err != nil {
		return err
	}
	key, err := pki.EncodeKey(a.key)
	if err != nil {
		return err
	}

	err = os.MkdirAll(filepath.Dir(certPath), 0o750)
	if err == nil {
		err = datafile.Replace(keyPath, key)
	}
	if err == nil {
		err = datafile.Replace(certPath, pki.EncodeCertificates(a.cert))
	}
	if err == nil {
		err = os.Chmod(certPath, 0o644) // clients must be able to read it
	}
	if err != nil {
		return errs.DataFile(certPath, err, "make the directory writable")
	}
	return nil
}

// newSerial returns a random 127-bit serial number.
func newSerial() *big.Int {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never fails
	b[0] &= 0x7f
	return new(big.Int).SetBytes(b)
}

// IssueDoor implements Authority.
func (a *OwnAuthority) IssueDoor(_ context.Context, names []string) (*tls.Certificate, error) {
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	now := a.clock.Now()
	template := x509.Certificate{
		SerialNumber: newSerial(), Subject: pkix.Name{CommonName: "NekoQ"}, NotBefore: now.Add(-pki.Before), NotAfter: now.Add(pki.Life),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}

	der, err := x509.CreateCertificate(rand.Reader, &template, a.cert, key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// Bundle implements Authority.
func (a *OwnAuthority) Bundle() []*x509.Certificate { return []*x509.Certificate{a.cert} }

// Changed implements Authority. This CA never changes.
func (*OwnAuthority) Changed() <-chan struct{} { return nil }
