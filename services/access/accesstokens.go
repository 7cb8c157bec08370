package access

import (
	"cmp"
	"context"
	"math"
	"strings"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/accesstoken"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// tokenGrant describes an access token that is about to be issued.
type tokenGrant struct {
	user       string
	credential auth.Shown
	expires    time.Time // upper bound set by the caller's credential; zero for none
	refresh    bool      // also issue a refresh token
}

// accessTokenIssuer exchanges credentials for signed access tokens and refresh tokens.
type accessTokenIssuer struct {
	store         *store
	authenticator *authenticator
	authorizer    *authorizer
	signingKeys   *signingKeys
	sessionKey    *sessionKey
	clock         clock.Clock

	tokenTTL    time.Duration      // auth.token_ttl
	refreshTTL  time.Duration      // auth.refresh_ttl
	proofWindow time.Duration      // auth.proof_window
	proofs      credentials.Proofs // those that were used, to reject a replay
}

// issue returns an access token for a service account key, a refresh token or the request's own credential.
func (ti *accessTokenIssuer) issue(ctx context.Context, req *api.AccessTokenRequest) (*api.AccessToken, error) {
	if d := ti.store.directory(); !d.Enabled {
		return nil, errs.New(errs.FailedPrecond, "authentication is disabled: all requests are allowed and no token is needed")
	}
	if len(req.Audience) > 256 {
		return nil, errs.Invalid("audience", len(req.Audience), "up to 256 bytes")
	}

	var grant tokenGrant
	var err error
	switch {
	case req.Key != "":
		grant, err = ti.grantByKey(ctx, req)
	case req.RefreshToken != "":
		grant, err = ti.grantByRefreshToken(ctx, req.RefreshToken)
	default:
		grant, err = ti.grantByCaller(ctx)
	}
	if err != nil {
		return nil, err
	}
	return ti.sign(ctx, &grant, req.Audience)
}

func (ti *accessTokenIssuer) grantByKey(ctx context.Context, req *api.AccessTokenRequest) (grant tokenGrant, err error) {
	now := ti.clock.Now()
	var proof *credentials.Proof
	if req.Secret == "" {
		proof = &credentials.Proof{Key: req.Key, Time: req.Time, Nonce: req.Nonce, Sum: strings.ToLower(req.Proof)}
		if err := proof.CheckTime(ti.proofWindow, now); err != nil {
			return grant, err
		}
	}
	key, err := ti.authenticator.checkKey(ctx, req.Key, req.Secret, proof, auth.FromContext(ctx).Addr)
	if err != nil {
		return grant, err
	}
	if proof != nil {
		if err := ti.proofs.Use(proof, ti.proofWindow, now); err != nil {
			return grant, err
		}
	}

	grant = tokenGrant{
		user:       key.Account,
		refresh:    true,
		credential: auth.Shown{Revision: ti.store.directory().Revision, By: credentials.ByKey + "/" + key.ID},
	}
	if key.Expires != 0 {
		grant.expires = time.Unix(0, key.Expires)
	}
	return grant, nil
}

func (ti *accessTokenIssuer) grantByRefreshToken(ctx context.Context, token string) (grant tokenGrant, err error) {
	now := ti.clock.Now()
	d, err := ti.store.linearizableDirectory(ctx)
	if err != nil {
		d = ti.store.directory()
		if !errs.From(err).Retryable() {
			return grant, err
		}
	}
	session, ok := credentials.Open(ti.sessionKey.get(d), credentials.ForRefresh, token, now)
	credential := auth.Shown{Revision: session.Revision, Until: session.Until.UnixNano(), By: session.By}
	var perms *accesstable.Rights
	if ok {
		perms, ok = d.Again(session.User, credential, now)
	}
	if !ok {
		return grant, errs.New(errs.Unauthenticated, "refresh_token: expired, or its key or user is no longer valid; log in again").
			With(errs.Detail{Field: "refresh_token"})
	}
	if addr := auth.FromContext(ctx).Addr; !perms.MayComeFrom(addr) {
		return grant, addressNotAllowed(session.User, addr)
	}
	return tokenGrant{user: session.User, credential: credential, expires: session.Until}, nil
}

// renewalWindow is the time before expiry in which an access token of a service account key can be
// exchanged for one with a full lifetime.
const renewalWindow = 10 * time.Minute

func (ti *accessTokenIssuer) grantByCaller(ctx context.Context) (grant tokenGrant, err error) {
	p := auth.FromContext(ctx)
	perms, err := ti.authorizer.permissionsOf(ti.store.directory(), &p)
	switch {
	case err != nil:
		return grant, err
	case perms.Name == auth.Anonymous:
		return grant, errs.New(errs.Unauthenticated, "key: send a key with its secret, or authenticate the request")
	case perms.Token != nil && len(perms.Token.Rules) > 0:
		return grant, errs.New(errs.Forbidden, "a token that is restricted by rules cannot obtain access tokens, because they carry no rules")
	}

	grant = tokenGrant{user: perms.Name, credential: p.Shown}
	grant.credential.Revision = min(grant.credential.Revision, ti.store.directory().Revision) // keys and certificates carry the maximum revision
	now := ti.clock.Now()
	byKey := strings.HasPrefix(p.Shown.By, credentials.ByKey+"/")
	isRenewal := byKey && p.Shown.Until-now.UnixNano() <= int64(renewalWindow)
	switch {
	case perms.Token != nil:
		grant.credential = auth.Shown{Revision: ti.store.directory().Revision, By: credentials.ByToken + "/" + perms.Token.ID}
		if perms.Token.Expires != 0 {
			grant.expires = time.Unix(0, perms.Token.Expires)
		}
	case p.Shown.Until != 0 && !isRenewal:
		grant.expires = time.Unix(0, p.Shown.Until)
	}
	return grant, nil
}

// maxOwnTokenBytes is the size of a token that still fits into the client port's greeting. NekoQ looks up a user's
// roles itself, so a larger token for it omits them. A user can have one for each of 10,000 virtual hosts.
const maxOwnTokenBytes = 48_000

// sign creates the access token and, if the grant includes one, the refresh token.
func (ti *accessTokenIssuer) sign(ctx context.Context, grant *tokenGrant, audience string) (*api.AccessToken, error) {
	audience = cmp.Or(audience, accesstoken.Here)
	now := ti.clock.Now()
	ttl := ti.tokenTTL
	if !grant.expires.IsZero() {
		ttl = min(ttl, grant.expires.Sub(now))
	}
	id, key, err := ti.signingKeys.active(ctx)
	if err != nil {
		return nil, err
	}

	d := ti.store.directory()
	claims := accesstoken.New(grant.user, audience, now, ttl)
	claims.Revision = max(grant.credential.Revision, d.TimedFrom)
	claims.By = grant.credential.By
	if u, ok := d.User(grant.user); ok {
		claims.Roles = u.AllRoles()
	}
	text, err := claims.Sign(id, key)
	if audience == accesstoken.Here && len(text) > maxOwnTokenBytes {
		claims.Roles = nil
		text, err = claims.Sign(id, key)
	}
	if err != nil {
		return nil, errs.New(errs.Internal, "the access token could not be signed").Wrap(err)
	}

	out := &api.AccessToken{Text: text, Type: "Bearer", ExpiresIn: int64(math.Ceil(ttl.Seconds())), Subject: claims.Subject}
	if grant.refresh {
		expires := now.Add(ti.refreshTTL)
		if !grant.expires.IsZero() && grant.expires.Before(expires) {
			expires = grant.expires
		}
		refresh := credentials.Session{User: grant.user, Revision: grant.credential.Revision, Until: expires, By: grant.credential.By}
		out.RefreshToken = refresh.Seal(ti.sessionKey.get(d), credentials.ForRefresh)
	}
	return out, nil
}
