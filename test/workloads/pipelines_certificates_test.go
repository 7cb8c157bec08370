package workloads_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/pipelines/api"
	"nekoq/services/outgoing"
	"nekoq/services/testkit/virtual"
)

// clientCertificate returns a certificate and its key in PEM.
func clientCertificate(t *testing.T) (cert, key string) {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	certDER, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	require.NoError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)

	cert = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}))
	key = string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
	return cert, key
}

func TestApplyChecksLiteralCertificates(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		certPEM, keyPEM := clientCertificate(t)
		_, otherPEM := clientCertificate(t)
		s.publishSecret("pem", "not renewed yet")
		cert, key, other := &api.Credential{Value: certPEM}, &api.Credential{Value: keyPEM}, &api.Credential{Value: otherPEM}
		junk, secret := &api.Credential{Value: "5"}, &api.Credential{Secret: "default/shop/pem"}

		request := definition(t, "p", database)
		for want, fields := range map[string]*api.DatabaseTLS{
			"source.postgres.tls.ca is not PEM":            {CA: junk},
			`source.postgres.tls.cert holds "PRIVATE KEY"`: {Cert: key, Key: cert},
			"source.postgres.tls.cert is not PEM":          {Cert: junk, Key: secret},
			"source.postgres.tls.key is not PEM":           {Cert: secret, Key: junk},
			"source.postgres.tls.key must be the key of":   {Cert: cert, Key: other},
		} {
			for _, request.DryRun = range []bool{true, false} {
				request.Source.Postgres.TLS = fields
				_, err := client.Call(t.Context(), s.root, &api.Apply, request)
				require.ErrorContains(t, err, want)
			}
		}

		request.Source.Postgres.TLS = &api.DatabaseTLS{CA: secret, Cert: secret, Key: key}
		request.Sink = api.Sink{Kafka: &api.Kafka{Brokers: []string{"kafka.invalid:9093"}, Topic: "t", TLS: true, CA: junk}}
		succeed(t, s.root, &api.Apply, request)
	})
}

func TestClientCertificateOfADatabase(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		cert, key := clientCertificate(t)
		bundle := strings.Repeat(cert, 220_000/len(cert)) // as large as Debian's
		s := startPipelines(t)
		s.publishSecret("ca", bundle)
		request := definition(t, "p", database)
		request.Source.Postgres.TLS = &api.DatabaseTLS{
			CA: &api.Credential{Secret: "default/shop/ca"}, Cert: &api.Credential{Value: bundle}, Key: &api.Credential{Value: key},
		}
		shown := succeed(t, s.root, &api.Apply, request).Pipeline.Spec
		require.Equal(t, outgoing.Hidden, shown.Source.Postgres.TLS.Key.Value)
		require.Equal(t, bundle, shown.Source.Postgres.TLS.Cert.Value)

		current := s.runtime("current")
		require.Equal(t, key, current.task("p").Spec.Source.Postgres.TLS.Key.Value)

		// A hidden key is kept only for the same server.
		text, err := json.Marshal(shown)
		require.NoError(t, err)
		for _, edit := range []struct {
			old, new string
			kept     bool
		}{
			{"orders", "orders", true},
			{"ann:(hidden)@db.invalid", "ann@other.invalid", false},
			{"default/shop/ca", "default/shop/other", false},
		} {
			edited := &api.ApplyRequest{Ref: api.Ref{Name: "p"}}
			require.NoError(t, json.Unmarshal([]byte(strings.Replace(string(text), edit.old, edit.new, 1)), &edited.Spec))
			_, err := client.Call(t.Context(), s.root, &api.Apply, edited)
			if edit.kept {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, "send the secret again")
			}
		}
	})
}
