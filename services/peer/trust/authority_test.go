package trust

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/doors/tlsdoor/tlstest"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/pki"
)

func TestUnusableCAsAreRejected(t *testing.T) {
	now := time.Now()
	root := tlstest.New(t, now)
	refusal := func(certificates, key []byte) error {
		_, err := ImportAuthority(string(certificates), string(key), now)
		return err
	}

	for want, change := range map[string]func(*x509.Certificate){
		"CA:TRUE":     func(c *x509.Certificate) { c.IsCA, c.MaxPathLenZero = false, false },
		"has expired": func(c *x509.Certificate) { c.NotAfter = now.Add(-time.Minute) },
		"localhost":   func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"example.com"} },
		"key usage":   func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} },
	} {
		require.ErrorContains(t, refusal(root.Intermediate(change)), want)
	}

	cert, key := root.Intermediate()
	other, otherKey := root.Intermediate()
	require.NoError(t, refusal(append(cert, root.PEM()...), key))
	require.ErrorContains(t, refusal(append(cert, other...), key), "unknown authority")
	require.ErrorContains(t, refusal(cert, otherKey), "the key does not match")
	require.ErrorContains(t, refusal(cert, cert), "no PEM private key")
	require.ErrorContains(t, refusal(cert, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY"})), "password-protected")
}

func TestCAWithRSAKey(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: tlstest.NewSerial(), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)

	text := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	a, err := ImportAuthority(text("CERTIFICATE", der), text("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)), time.Now())
	require.NoError(t, err)

	kept, err := a.Key()
	require.NoError(t, err)
	_, err = pki.OpenAuthority(a.Certificate, kept)
	require.NoError(t, err)
}

// After a key theft, the CA can be rotated however many CAs the cluster already has.
func TestRotationAtCALimit(t *testing.T) {
	var full table.Trust
	for _, key := range []string{"a", "b", "c", "d"} {
		full.Authorities = append(full.Authorities, table.Authority{Key: []byte(key)})
	}

	_, err := MakeRoom(full, &api.SecurityRequest{})
	require.ErrorContains(t, err, "--after")
	stay, err := MakeRoom(full, &api.SecurityRequest{KeepOld: 1})
	require.NoError(t, err)
	require.Equal(t, []table.Authority{full.Authorities[0], full.Authorities[2], full.Authorities[3]}, stay)
}
