// Package oidc has people log in at an OpenID provider, by code with PKCE, state and nonce, or by a
// code that they enter on another device.
//
// It owns the talk with the provider, and the mapping of what that says to users and roles. A Provider
// is safe for concurrent use and asks nothing before the first log-in, so that a provider that is away
// keeps no node from starting. Only the composition and tests import it.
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

// Provider implements access.People.
type Provider struct {
	cfg    Config
	client *http.Client

	mu    clock.Mutex
	found *oidc.Provider // nil before its first answer
}

// askTime is how long the provider has for an answer.
const askTime = 10 * time.Second

// New makes the provider of the settings; nil for none.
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
	return &Provider{cfg: cfg, client: &http.Client{Transport: transport, Timeout: askTime}}, nil
}

// Name implements access.People.
func (p *Provider) Name() string { return p.cfg.Name }

// Close ends idle connections to the provider.
func (p *Provider) Close() { p.client.CloseIdleConnections() }

// discover gives what the provider says of itself, asked once.
func (p *Provider) discover(ctx context.Context) (*oidc.Provider, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.found != nil {
		return p.found, nil
	}
	found, err := oidc.NewProvider(oidc.ClientContext(ctx, p.client), p.cfg.Issuer)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "OpenID Connect discovery failed for the provider %s (auth.oidc.issuer): %v", p.cfg.Issuer, err).Wrap(err)
	}
	p.found = found
	return found, nil
}

func (p *Provider) settings(found *oidc.Provider, callback string) *oauth2.Config {
	return &oauth2.Config{ClientID: p.cfg.ClientID, ClientSecret: p.cfg.ClientSecret, Endpoint: found.Endpoint(), RedirectURL: callback, Scopes: p.cfg.Scopes}
}

// flow is what is needed when the browser comes back.
type flow struct {
	State    string `json:"state"`
	Nonce    string `json:"nonce"`
	Verifier string `json:"verifier"`
	Callback string `json:"callback"`
}

// Begin implements access.People.
func (p *Provider) Begin(ctx context.Context, callback string) (address string, kept []byte, err error) {
	found, err := p.discover(ctx)
	if err != nil {
		return "", nil, err
	}
	if p.cfg.Address != "" {
		callback = p.cfg.Address + access.CallbackPath
	}

	f := flow{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier(), Callback: callback}
	kept, err = json.Marshal(f)
	return p.settings(found, callback).AuthCodeURL(f.State, oidc.Nonce(f.Nonce), oauth2.S256ChallengeOption(f.Verifier)), kept, err
}

// Finish implements access.People.
func (p *Provider) Finish(ctx context.Context, kept []byte, code, state string) (who access.Person, err error) {
	var f flow
	if err := json.Unmarshal(kept, &f); err != nil || subtle.ConstantTimeCompare([]byte(f.State), []byte(state)) != 1 {
		return who, errs.New(errs.Unauthenticated, "state: the response belongs to a different login; start again")
	}
	found, err := p.discover(ctx)
	if err != nil {
		return who, err
	}
	ctx = oidc.ClientContext(ctx, p.client)
	token, err := p.settings(found, f.Callback).Exchange(ctx, code, oauth2.VerifierOption(f.Verifier))
	if err != nil {
		return who, refusal(err)
	}
	return p.read(ctx, found, token, f.Nonce)
}

// BeginDevice implements access.People.
func (p *Provider) BeginDevice(ctx context.Context) (*api.Device, error) {
	found, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	if found.Endpoint().DeviceAuthURL == "" {
		return nil, errs.New(errs.FailedPrecond, "the provider %s does not support device login (RFC 8628); log in to the portal, or use a token", p.cfg.Issuer)
	}
	var secret []oauth2.AuthCodeOption
	if p.cfg.ClientSecret != "" {
		secret = append(secret, oauth2.SetAuthURLParam("client_secret", p.cfg.ClientSecret))
	}
	d, err := p.settings(found, "").DeviceAuth(oidc.ClientContext(ctx, p.client), secret...)
	if err != nil {
		return nil, refusal(err)
	}
	return &api.Device{
		Code: d.DeviceCode, UserCode: d.UserCode, URL: d.VerificationURI, Complete: d.VerificationURIComplete, Until: d.Expiry, Interval: max(d.Interval, 1),
	}, nil
}

// FinishDevice implements access.People.
func (p *Provider) FinishDevice(ctx context.Context, code string, interval time.Duration) (who access.Person, err error) {
	found, err := p.discover(ctx)
	if err != nil {
		return who, err
	}
	ctx = oidc.ClientContext(ctx, p.client)
	token, err := p.settings(found, "").DeviceAccessToken(ctx, &oauth2.DeviceAuthResponse{DeviceCode: code, Interval: int64(interval / time.Second)})
	if err != nil {
		return who, refusal(err)
	}
	return p.read(ctx, found, token, "")
}

