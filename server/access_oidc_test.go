package server_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/services/access/accesstoken"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/localswitch"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// provider is a fake OpenID provider that accepts any claimed identity. test/oidc runs the same checks
// against a real one.
type provider struct {
	*testing.T
	*httptest.Server
	key ed25519.PrivateKey

	mu     sync.Mutex
	says   jwt.MapClaims         // of who logs in next
	logins map[string]url.Values // by code
	device bool                  // the user has entered the code
}

func newProvider(t *testing.T) *provider {
	_, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	p := &provider{T: t, key: key, logins: map[string]url.Values{}}
	mux := http.NewServeMux()
	p.Server = httptest.NewServer(mux)
	t.Cleanup(p.Close)

	answer := func(w http.ResponseWriter, v any) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(v)
	}
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, map[string]any{
			"issuer": p.URL, "authorization_endpoint": p.URL + "/auth", "token_endpoint": p.URL + "/token", "device_authorization_endpoint": p.URL + "/device",
			"jwks_uri": p.URL + "/keys", "id_token_signing_alg_values_supported": []string{"EdDSA"},
		})
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, map[string]any{"keys": accesstoken.NewKeySet(map[string][]byte{"k": key.Public().(ed25519.PublicKey)}).List()})
	})
	mux.HandleFunc("/auth", func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.logins["code-"+q.Get("state")] = q
		http.Redirect(w, r, q.Get("redirect_uri")+"?"+url.Values{"code": {"code-" + q.Get("state")}, "state": {q.Get("state")}, "iss": {p.URL}}.Encode(), http.StatusFound)
	})
	mux.HandleFunc("/device", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, map[string]any{"device_code": "d", "user_code": "BDWP", "verification_uri": p.URL + "/enter", "expires_in": 60, "interval": 1})
	})
	mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) { p.giveToken(w, r, answer) })
	return p
}

func (p *provider) giveToken(w http.ResponseWriter, r *http.Request, answer func(http.ResponseWriter, any)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	refuse := func(code string) {
		w.WriteHeader(http.StatusBadRequest)
		answer(w, map[string]string{"error": code})
	}
	login, nonce := p.logins[r.FormValue("code")], ""
	switch {
	case r.FormValue("device_code") != "" && !p.device:
		refuse("authorization_pending")
		return
	case r.FormValue("device_code") == "":
		sum := sha256.Sum256([]byte(r.FormValue("code_verifier")))
		if login == nil || login.Get("code_challenge") != base64.RawURLEncoding.EncodeToString(sum[:]) || login.Get("redirect_uri") != r.FormValue("redirect_uri") {
			refuse("invalid_grant")
			return
		}
		nonce = login.Get("nonce")
		delete(p.logins, r.FormValue("code"))
	}

	claims := jwt.MapClaims{"iss": p.URL, "aud": "nekoq", "sub": "1", "exp": time.Now().Add(time.Hour).Unix(), "iat": time.Now().Unix(), "nonce": nonce}
	for name, value := range p.says {
		claims[name] = value
	}
	token := jwt.NewWithClaims(jwt.SigningMethodEdDSA, claims)
	token.Header["kid"] = "k"
	text, err := token.SignedString(p.key)
	require.NoError(p, err)
	answer(w, map[string]any{"access_token": "a", "token_type": "Bearer", "id_token": text})
}

func (p *provider) say(claims jwt.MapClaims) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.says = claims
}

// browser keeps cookies, and reaches the LocalSwitch under the name nekoq.
type browser struct {
	*http.Client
	sw *localswitch.Switch
}

func (b browser) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == "nekoq" {
		return b.sw.HTTPClient().Transport.RoundTrip(r)
	}
	r.Close = true
	return http.DefaultTransport.RoundTrip(r)
}

func newBrowser(t *testing.T, sw *localswitch.Switch) browser {
	jar, err := cookiejar.New(nil)
	require.NoError(t, err)
	b := browser{sw: sw}
	b.Client = &http.Client{Jar: jar, Transport: b}
	return b
}

func (b browser) get(t *testing.T, address string) (*http.Response, string) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	require.NoError(t, err)
	req.Header.Set("Accept", "text/html,*/*;q=0.8")
	res, err := b.Do(req)
	require.NoError(t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return res, string(body)
}

