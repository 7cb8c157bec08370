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

// AccessTokens gives a program what it shows another one. It gets a new token before the old one ends,
// and goes on with the old one while no server answers.
type AccessTokens struct {
	c        *Client
	audience string

	mu    clock.Mutex
	text  string
	renew time.Time
	ends  time.Time
}

// AccessTokens is for calls of one other program. audience is what that one checks tokens for, such as
// its name. The client must have said who it is, by Config.Token.
func (c *Client) AccessTokens(audience string) *AccessTokens {
	return &AccessTokens{c: c, audience: audience}
}

// Get gives a token for the header "Authorization: Bearer TOKEN".
func (t *AccessTokens) Get(ctx context.Context) (string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if now.Before(t.renew) {
		return t.text, nil
	}

	made, err := Call(ctx, t.c, &api.GetAccessToken, &api.AccessTokenRequest{Audience: t.audience})
	if err != nil {
		if now.Before(t.ends) && errs.From(err).Retryable() {
			t.renew = now.Add(min(renewAgain, t.ends.Sub(now)))
			return t.text, nil
		}
		return "", err
	}
	life := time.Duration(made.ExpiresIn) * time.Second
	t.text, t.ends, t.renew = made.Text, now.Add(life), now.Add(life*3/4)
	return t.text, nil
}

// renewAgain is how long an old token goes on before the servers are asked for another one again.
const renewAgain = 10 * time.Second

// Verifier checks what other programs show. It asks the servers for the keys alone, once an hour, and
// goes on with those that it has while no server answers.
type Verifier struct {
	c        *Client
	audience string
	known    *accesstoken.Cache

	mu    clock.Mutex
	keys  *accesstoken.KeySet // nil before the first answer
	asked time.Time
}

// Verifier accepts tokens for one audience, such as the name of this program.
func (c *Client) Verifier(audience string) *Verifier {
	return &Verifier{c: c, audience: audience, known: accesstoken.NewCache()}
}

// Caller is who shows a token.
type Caller struct {
	Subject string // such as service/orders or user/alice
	Roles   []string
	Expires time.Time
}

// Verify says who shows a token. One that is forged, has ended or is for somebody else is
// unauthenticated.
func (v *Verifier) Verify(ctx context.Context, token string) (*Caller, error) {
	keys, err := v.keysFor(ctx, token)
	if err != nil {
		return nil, err
	}
	claims, err := v.known.Verify(keys, token, v.audience, time.Now())
	if err != nil {
		return nil, err
	}
	return &Caller{Subject: claims.Subject, Roles: claims.Roles, Expires: claims.Expires()}, nil
}

const (
	keysLast  = time.Hour        // how long the keys are not asked for again
	keysPause = 10 * time.Second // between two questions for a key that nobody knows
)

// keysFor gives the keys, new ones if the token has one that is not known yet.
func (v *Verifier) keysFor(ctx context.Context, token string) (*accesstoken.KeySet, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	age := time.Since(v.asked)
	if v.keys != nil && age < keysLast && (age < keysPause || v.keys.Has(accesstoken.KeyID(token))) {
		return v.keys, nil
	}

	v.asked = time.Now()
	found, err := Call(ctx, v.c, &api.GetPublicKeys, &operation.Empty{})
	switch {
	case err == nil:
		v.keys = accesstoken.FromList(found.Keys)
	case v.keys == nil:
		v.asked = time.Time{}
		return nil, err
	}
	return v.keys, nil
}