// refusal tells what the provider said from its silence.
func refusal(err error) error {
	if said, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return errs.New(errs.Unauthenticated, "the provider rejected the login: %.100s %.500s", said.ErrorCode, said.ErrorDescription).Wrap(err)
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return errs.From(err)
	}
	return errs.New(errs.Unavailable, "the provider is not responding: %v", err).Wrap(err)
}

// read checks the provider's word and takes the person from it.
func (p *Provider) read(ctx context.Context, found *oidc.Provider, token *oauth2.Token, nonce string) (who access.Person, err error) {
	raw, ok := token.Extra("id_token").(string)
	if !ok {
		return who, errs.New(errs.Unauthenticated, "the provider returned no id_token; auth.oidc.scopes must include openid")
	}
	id, err := found.VerifierContext(ctx, &oidc.Config{ClientID: p.cfg.ClientID}).Verify(ctx, raw)
	if err != nil {
		return who, errs.New(errs.Unauthenticated, "the provider's ID token is not valid: %v", err).Wrap(err)
	}
	if subtle.ConstantTimeCompare([]byte(id.Nonce), []byte(nonce)) != 1 {
		return who, errs.New(errs.Unauthenticated, "nonce: the ID token belongs to a different login; start again")
	}

	claims := map[string]any{}
	if err := id.Claims(&claims); err != nil {
		return who, errs.New(errs.Unauthenticated, "the provider's claims cannot be read: %v", err).Wrap(err)
	}
	if err := p.addMissing(ctx, found, token, id.Subject, claims); err != nil {
		return who, err
	}
	return p.cfg.person(claims)
}

// addMissing asks the provider for what it has left out: many keep profile and groups for those who
// ask. What it has signed stands.
func (p *Provider) addMissing(ctx context.Context, found *oidc.Provider, token *oauth2.Token, subject string, claims map[string]any) error {
	complete := claim(claims, p.cfg.UserClaim) != nil && (len(p.cfg.Roles) == 0 || claim(claims, p.cfg.RolesClaim) != nil)
	if complete || found.UserInfoEndpoint() == "" {
		return nil
	}
	info, err := found.UserInfo(ctx, oauth2.StaticTokenSource(token))
	if err != nil {
		return errs.New(errs.Unavailable, "the provider's UserInfo request failed: %v", err).Wrap(err)
	}
	more := map[string]any{}
	if err := info.Claims(&more); err != nil || info.Subject != subject {
		return errs.New(errs.Unauthenticated, "the provider returned two different subjects, %q and %q", subject, info.Subject)
	}
	for name, value := range more {
		if _, said := claims[name]; !said {
			claims[name] = value
		}
	}
	return nil
}

// claim gives what the provider says under a name; realm_access.roles is inside of realm_access.
func claim(claims map[string]any, name string) any {
	if v, ok := claims[name]; ok {
		return v
	}
	outer, inner, ok := strings.Cut(name, ".")
	if !ok {
		return nil
	}
	in, _ := claims[outer].(map[string]any)
	return claim(in, inner)
}

// person maps what the provider says to a user and its roles.
func (c *Config) person(claims map[string]any) (who access.Person, err error) {
	name, _ := claim(claims, c.UserClaim).(string)
	if name == "" || len(name) > accesstable.MaxName/2 {
		return who, errs.New(errs.Unauthenticated, "the provider returned no usable claim %s (auth.oidc.user_claim); its claims are %s", c.UserClaim, strings.Join(slices.Sorted(maps.Keys(claims)), ", "))
	}
	if c.UserClaim == "email" {
		checked := claims["email_verified"]
		if checked != true && checked != "true" {
			return who, errs.New(errs.Unauthenticated, "the provider has not verified the email address %s, so anyone could claim it; use another auth.oidc.user_claim, such as sub", name)
		}
		name = strings.ToLower(name)
	}

	if local := mapped(c.Users, name); len(local) > 0 {
		return access.Person{User: local[0]}, nil
	}
	who.User = accesstable.OIDCPrefix + name
	who.Roles = mapped(c.Roles, "*")
	switch groups := claim(claims, c.RolesClaim).(type) {
	case string:
		who.Roles = append(who.Roles, mapped(c.Roles, groups)...)
	case []any:
		for _, g := range groups {
			if group, ok := g.(string); ok {
				who.Roles = append(who.Roles, mapped(c.Roles, group)...)
			}
		}
	}
	return who, nil
}
