package pemtext

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func encode(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

// selfSigned returns a certificate, and both it and its key in PEM.
func selfSigned(t *testing.T) (_ *x509.Certificate, certPEM, keyPEM string) {
	public, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, key)
	require.NoError(t, err)
	certificate, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	return certificate, encode("CERTIFICATE", der), encode("PRIVATE KEY", keyDER)
}

func assertRoots(t *testing.T, text string, want ...*x509.Certificate) {
	t.Helper()
	pool := x509.NewCertPool()
	for _, certificate := range want {
		pool.AddCert(certificate)
	}
	roots, err := Text{"ca", text}.Roots()
	require.NoError(t, err)
	assert.True(t, pool.Equal(roots))
}

func TestLayoutDoesNotMatter(t *testing.T) {
	first, cert, key := selfSigned(t)
	second, other, _ := selfSigned(t)
	breakWith := func(separator string) func(string) string { return strings.NewReplacer("\n", separator).Replace }

	for name, save := range map[string]func(string) string{
		"byte order mark": func(text string) string { return "\ufeff" + text },
		"attributes":      func(text string) string { return "Bag Attributes\n  friendlyName: db\n" + text },
		"no last newline": strings.TrimSpace,
		"CRLF":            breakWith("\r\n"),
		"CR":              breakWith("\r"),
		"indented":        breakWith("\n\t "),
		"folded":          breakWith(" "),
		"one line":        breakWith(""),
		"escaped":         breakWith(`\r\n`),
	} {
		t.Run(name, func(t *testing.T) {
			assertRoots(t, save(cert)+save(other), first, second)

			both := Text{"both", save(key) + save(cert) + save(other)}
			pair, err := KeyPair(both, both)
			require.NoError(t, err)
			assert.Equal(t, [][]byte{first.Raw, second.Raw}, pair.Certificate)
		})
	}
}

func TestUnusableCertificatesOfABundleAreSkipped(t *testing.T) {
	good, cert, _ := selfSigned(t)
	_, other, _ := selfSigned(t)
	assertRoots(t, other[:100]+"\n"+cert, good)
	assertRoots(t, "# "+other+cert, good)
}

func TestTrustSettings(t *testing.T) {
	ca, _, _ := selfSigned(t)
	type purposes = []asn1.ObjectIdentifier
	email := asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 3, 4}
	withSettings := func(s trustSettings) string {
		der, err := asn1.Marshal(s)
		require.NoError(t, err)
		return encode(trustedLabel, []byte(string(ca.Raw)+string(der)))
	}

	assertRoots(t, encode(trustedLabel, ca.Raw), ca)
	for _, s := range []trustSettings{{}, {Trusted: purposes{email, serverAuth}}, {Trusted: purposes{anyPurpose}}, {Rejected: purposes{email}}} {
		assertRoots(t, withSettings(s), ca)
	}
	for _, s := range []trustSettings{{Trusted: purposes{email}}, {Rejected: purposes{serverAuth}}, {purposes{serverAuth}, purposes{anyPurpose}}} {
		_, err := Text{"ca", withSettings(s)}.Roots()
		assert.ErrorIs(t, err, errDistrusted, s)
	}
}

func TestEachFaultHasItsError(t *testing.T) {
	certificate, cert, key := selfSigned(t)
	_, _, otherKey := selfSigned(t)
	lines := strings.SplitAfter(cert, "\n")
	body := base64.StdEncoding.EncodeToString(certificate.Raw)

	for text, want := range map[string]string{
		"5":                          "ca is not PEM",
		"/etc/ssl/ca.pem":            "ca is not PEM",
		cert[:100]:                   "ca is truncated",
		cert[:15]:                    "ca is truncated",
		cert[1:]:                     "ca is not PEM",
		body:                         "ca is not PEM",
		`"` + cert + `"`:             "remove any quotes",
		key:                          `PRIVATE KEY", but no certificate`,
		url.PathEscape(cert):         "ca is not PEM",
		encode("PKCS7", []byte("x")): `ca holds "PKCS7"`,
		string(certificate.Raw):      "ca is not PEM",

		strings.Replace(cert, lines[2], "", 1):               "ca is damaged",
		strings.Replace(cert, lines[2], "...\n", 1):          "ca is damaged",
		strings.Join(strings.Split(cert, ""), "\x00"):        "ca is not PEM",
		base64.StdEncoding.EncodeToString([]byte(cert)):      "ca is not PEM",
		encode("CERTIFICATE REQUEST", certificate.Raw):       `ca holds "CERTIFICATE REQUEST"`,
		encode("CERTIFICATE", certificate.RawTBSCertificate): "ca has an invalid certificate",
	} {
		_, err := Text{"ca", text}.Roots()
		assert.ErrorContains(t, err, want)
	}

	for text, want := range map[string]string{
		cert:     `key holds "CERTIFICATE"`,
		key[:50]: "key is truncated",
		otherKey: "key must be the key of the first certificate in cert",

		encode("PRIVATE KEY", []byte("short")):             "key is damaged",
		encode("PRIVATE KEY", make([]byte, maxKeyBytes+1)): "the limit is 5120",
		encode("ENCRYPTED PRIVATE KEY", []byte("x")):       "key has a passphrase",
		encode("OPENSSH PRIVATE KEY", []byte("x")):         "key is a key for SSH",
		encode("PUBLIC KEY", []byte("x")):                  `key holds "PUBLIC KEY"`,
	} {
		_, err := KeyPair(Text{"cert", cert}, Text{"key", text})
		assert.ErrorContains(t, err, want)
	}
}
