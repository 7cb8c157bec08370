// Package oidc logs users in at an OpenID Connect provider. It supports the authorization code flow, with
// PKCE, state and nonce, and the device flow, and maps the provider's claims to users and roles.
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
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"nekoq/services/access"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// Provider is the client of one OpenID Connect provider. It implements access.People.
type Provider struct {
	cfg    Config
	client *http.Client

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
	return &Provider{cfg: cfg, client: &http.Client{Transport: transport, Timeout: requestTimeout}}, nil
}

// Name implements access.People.
func (p *Provider) Name() string { return p.cfg.Name }

// Close closes idle connections to the provider.
func (p *Provider) Close() { p.client.CloseIdleConnections() }

// discover fetches the provider's discovery document and caches it.
func (p *Provider) discover(ctx context.Context) (*oidc.Provider, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.discovered != nil {
		return p.discovered, nil
	}
	discovered, err := oidc.NewProvider(oidc.ClientContext(ctx, p.client), p.cfg.Issuer)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "OpenID Connect discovery failed for the provider %s (auth.oidc.issuer): %v",
			p.cfg.Issuer, err).Wrap(err)
	}
	p.discovered = discovered
	return discovered, nil
}

func (p *Provider) oauthConfig(discovered *oidc.Provider, callback string) *oauth2.Config {
	return &oauth2.Config{
		ClientID:     p.cfg.ClientID,
		ClientSecret: p.cfg.ClientSecret,
		Endpoint:     discovered.Endpoint(),
		RedirectURL:  callback,
		Scopes:       p.cfg.Scopes,
	}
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
	return p.oauthConfig(discovered, callback).AuthCodeURL(f.State,
		oidc.Nonce(f.Nonce), oauth2.S256ChallengeOption(f.Verifier)), encodedFlow, err
}

// Finish implements access.People.
func (p *Provider) Finish(ctx context.Context, encodedFlow []byte, code, state string) (person access.Person, err error) {
	var f flow
	if err := json.Unmarshal(encodedFlow, &f); err != nil || subtle.ConstantTimeCompare([]byte(f.State), []byte(state)) != 1 {
		return person, errs.New(errs.Unauthenticated, "state: the response belongs to a different login; start again")
	}
	discovered, err := p.discover(ctx)
	if err != nil {
		return person, err
	}
	ctx = oidc.ClientContext(ctx, p.client)
	token, err := p.oauthConfig(discovered, f.Callback).Exchange(ctx, code, oauth2.VerifierOption(f.Verifier))
	if err != nil {
		return person, convertError(err)
	}
	return p.verifyIdentity(ctx, discovered, token, f.Nonce)
}

// BeginDevice implements access.People.
func (p *Provider) BeginDevice(ctx context.Context) (*api.Device, error) {
	discovered, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	if discovered.Endpoint().DeviceAuthURL == "" {
		return nil, errs.New(errs.FailedPrecond,
			"the provider %s does not support device login (RFC 8628); log in to the portal, or use a token", p.cfg.Issuer)
	}
	var secret []oauth2.AuthCodeOption
	if p.cfg.ClientSecret != "" {
		secret = append(secret, oauth2.SetAuthURLParam("client_secret", p.cfg.ClientSecret))
	}
	d, err := p.oauthConfig(discovered, "").DeviceAuth(oidc.ClientContext(ctx, p.client), secret...)
	if err != nil {
		return nil, convertError(err)
	}
	return &api.Device{
		Code: d.DeviceCode, UserCode: d.UserCode, URL: d.VerificationURI,
		Complete: d.VerificationURIComplete, Until: d.Expiry, Interval: max(d.Interval, 1),
	}, nil
}

// FinishDevice implements access.People.
func (p *Provider) FinishDevice(ctx context.Context, code string, interval time.Duration) (person access.Person, err error) {
	discovered, err := p.discover(ctx)
	if err != nil {
		return person, err
	}
	ctx = oidc.ClientContext(ctx, p.client)
	token, err := p.oauthConfig(discovered, "").DeviceAccessToken(ctx,
		&oauth2.DeviceAuthResponse{DeviceCode: code, Interval: int64(interval / time.Second)})
	if err != nil {
		return person, convertError(err)
	}
	return p.verifyIdentity(ctx, discovered, token, "")
}

// convertError distinguishes a rejection by the provider (unauthenticated) from a failure to reach it (unavailable).
func convertError(err error) error {
	if rejection, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return errs.New(errs.Unauthenticated, "the provider rejected the login: %.100s %.500s",
			rejection.ErrorCode, rejection.ErrorDescription).Wrap(err)
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return errs.From(err)
	}
	return errs.New(errs.Unavailable, "the provider is not responding: %v", err).Wrap(err)
}

