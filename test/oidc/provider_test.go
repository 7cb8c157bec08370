// Package oidc logs in at two OpenID Connect providers that others have written: the built binary at the npm
// package oidc-provider, and package oidc at github.com/zitadel/oidc. It is a module of its own, so that
// the program does not depend on what the second needs.
package oidc

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"

	"nekoq/services/access"
	"nekoq/services/access/oidc"
	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
)

// where the browser comes back.
const callback = "http://localhost:9999" + access.CallbackPath

// people are those whom the provider knows, by their names, which are their ids too.
type people map[string]*storage.User

func (p people) GetUserByID(id string) *storage.User         { return p[id] }
func (p people) GetUserByUsername(name string) *storage.User { return p[name] }
func (p people) ExampleClientID() string                     { return "service" }

const password = "verysecure"

func newProvider(t *testing.T) (issuer string) {
	known := people{}
	for name, checked := range map[string]bool{"alice": true, "mallory": false} {
		known[name] = &storage.User{ID: name, Username: name, Password: password, Email: name + "@example.com", EmailVerified: checked}
	}
	storage.RegisterClients(storage.WebClient("web", "secret", callback), storage.DeviceClient("device", "secret"))

	var handler http.Handler
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(w, r) }))
	t.Cleanup(server.Close)
	issuer = server.URL + "/"
	handler = exampleop.SetupServer(issuer, storage.NewStorage(known), slog.New(slog.DiscardHandler), false)
	return issuer
}

// browser keeps cookies and stops where it would come back.
type browser struct {
	*testing.T
	*http.Client
}

func newBrowser(t *testing.T) browser {
	jar, err := cookiejar.New(nil)
	require.NoError(t, err)
	return browser{t, &http.Client{Jar: jar, CheckRedirect: func(r *http.Request, _ []*http.Request) error {
		if r.URL.Host == "localhost:9999" {
			return http.ErrUseLastResponse
		}
		return nil
	}}}
}

func (b browser) submit(address string, form url.Values) *http.Response {
	res, err := b.PostForm(address, form)
	require.NoError(b, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	require.NoError(b, err)
	require.Less(b, res.StatusCode, 400, string(text))
	return res
}

func TestCodeFlow(t *testing.T) {
	cfg := oidc.DefaultConfig()
	cfg.Issuer, cfg.ClientID, cfg.ClientSecret, cfg.Roles = newProvider(t), "web", "secret", []string{"*=system:reader"}
	byName := cfg
	byName.UserClaim = "preferred_username"

	for _, c := range []struct {
		cfg        oidc.Config
		name, user string
	}{{cfg, "alice", "oidc/alice@example.com"}, {cfg, "mallory", ""}, {byName, "mallory", "oidc/mallory"}} {
		p, err := oidc.New(c.cfg)
		require.NoError(t, err)
		address, kept, err := p.Begin(t.Context(), callback)
		require.NoError(t, err)

		b := newBrowser(t)
		page, err := b.Get(address)
		require.NoError(t, err)
		require.NoError(t, page.Body.Close())
		back := b.submit(page.Request.URL.String(), url.Values{"username": {c.name}, "password": {password}, "id": {page.Request.URL.Query().Get("authRequestID")}})
		came, err := url.Parse(back.Header.Get("Location"))
		require.NoError(t, err)
		code, state := came.Query().Get("code"), came.Query().Get("state")
		require.NotEmpty(t, code, came)

		_, err = p.Finish(t.Context(), kept, code, "another")
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
		who, err := p.Finish(t.Context(), kept, code, state)
		if c.user == "" {
			require.ErrorContains(t, err, "has not verified the email")
			continue
		}
		require.NoError(t, err)
		require.Equal(t, access.Person{User: c.user, Roles: []string{"system:reader"}}, who)
		_, err = p.Finish(t.Context(), kept, code, state)
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err), "a code counts once")
	}
}

func TestDeviceFlow(t *testing.T) {
	cfg := oidc.DefaultConfig()
	cfg.Issuer, cfg.ClientID, cfg.ClientSecret = newProvider(t), "device", "secret"
	p, err := oidc.New(cfg)
	require.NoError(t, err)
	d, err := p.BeginDevice(t.Context())
	require.NoError(t, err)

	_, err = p.PollDevice(t.Context(), d.Code)
	require.ErrorIs(t, err, access.ErrPending)

	b := newBrowser(t)
	b.submit(cfg.Issuer+"device/login", url.Values{"user_code": {d.UserCode}, "username": {"alice"}, "password": {password}})
	b.submit(cfg.Issuer+"device/confirm", url.Values{"action": {"allowed"}})
	who, err := p.FinishDevice(wait.Context(t), d.Code, time.Second)
	require.NoError(t, err)
	require.Equal(t, "oidc/alice@example.com", who.User)
}
