package workloads_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/pipelines/api"
	"nekoq/services/outgoing"
	"nekoq/services/testkit/virtual"
)

func TestClientCertificateOfADatabase(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const key = "-----BEGIN PRIVATE KEY-----hunter3"
		bundle := strings.Repeat("-----BEGIN CERTIFICATE-----\n", 8000) // as large as Debian's
		s := startPipelines(t)
		s.publishSecret("ca", bundle)
		request := definition(t, "p", database)
		request.Source.Postgres.TLS = &api.DatabaseTLS{
			CA: &api.Credential{Secret: "default/shop/ca"}, Cert: &api.Credential{Value: bundle}, Key: &api.Credential{Value: key},
		}
		shown := succeed(t, s.root, &api.Apply, request).Pipeline.Spec
		require.Equal(t, outgoing.Hidden, shown.Source.Postgres.TLS.Key.Value)
		require.Equal(t, bundle, shown.Source.Postgres.TLS.Cert.Value)

		// An older runtime would connect without verifying the server.
		s.runtime("old", func(r *fakeRuntime) { r.Protocol = 1 })
		s.await("p", api.Pending, "a version that supports tls")
		current := s.runtime("current", func(r *fakeRuntime) { r.Protocol = api.Protocol })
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