// verifyIdentity verifies the ID token and its nonce, and maps its claims to a user.
func (p *Provider) verifyIdentity(
	ctx context.Context, discovered *oidc.Provider, token *oauth2.Token, nonce string,
) (person access.Person, err error) {
	raw, ok := token.Extra("id_token").(string)
	if !ok {
		return person, errs.New(errs.Unauthenticated, "the provider returned no id_token; auth.oidc.scopes must include openid")
	}
	id, err := discovered.VerifierContext(ctx, &oidc.Config{ClientID: p.cfg.ClientID}).Verify(ctx, raw)
	if err != nil {
		return person, errs.New(errs.Unauthenticated, "the provider's ID token is not valid: %v", err).Wrap(err)
	}
	if subtle.ConstantTimeCompare([]byte(id.Nonce), []byte(nonce)) != 1 {
		return person, errs.New(errs.Unauthenticated, "nonce: the ID token belongs to a different login; start again")
	}

	claims := map[string]any{}
	if err := id.Claims(&claims); err != nil {
		return person, errs.New(errs.Unauthenticated, "the provider's claims cannot be read: %v", err).Wrap(err)
	}
	if err := p.addUserInfoClaims(ctx, discovered, token, id.Subject, claims); err != nil {
		return person, err
	}
	return p.cfg.mapClaims(claims)
}

// addUserInfoClaims completes claims from the UserInfo endpoint, because many providers omit profile and
// groups from the ID token. Claims of the signed ID token take precedence.
func (p *Provider) addUserInfoClaims(
	ctx context.Context, discovered *oidc.Provider, token *oauth2.Token, subject string, claims map[string]any,
) error {
	complete := claim(claims, p.cfg.UserClaim) != nil && (len(p.cfg.Roles) == 0 || claim(claims, p.cfg.RolesClaim) != nil)
	if complete || discovered.UserInfoEndpoint() == "" {
		return nil
	}
	info, err := discovered.UserInfo(ctx, oauth2.StaticTokenSource(token))
	if err != nil {
		return errs.New(errs.Unavailable, "the provider's UserInfo request failed: %v", err).Wrap(err)
	}
	extra := map[string]any{}
	if err := info.Claims(&extra); err != nil || info.Subject != subject {
		return errs.New(errs.Unauthenticated, "the provider returned two different subjects, %q and %q", subject, info.Subject)
	}
	for name, value := range extra {
		if _, exists := claims[name]; !exists {
			claims[name] = value
		}
	}
	return nil
}

// claim returns the named claim, or nil. A dotted name, such as realm_access.roles, can select a nested field.
func claim(claims map[string]any, name string) any {
	if v, ok := claims[name]; ok {
		return v
	}
	outer, inner, ok := strings.Cut(name, ".")
	if !ok {
		return nil
	}
	nested, _ := claims[outer].(map[string]any)
	return claim(nested, inner)
}

// mapClaims derives the user name and roles from the provider's claims.
func (c *Config) mapClaims(claims map[string]any) (person access.Person, err error) {
	name, _ := claim(claims, c.UserClaim).(string)
	if name == "" || len(name) > accesstable.MaxName/2 {
		return person, errs.New(errs.Unauthenticated, "the provider returned no usable claim %s (auth.oidc.user_claim); its claims are %s",
			c.UserClaim, strings.Join(slices.Sorted(maps.Keys(claims)), ", "))
	}
	if c.UserClaim == "email" {
		verified := claims["email_verified"]
		if verified != true && verified != "true" {
			return person, errs.New(errs.Unauthenticated,
				"the provider has not verified the email address %s, so anyone could claim it; use another auth.oidc.user_claim, such as sub", name)
		}
		name = strings.ToLower(name)
	}

	if local := lookupMapping(c.Users, name); len(local) > 0 {
		return access.Person{User: local[0]}, nil
	}
	person.User = accesstable.OIDCPrefix + name
	person.Roles = lookupMapping(c.Roles, "*")
	switch groups := claim(claims, c.RolesClaim).(type) {
	case string:
		person.Roles = append(person.Roles, lookupMapping(c.Roles, groups)...)
	case []any:
		for _, g := range groups {
			if group, ok := g.(string); ok {
				person.Roles = append(person.Roles, lookupMapping(c.Roles, group)...)
			}
		}
	}
	return person, nil
}