func TestOIDCLogin(t *testing.T) {
	t.Parallel()
	p := newProvider(t)
	sw, _ := startSwitch(t, "", func(c *configs.Config) {
		c.OIDC.Issuer, c.OIDC.ClientID, c.OIDC.ClientSecret = p.URL, "nekoq", "secret"
		c.OIDC.Roles, c.OIDC.Users = []string{"ops=system:operator", "*=system:reader"}, []string{"boss@example.com=root"}
	})
	enableAuth(t, sw.App())

	logIn := func(b browser, claims jwt.MapClaims) (*http.Response, string) {
		p.say(claims)
		return b.get(t, "http://nekoq/v1/auth/oidc?return=/v1/auth")
	}
	self := func(body string) (s api.Self) {
		require.NoError(t, json.Unmarshal([]byte(body), &s), body)
		return s
	}

	t.Run("in a browser", func(t *testing.T) {
		b := newBrowser(t, sw)
		alice := jwt.MapClaims{"email": "Alice@example.com", "email_verified": true, "groups": []string{"ops", "other"}}
		res, body := logIn(b, alice)
		require.Equal(t, "/v1/auth", res.Request.URL.Path, body)
		require.Equal(t, "oidc/alice@example.com", self(body).User)
		require.Equal(t, []string{"system:operator", "system:reader"}, self(body).Roles)

		// The roles follow the groups, and the session from before does.
		alice["groups"] = []string{}
		_, body = logIn(newBrowser(t, sw), alice)
		require.Equal(t, []string{"system:reader"}, self(body).Roles)
		_, body = b.get(t, "http://nekoq/v1/auth")
		require.Equal(t, []string{"system:reader"}, self(body).Roles)

		_, body = logIn(newBrowser(t, sw), jwt.MapClaims{"email": "boss@example.com", "email_verified": true})
		require.Equal(t, "root", self(body).User, "as the settings say")
	})

	t.Run("rejected", func(t *testing.T) {
		for name, claims := range map[string]jwt.MapClaims{
			"an email that nobody checked": {"email": "root@example.com", "email_verified": false},
			"no email":                     {},
			"for somebody else":            {"email": "a@example.com", "email_verified": true, "aud": "other"},
			"another log-in's word":        {"email": "a@example.com", "email_verified": true, "nonce": "other"},
			"ended":                        {"email": "a@example.com", "email_verified": true, "exp": 1},
		} {
			res, body := logIn(newBrowser(t, sw), claims)
			require.Equal(t, 401, res.StatusCode, "%s: %s", name, body)
		}
		// Login CSRF: the browser follows a link to the callback of a login that it did not start.
		res, _ := newBrowser(t, sw).get(t, "http://nekoq/v1/auth/oidc/callback?code=code-x&state=x")
		require.Equal(t, 401, res.StatusCode)
		for _, elsewhere := range []string{"https://evil.example/", "//evil.example", `/\evil.example`} {
			res, _ = newBrowser(t, sw).get(t, "http://nekoq/v1/auth/oidc?return="+url.QueryEscape(elsewhere))
			require.Equal(t, 400, res.StatusCode, elsewhere)
		}
	})

	t.Run("a failure is a page, except for a program", func(t *testing.T) {
		b := newBrowser(t, sw)
		res, body := logIn(b, jwt.MapClaims{"email": "<b>@example.com"})
		require.Equal(t, "text/html; charset=utf-8", res.Header.Get("Content-Type"))
		require.Contains(t, body, "has not verified the email address &lt;b&gt;@example.com")

		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://nekoq/v1/auth/oidc/callback", nil)
		require.NoError(t, err)
		res, err = b.Do(req)
		require.NoError(t, err)
		defer res.Body.Close()
		var problem httpapi.Problem
		require.NoError(t, json.NewDecoder(res.Body).Decode(&problem))
		require.Equal(t, httpapi.ProblemType, res.Header.Get("Content-Type"))
		require.Equal(t, "unauthenticated", problem.Code)
	})

	t.Run("on the command line", func(t *testing.T) {
		p.say(jwt.MapClaims{"email": "bob@example.com", "email_verified": true})
		d, err := client.Call(wait.Context(t), sw.Client(), &api.BeginDevice, &operation.Empty{})
		require.NoError(t, err)
		require.Equal(t, "BDWP", d.UserCode)
		p.mu.Lock()
		p.device = true
		p.mu.Unlock()
		s, err := client.Call(wait.Context(t), sw.Client(), &api.FinishDevice, &api.DeviceRequest{Code: d.Code, Interval: d.Interval})
		require.NoError(t, err)
		require.Equal(t, "oidc/bob@example.com", s.User)
		_, err = client.Call(wait.Context(t), sw.Client(), &api.LogIn, &api.LogInRequest{User: s.User, Password: ""})
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
	})
}
