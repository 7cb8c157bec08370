// Package oidc logs users in at an OpenID Connect provider. It supports the authorization code flow and
// the device flow, both with PKCE, and maps the provider's claims to users and roles.
//
// A Provider is safe for concurrent use. It sends no request before the first login, so an unreachable
// provider does not prevent a node from starting.
package oidc

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"nekoq/internal/sleep"
	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// Provider is the client of one OpenID Connect provider. It implements access.IdentityProvider.
type Provider struct {
	cfg    Config
	client *client

	mu         clock.Mutex
	discovered *oidc.Provider // nil until discovery succeeds
}

// requestTimeout limits each HTTP request to the provider.
const requestTimeout = 10 * time.Second

// New returns the configured provider, or nil if cfg has no issuer.
func New(cfg Config) (*Provider, error) {
	if cfg.Issuer == "" {
		return nil, nil
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	if cfg.CAFile != "" {
		pem, err := os.ReadFile(cfg.CAFile)
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "auth.oidc.ca_file = %q cannot be read: %v", cfg.CAFile, err).Wrap(err)
		}
		pool := x509.NewCertPool()
		if !pool.AppendCertsFromPEM(pem) {
			return nil, errs.New(errs.InvalidArgument, "auth.oidc.ca_file = %q contains no PEM certificate", cfg.CAFile)
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	}
	httpClient := &http.Client{Transport: limitedTransport{transport}, Timeout: requestTimeout}
	return &Provider{cfg: cfg, client: newClient(cfg.ClientID, cfg.ClientSecret, httpClient)}, nil
}

// Name implements access.People.
func (p *Provider) Name() string { return p.cfg.Name }

// Roles implements access.IdentityProvider.
func (p *Provider) Roles() (roles []string) {
	for _, role := range mappings(p.cfg.Roles) {
		roles = append(roles, role)
	}
	return roles
}

// MapsTo implements access.IdentityProvider.
func (p *Provider) MapsTo(user string) bool {
	for _, mapped := range mappings(p.cfg.Users) {
		if mapped == user {
			return true
		}
	}
	return false
}

// Close closes idle connections to the provider.
func (p *Provider) Close() { p.client.http.CloseIdleConnections() }

// discover fetches the provider's discovery document and caches it.
func (p *Provider) discover(ctx context.Context) (*oidc.Provider, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.discovered != nil {
		return p.discovered, nil
	}
	discovered, err := oidc.NewProvider(oidc.ClientContext(ctx, p.client.http), p.cfg.Issuer)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "OpenID Connect discovery failed for the provider %s (auth.oidc.issuer): %.500v",
			p.cfg.Issuer, err).Wrap(err)
	}
	p.discovered = discovered
	return discovered, nil
}

// flow is the state of a login that Finish needs when the browser returns from the provider.
type flow struct {
	State    string `json:"state"`
	Nonce    string `json:"nonce"`
	Verifier string `json:"verifier"`
	Callback string `json:"callback"`
}

// Begin implements access.People.
func (p *Provider) Begin(ctx context.Context, callback string) (authURL string, encodedFlow []byte, err error) {
	discovered, err := p.discover(ctx)
	if err != nil {
		return "", nil, err
	}
	if p.cfg.Address != "" {
		callback = p.cfg.Address + access.CallbackPath
	}

	f := flow{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier(), Callback: callback}
	encodedFlow, err = json.Marshal(f)
	request := oauth2.Config{ClientID: p.cfg.ClientID, Endpoint: discovered.Endpoint(), RedirectURL: callback, Scopes: p.cfg.Scopes}
	return request.AuthCodeURL(f.State, oidc.Nonce(f.Nonce), oauth2.S256ChallengeOption(f.Verifier)), encodedFlow, err
}

// Finish implements access.People.
func (p *Provider) Finish(ctx context.Context, encodedFlow []byte, code, state string) (person access.Person, err error) {
	var f flow
	if err := json.Unmarshal(encodedFlow, &f); err != nil || subtle.ConstantTimeCompare([]byte(f.State), []byte(state)) != 1 {
		return person, errs.New(errs.Unauthenticated, "state: the response belongs to a different login; start again")
	}
	grant := url.Values{"grant_type": {"authorization_code"}, "code": {code}, "redirect_uri": {f.Callback}, "code_verifier": {f.Verifier}}
	return p.redeem(ctx, grant, f.Nonce)
}

// verifierMark separates the PKCE verifier from the provider's code in the device code that a client gets. The
// client sends both back, so any node can complete the login.
const verifierMark = ".pkce."

