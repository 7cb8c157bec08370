package access

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"math"
	"strings"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/accesstoken"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

// bearer is who gets an access token, and how long it may count.
type bearer struct {
	user    string
	shown   auth.Shown
	until   time.Time // of what it is got for; zero is without end
	refresh bool      // it gets a refresh token too
}

// getAccessToken gives a token for a key, a refresh token, or for what the caller is already.
func (s *Service) getAccessToken(ctx context.Context, r *api.AccessTokenRequest) (*api.AccessToken, error) {
	if d := s.directory(); !d.Enabled {
		return nil, errs.New(errs.FailedPrecond, "authentication is disabled: all requests are allowed and no token is needed")
	}
	if len(r.Audience) > 256 {
		return nil, errs.Invalid("audience", len(r.Audience), "up to 256 bytes")
	}

	var who bearer
	var err error
	switch {
	case r.Key != "":
		who, err = s.bearerByKey(ctx, r)
	case r.RefreshToken != "":
		who, err = s.bearerByRefresh(ctx, r.RefreshToken)
	default:
		who, err = s.bearerByCaller(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s.issue(ctx, &who, r.Audience)
}

func (s *Service) bearerByKey(ctx context.Context, r *api.AccessTokenRequest) (who bearer, err error) {
	now := s.clock.Now()
	var proof *credentials.Proof
	if r.Secret == "" {
		proof = &credentials.Proof{Key: r.Key, Time: r.Time, Nonce: r.Nonce, Sum: strings.ToLower(r.Proof)}
		if err := proof.CheckTime(s.cfg.ProofWindow, now); err != nil {
			return who, err
		}
	}
	key, err := s.checkKey(ctx, r.Key, r.Secret, proof, auth.FromContext(ctx).Addr)
	if err != nil {
		return who, err
	}
	if proof != nil {
		if err := s.proofs.Use(proof, s.cfg.ProofWindow, now); err != nil {
			return who, err
		}
	}

	who = bearer{user: key.Account, refresh: true, shown: auth.Shown{Revision: s.directory().Revision, By: credentials.ByKey + "/" + key.ID}}
	if key.Expires != 0 {
		who.until = time.Unix(0, key.Expires)
	}
	return who, nil
}

func (s *Service) bearerByRefresh(ctx context.Context, token string) (who bearer, err error) {
	now := s.clock.Now()
	d, err := s.newest(ctx)
	if err != nil {
		if d = s.directory(); !errs.From(err).Retryable() {
			return who, err
		}
	}
	session, ok := credentials.Open(s.SessionKey(d), credentials.ForRefresh, token, now)
	shown := auth.Shown{Revision: session.Revision, By: session.By}
	if ok {
		_, ok = d.Again(session.User, shown, now)
	}
	if !ok {
		return who, errs.New(errs.Unauthenticated, "refresh_token: expired, or its key or user is no longer valid; log in again").
			With(errs.Detail{Field: "refresh_token"})
	}
	return bearer{user: session.User, shown: shown, until: session.Until}, nil
}

// renewWithin is how long before its end an access token of a key is good for a new one.
const renewWithin = 10 * time.Minute

func (s *Service) bearerByCaller(ctx context.Context) (who bearer, err error) {
	p := auth.FromContext(ctx)
	rights, err := s.rightsOf(s.directory(), &p)
	switch {
	case err != nil:
		return who, err
	case rights.Name == auth.Anonymous:
		return who, errs.New(errs.Unauthenticated, "key: send a key with its secret, or authenticate the request")
	case rights.Token != nil && len(rights.Token.Rules) > 0:
		return who, errs.New(errs.Forbidden, "a token that is restricted by rules cannot obtain access tokens, because they carry no rules")
	}

	who = bearer{user: rights.Name, shown: p.Shown}
	who.shown.Revision = min(who.shown.Revision, s.directory().Revision) // that of a key has no end
	now, byKey := s.clock.Now(), strings.HasPrefix(p.Shown.By, credentials.ByKey+"/")
	switch {
	case rights.Token != nil:
		who.shown = auth.Shown{Revision: s.directory().Revision, By: credentials.ByToken + "/" + rights.Token.ID}
		if rights.Token.Expires != 0 {
			who.until = time.Unix(0, rights.Token.Expires)
		}
	case p.Shown.Until != 0 && !(byKey && p.Shown.Until-now.UnixNano() <= int64(renewWithin)):
		who.until = time.Unix(0, p.Shown.Until)
	}
	return who, nil
}

// issue signs the token.
func (s *Service) issue(ctx context.Context, who *bearer, audience string) (*api.AccessToken, error) {
	if audience == "" {
		audience = accesstoken.Here
	}
	now, life := s.clock.Now(), s.cfg.TokenTTL
	if !who.until.IsZero() {
		life = min(life, who.until.Sub(now))
	}
	id, key, err := s.signingKey(ctx)
	if err != nil {
		return nil, err
	}

	d := s.directory()
	claims := accesstoken.New(who.user, audience, now, life)
	claims.Revision, claims.By = who.shown.Revision, who.shown.By
	if u, ok := d.User(who.user); ok {
		claims.Roles = u.AllRoles()
	}
	text, err := claims.Sign(id, key)
	if err != nil {
		return nil, errs.New(errs.Internal, "the access token could not be signed").Wrap(err)
	}

	out := &api.AccessToken{Text: text, Type: "Bearer", ExpiresIn: int64(math.Ceil(life.Seconds())), Subject: claims.Subject}
	if who.refresh {
		until := now.Add(s.cfg.RefreshTTL)
		if !who.until.IsZero() && who.until.Before(until) {
			until = who.until
		}
		again := credentials.Session{User: who.user, Revision: who.shown.Revision, Until: until, By: who.shown.By}
		out.RefreshToken = again.Seal(s.SessionKey(d), credentials.ForRefresh)
	}
	return out, nil
}

// keyAnnounced is how long a key is known before it signs, so that whoever checks tokens has it by
// then, even if no server answers.
const keyAnnounced = 24 * time.Hour

func signingPurpose(id string) string { return "auth/signing/" + id }

// signingKey gives the key that signs now. The first token has one made, and later ones the next in
// time.
func (s *Service) signingKey(ctx context.Context) (string, ed25519.PrivateKey, error) {
	ring, err := s.sealer()
	if err != nil {
		return "", nil, err
	}
	now := s.clock.Now()
	current, newest := signingAt(s.directory(), now)
	switch {
	case current == nil:
		if current, err = s.addSigningKey(replica.AsNode(ctx, "auth"), now, false); err != nil {
			return "", nil, err
		}
	case newest == current && now.Sub(time.Unix(0, current.From)) >= s.cfg.SigningKeyLife-keyAnnounced:
		if _, err := s.addSigningKey(replica.AsNode(ctx, "auth"), now.Add(keyAnnounced), false); err != nil {
			s.log.Warn("cannot create the next signing key for access tokens yet", "error", err)
		}
	}

	plain, err := ring.Open(signingPurpose(current.ID), current.Sealed)
	if err != nil {
		return "", nil, noKey(err)
	}
	if len(plain) != ed25519.SeedSize {
		return "", nil, errs.New(errs.Corrupt, "signing key %s for access tokens has an invalid length of %d bytes", current.ID, len(plain))
	}
	return current.ID, ed25519.NewKeyFromSeed(plain), nil
}

// signingAt gives the key that signs at a time, nil for none, and the newest.
func signingAt(d *accesstable.Directory, now time.Time) (current, newest *accesstable.SigningKey) {
	keys := d.SigningKeys()
	for i := range keys {
		newest = &keys[i]
		if newest.From <= now.UnixNano() || current == nil {
			current = newest
		}
	}
	return current, newest
}

// addSigningKey makes the next key. If another node was faster, that one's counts.
func (s *Service) addSigningKey(ctx context.Context, from time.Time, alone bool) (*accesstable.SigningKey, error) {
	ring, err := s.sealer()
	if err != nil {
		return nil, err
	}
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // never fails (crypto/rand)
	id := strings.ToLower(rand.Text()[:12])
	sealed, err := ring.Seal(signingPurpose(id), seed)
	if err != nil {
		return nil, noKey(err)
	}

	p := accesstable.NewSigningKey{Alone: alone, Key: accesstable.SigningKey{ID: id, Sealed: sealed, From: from.UnixNano()}}
	p.Key.Public = ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)
	if _, newest := signingAt(s.directory(), from); newest != nil {
		p.After = newest.ID
	}
	made, _, err := replica.SubmitFor[accesstable.SigningKey](ctx, *s.replica.Load(), accesstable.KindSigningKeyAdd, &p)
	return &made, err
}

func (s *Service) getPublicKeys(context.Context, *operation.Empty) (*api.PublicKeys, error) {
	return &api.PublicKeys{Keys: s.directory().PublicKeys().List()}, nil
}

func (s *Service) rotateSigningKey(ctx context.Context, r *api.RotateRequest) (*api.PublicKeys, error) {
	if !r.Now {
		return s.replaceSigningKey(ctx, s.clock.Now().Add(keyAnnounced), false)
	}

	// Sessions end first, so that none of them can get a token under the new key.
	if _, err := s.sealer(); err != nil {
		return nil, err
	}
	if err := s.replaceSessionKey(ctx); err != nil {
		return nil, err
	}
	keys, err := s.replaceSigningKey(ctx, s.clock.Now(), true)
	return keys, replica.Partial(err, "all sessions were ended (log in and rotate again)")
}

func (s *Service) replaceSigningKey(ctx context.Context, from time.Time, now bool) (*api.PublicKeys, error) {
	for { // until no other node is faster
		if _, err := s.newest(ctx); err != nil { // so that the newest key is known here
			return nil, err
		}
		made, err := s.addSigningKey(replica.Continued(ctx), from, now)
		if err != nil {
			return nil, err
		}
		if made.From == from.UnixNano() {
			break
		}
	}

	// A new auth revision has the writes that are under way or waiting checked again.
	if now {
		if err := s.changeMeta(ctx, func(meta *accesstable.AuthMeta) { meta.Revision++ }); err != nil {
			return nil, err
		}
		s.endLost(s.directory(), true) // other nodes follow within judgeEvery
	}
	return s.getPublicKeys(ctx, nil)
}
