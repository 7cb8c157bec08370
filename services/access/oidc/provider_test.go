package oidc

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/stretchr/testify/require"

	"nekoq/services/access"
	"nekoq/services/errs"
)

// providerWith returns the client of a provider at which handler serves everything but discovery.
func providerWith(t *testing.T, secret string, handler http.HandlerFunc) *Provider {
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	mux.Handle("/", handler)
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer": "%[1]s", "token_endpoint": "%[1]s/token", "userinfo_endpoint": "%[1]s/userinfo",
			"device_authorization_endpoint": "%[1]s/device"}`, server.URL)
	})

	p, err := New(Config{Issuer: server.URL, ClientID: "nekoq", ClientSecret: secret})
	require.NoError(t, err)
	t.Cleanup(p.Close)
	return p
}

func TestPollsAuthenticateAsTheProviderDemands(t *testing.T) {
	for name, c := range map[string]struct {
		secret  string
		accepts func(r *http.Request) bool
	}{
		"header": {"a b", func(r *http.Request) bool {
			_, secret, _ := r.BasicAuth()
			return secret == "a+b" && !r.PostForm.Has("client_secret")
		}},
		"form": {"a b", func(r *http.Request) bool {
			return r.PostForm.Get("client_secret") == "a b" && r.Header.Get("Authorization") == ""
		}},
		"public client": {"", func(r *http.Request) bool {
			return r.PostForm.Get("client_id") == "nekoq" && !r.PostForm.Has("client_secret") && r.Header.Get("Authorization") == ""
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int64
			p := providerWith(t, c.secret, func(w http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				code := r.PostFormValue("device_code")
				if !c.accepts(r) {
					code = "invalid_client"
				}
				http.Error(w, `{"error": "`+code+`"}`, http.StatusBadRequest)
			})

			_, err := p.PollDevice(t.Context(), "verifier"+verifierMark+"authorization_pending")
			require.ErrorIs(t, err, access.ErrPending)

			requests.Store(0)
			_, err = p.PollDevice(t.Context(), "verifier"+verifierMark+"slow_down")
			require.ErrorIs(t, err, access.ErrSlowDown)
			require.EqualValues(t, 1, requests.Load(), "a second request would come too soon")

			_, err = p.PollDevice(t.Context(), "verifier"+verifierMark+"invalid_grant")
			require.Equal(t, "the provider rejected the login: invalid_grant", errs.From(err).Message)
		})
	}
}

func TestFailingProviderIsUnavailable(t *testing.T) {
	p := providerWith(t, "secret", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", http.StatusBadGateway) })
	_, err := p.BeginDevice(t.Context())
	require.Equal(t, errs.Unavailable, errs.CodeOf(err))
	require.ErrorContains(t, err, "502 Bad Gateway")
}

func TestUserInfoIsChecked(t *testing.T) {
	for response, failure := range map[string]string{
		`{"sub": "2"}`: `about the subject "2" instead of "1"`,
		`{}`:           `about the subject "" instead of "1"`,
		`{"sub": "1"}` + strings.Repeat(" ", maxResponseBytes): "exceeds the limit of 1048576 bytes",
	} {
		p := providerWith(t, "", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, response) })
		discovered, err := p.discover(t.Context())
		require.NoError(t, err)

		_, err = userInfo(oidc.ClientContext(t.Context(), p.client.http), discovered, "token", "1")
		require.ErrorContains(t, err, failure)
	}
}