// BeginDevice implements access.People.
func (p *Provider) BeginDevice(ctx context.Context) (*api.Device, error) {
	discovered, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	endpoint := discovered.Endpoint().DeviceAuthURL
	if endpoint == "" {
		return nil, errs.New(errs.FailedPrecond,
			"the provider %s does not support device login (RFC 8628); log in to the portal, or use a token", p.cfg.Issuer)
	}

	verifier := oauth2.GenerateVerifier()
	request := url.Values{
		"client_id":             {p.cfg.ClientID},
		"scope":                 {strings.Join(p.cfg.Scopes, " ")},
		"code_challenge":        {oauth2.S256ChallengeFromVerifier(verifier)},
		"code_challenge_method": {"S256"},
	}
	var d oauth2.DeviceAuthResponse
	if err := p.client.post(ctx, endpoint, request, &d); err != nil {
		return nil, err
	}
	return &api.Device{
		Code: verifier + verifierMark + d.DeviceCode, UserCode: d.UserCode, URL: d.VerificationURI,
		Complete: d.VerificationURIComplete, Until: d.Expiry, Interval: d.Interval,
	}, nil
}

// PollDevice implements access.IdentityProvider.
func (p *Provider) PollDevice(ctx context.Context, code string) (access.Person, error) {
	verifier, deviceCode, _ := strings.Cut(code, verifierMark) // the provider rejects a code without its second part
	grant := url.Values{
		"grant_type": {"urn:ietf:params:oauth:grant-type:device_code"}, "client_id": {p.cfg.ClientID},
		"device_code": {deviceCode}, "code_verifier": {verifier},
	}

	person, err := p.redeem(ctx, grant, "" /* nonce */)
	switch rejectionCode(err) {
	case "authorization_pending":
		return person, access.ErrPending
	case "slow_down":
		return person, access.ErrSlowDown
	}
	return person, err
}

// FinishDevice implements access.People. A node calls PollDevice instead, so that no deadline interrupts a poll.
func (p *Provider) FinishDevice(ctx context.Context, code string, interval time.Duration) (access.Person, error) {
	interval = api.PollInterval(int64(interval / time.Second))
	for sleep.For(ctx, interval) {
		person, err := p.PollDevice(ctx, code)
		if errors.Is(err, access.ErrSlowDown) {
			interval += 5 * time.Second // RFC 8628, section 3.5
		} else if !errors.Is(err, access.ErrPending) {
			return person, err
		}
	}
	return access.Person{}, errs.From(ctx.Err())
}

// tokens is a response of the token endpoint.
type tokens struct {
	ID     string `json:"id_token"`
	Access string `json:"access_token"`
}

// redeem exchanges a grant for tokens, verifies the ID token and its nonce, and maps the claims to a user.
func (p *Provider) redeem(ctx context.Context, grant url.Values, nonce string) (person access.Person, err error) {
	discovered, err := p.discover(ctx)
	if err != nil {
		return person, err
	}
	var granted tokens
	if err := p.client.post(ctx, discovered.Endpoint().TokenURL, grant, &granted); err != nil {
		return person, err
	}
	if granted.ID == "" {
		return person, errs.New(errs.Unauthenticated, "the provider returned no id_token; auth.oidc.scopes must include openid")
	}

	ctx = oidc.ClientContext(ctx, p.client.http)
	idToken, err := discovered.VerifierContext(ctx, &oidc.Config{ClientID: p.cfg.ClientID}).Verify(ctx, granted.ID)
	if err != nil {
		return person, errs.New(errs.Unauthenticated, "the provider's ID token is not valid: %.500v", err).Wrap(err)
	}
	if subtle.ConstantTimeCompare([]byte(idToken.Nonce), []byte(nonce)) != 1 {
		return person, errs.New(errs.Unauthenticated, "nonce: the ID token belongs to a different login; start again")
	}

	id := identity{askUserInfo: func() (claimSet, error) { return userInfo(ctx, discovered, granted.Access, idToken.Subject) }}
	if err := idToken.Claims(&id.idToken); err != nil {
		return person, errs.New(errs.Unauthenticated, "the provider's claims cannot be read: %v", err).Wrap(err)
	}
	return p.cfg.personOf(&id)
}

// userInfo returns the claims that the UserInfo endpoint has about subject. A provider need not have one.
func userInfo(ctx context.Context, discovered *oidc.Provider, accessToken, subject string) (claimSet, error) {
	claims := claimSet{}
	if discovered.UserInfoEndpoint() == "" {
		return claims, nil
	}

	info, err := discovered.UserInfo(ctx, oauth2.StaticTokenSource(&oauth2.Token{AccessToken: accessToken}))
	if err == nil {
		err = info.Claims(&claims)
	}
	if err != nil {
		return nil, errs.New(errs.Unavailable, "the provider's UserInfo request failed: %.500v", err).Wrap(err)
	}
	if info.Subject != subject { // OpenID Connect Core, section 5.3.2
		return nil, errs.New(errs.Unauthenticated, "the provider's UserInfo is about the subject %.255q instead of %.255q", info.Subject, subject)
	}
	return claims, nil
}
