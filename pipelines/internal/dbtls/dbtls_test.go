package dbtls

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
)

// identity is a certificate with its key.
type identity struct {
	*x509.Certificate
	key             ed25519.PrivateKey
	certPEM, keyPEM string
}

// issue signs a template. Without an issuer, it makes a CA.
func issue(t *testing.T, issuer *identity, commonName string, template x509.Certificate) *identity {
	public, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	template.Subject, template.NotAfter = pkix.Name{CommonName: commonName}, time.Now().Add(time.Hour)
	if issuer == nil {
		template.IsCA, template.BasicConstraintsValid = true, true
		issuer = &identity{Certificate: &template, key: key}
	}

	der, err := x509.CreateCertificate(rand.Reader, &template, issuer.Certificate, public, issuer.key)
	require.NoError(t, err)
	certificate, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)

	encode := func(kind string, b []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}))
	}
	return &identity{certificate, key, encode("CERTIFICATE", der), encode("PRIVATE KEY", keyDER)}
}

func TestServerIsVerifiedAsByPsql(t *testing.T) {
	var plain x509.Certificate
	ca := issue(t, nil, "ca", plain)
	untrustedCA := issue(t, nil, "untrusted", plain)
	constrained := issue(t, nil, "constrained", x509.Certificate{PermittedDNSDomains: []string{"example"}})
	named := x509.Certificate{DNSNames: []string{"other.test"}}
	addressed := x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 2)}}
	const wayOut = "use verify-ca"

	for name, test := range map[string]struct {
		server *identity
		host   string
		level  Verification
		want   string
	}{
		"alternative name":       {issue(t, ca, "x", named), "other.test", VerifyHost, ""},
		"common name":            {issue(t, ca, "DB.test", plain), "db.test", VerifyHost, ""},
		"wildcard":               {issue(t, ca, "*.test", plain), "db.test", VerifyHost, ""},
		"wildcard for one label": {issue(t, ca, "*.test", plain), "a.db.test", VerifyHost, wayOut},
		"address":                {issue(t, ca, "127.0.0.1", named), "127.0.0.1", VerifyHost, ""},
		"beside addresses":       {issue(t, ca, "db.test", addressed), "db.test", VerifyHost, ""},
		"overridden name":        {issue(t, ca, "db.test", named), "db.test", VerifyHost, wayOut},
		"overridden address":     {issue(t, ca, "127.0.0.1", addressed), "127.0.0.1", VerifyHost, wayOut},
		"other common name":      {issue(t, ca, "x", plain), "db.test", VerifyHost, `Common Name is "x"`},
		"name constraints":       {issue(t, constrained, "db.test", plain), "db.test", VerifyHost, "name constraints"},
		"chain only":             {issue(t, ca, "x", plain), "db.test", VerifyChain, ""},
		"other CA":               {issue(t, untrustedCA, "db.test", plain), "db.test", VerifyHost, "unknown authority"},
		"other CA, chain only":   {issue(t, untrustedCA, "db.test", plain), "db.test", VerifyChain, "unknown authority"},
	} {
		options := Options{CA: Option{Name: "ca", Value: ca.certPEM + constrained.certPEM}}
		config, err := options.Config(test.host, test.level, "verify-ca")
		require.NoError(t, err, name)

		err = config.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{test.server.Certificate}})
		if test.want == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, test.want, name)
		}
	}
}

func TestClientCertificate(t *testing.T) {
	client, other := issue(t, nil, "client", x509.Certificate{}), issue(t, nil, "other", x509.Certificate{})
	configure := func(cert, key string) (*tls.Config, error) {
		var options Options
		require.NoError(t, options.Add(&api.DatabaseTLS{Cert: &api.Credential{Value: cert}, Key: &api.Credential{Value: key}}))
		return options.Config("db.test", VerifyNothing, "")
	}

	config, err := configure(client.certPEM, client.keyPEM)
	require.NoError(t, err)
	presented, err := config.GetClientCertificate(&tls.CertificateRequestInfo{})
	require.NoError(t, err)
	require.Equal(t, [][]byte{client.Raw}, presented.Certificate)

	for want, pair := range map[string][2]string{
		"set both":            {client.certPEM, ""},
		"tls.cert is not PEM": {"client.crt", client.keyPEM},
		"tls.key is not PEM":  {client.certPEM, "client.key"},
		"has a passphrase":    {client.certPEM, "-----BEGIN ENCRYPTED PRIVATE KEY-----"},
		"does not match":      {client.certPEM, other.keyPEM},
	} {
		_, err := configure(pair[0], pair[1])
		require.ErrorContains(t, err, want)
	}

	inURL := Options{Key: Option{Name: "sslkey", Value: client.keyPEM}}
	require.ErrorContains(t, inURL.Add(&api.DatabaseTLS{Key: &api.Credential{Value: client.keyPEM}}), "both tls.key and the URL option sslkey")
}
