package client

import (
	"context"
	"time"

	"nekoq/services/access/accesstoken"
	"nekoq/services/access/api"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// AccessTokens supplies the tokens with which this program authenticates to another one. It renews a
// token before it expires, and keeps using the unexpired one while no server responds.
type AccessTokens struct {
	c        *Client
	audience string

	mu        clock.Mutex
	token     string
	renewAt   time.Time
	expiresAt time.Time
}

// AccessTokens returns a source of tokens for calling one other program. audience must match that
// program's [Verifier], and is typically its name. The client must be authenticated by Config.Token.
func (c *Client) AccessTokens(audience string) *AccessTokens {
	return &AccessTokens{c: c, audience: audience}
}

// Get returns a token for the header "Authorization: Bearer TOKEN".
func (t *AccessTokens) Get(ctx context.Context) (string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if now.Before(t.renewAt) {
		return t.token, nil
	}

	resp, err := Call(ctx, t.c, &api.GetAccessToken, &api.AccessTokenRequest{Audience: t.audience})
	if err != nil {
		if now.Before(t.expiresAt) && errs.From(err).Retryable() {
			t.renewAt = now.Add(min(tokenRetryInterval, t.expiresAt.Sub(now)))
			return t.token, nil
		}
		return "", err
	}
	lifetime := time.Duration(resp.ExpiresIn) * time.Second
	t.token, t.expiresAt, t.renewAt = resp.Text, now.Add(lifetime), now.Add(lifetime*3/4)
	return t.token, nil
}

// tokenRetryInterval is how long the old token is used after a failed renewal before the next attempt.
const tokenRetryInterval = 10 * time.Second

// Verifier verifies the access tokens of other programs locally. It fetches the public keys once an hour
// or when it sees an unknown key, and keeps using the cached keys while no server responds.
type Verifier struct {
	c        *Client
	audience string
	verified *accesstoken.Cache

	mu        clock.Mutex
	keys      *accesstoken.KeySet // nil until the first fetch succeeds
	fetchedAt time.Time
}

// Verifier returns a verifier that accepts tokens for one audience, such as the name of this program.
func (c *Client) Verifier(audience string) *Verifier {
	return &Verifier{c: c, audience: audience, verified: accesstoken.NewCache()}
}

// Caller is the identity that an access token proves.
type Caller struct {
	Subject string // such as service/orders or user/alice
	Roles   []string
	Expires time.Time
}

// Verify returns the caller that a token identifies. A token that is forged, expired or meant for another
// audience fails with the code unauthenticated.
func (v *Verifier) Verify(ctx context.Context, token string) (*Caller, error) {
	keys, err := v.keysFor(ctx, token)
	if err != nil {
		return nil, err
	}
	claims, err := v.verified.Verify(keys, token, v.audience, time.Now())
	if err != nil {
		return nil, err
	}
	return &Caller{Subject: claims.Subject, Roles: claims.Roles, Expires: claims.Expires()}, nil
}

const (
	keysTTL             = time.Hour        // how long public keys are cached
	minKeyFetchInterval = 10 * time.Second // limits the fetches caused by unknown key IDs
)

// keysFor returns the public keys. It fetches them again if they are stale or lack the token's key.
func (v *Verifier) keysFor(ctx context.Context, token string) (*accesstoken.KeySet, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	age := time.Since(v.fetchedAt)
	if v.keys != nil && age < keysTTL && (age < minKeyFetchInterval || v.keys.Has(accesstoken.KeyID(token))) {
		return v.keys, nil
	}

	v.fetchedAt = time.Now()
	resp, err := Call(ctx, v.c, &api.GetPublicKeys, &operation.Empty{})
	switch {
	case err == nil:
		v.keys = accesstoken.FromList(resp.Keys)
	case v.keys == nil:
		v.fetchedAt = time.Time{}
		return nil, err
	}
	return v.keys, nil
}
