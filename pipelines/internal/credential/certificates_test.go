package credential

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/pipelines/api"
)

const (
	certificate = "-----BEGIN CERTIFICATE-----\nPublicPublicPublic\n-----END CERTIFICATE-----\n"
	privateKey  = "-----BEGIN PRIVATE KEY-----\nSecret+Secret/Secret\n-----END PRIVATE KEY-----\n"
)

func TestKeysAreRedactedAndCertificatesAreNot(t *testing.T) {
	inURL := func(cert, key string) api.DatabaseSink {
		return api.DatabaseSink{URL: api.Credential{Value: "postgres://ann@db/?sslcert=" + url.PathEscape(cert) + "&sslkey=" + url.PathEscape(key)}}
	}
	inFields := func(cert, key string) api.DatabaseSink {
		return api.DatabaseSink{TLS: &api.DatabaseTLS{Cert: &api.Credential{Value: cert}, Key: &api.Credential{Value: key}}}
	}

	for _, sinkWith := range []func(cert, key string) api.DatabaseSink{inURL, inFields} {
		redact := func(cert, key, text string) string {
			return Redactor(&api.Task{Spec: api.Spec{Sink: api.Sink{Postgres: new(sinkWith(cert, key))}}}).Text(text)
		}
		assert.Equal(t, "PublicPublicPublic", redact(certificate, privateKey, "PublicPublicPublic"))
		assert.NotContains(t, redact(certificate, privateKey, privateKey), "Secret")
		assert.NotContains(t, redact(certificate+privateKey, "", privateKey), "Secret")
	}
}

func TestRenewedClientCertificateRedirectsNothing(t *testing.T) {
	bindings := func(option, value string) []Binding {
		return Bindings("p", []Resolved{{Field: "sink.mysql.url", Value: "mysql://ann@db/?" + option + "=" + value, Secret: true, Composed: true}})
	}
	assert.Equal(t, bindings("ssl-cert", "old"), bindings("ssl-cert", "new"))
	assert.NotEqual(t, bindings("ssl-ca", "old"), bindings("ssl-ca", "new"))
}
