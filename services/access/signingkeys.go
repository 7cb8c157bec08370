package access

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"log/slog"
	"strings"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

// keyActivationDelay is how long a signing key is published before it is used, so that verifiers already
// have it if no server is reachable then.
const keyActivationDelay = 24 * time.Hour

func signingPurpose(id string) string { return "auth/signing/" + id }

// signingKeys creates and rotates the keys that sign access tokens.
type signingKeys struct {
	store       *store
	clusterKeys *clusterKeys
	clock       clock.Clock
	log         *slog.Logger
	lifetime    time.Duration // auth.signing_key_life
}

// active returns the ID and private key of the active signing key. It creates the first key on
// demand, and the successor when rotation is due.
func (k *signingKeys) active(ctx context.Context) (string, ed25519.PrivateKey, error) {
	keyring, err := k.clusterKeys.require()
	if err != nil {
		return "", nil, err
	}
	now := k.clock.Now()
	current, newest := signingKeysAt(k.store.directory(), now)
	switch {
	case current == nil:
		if current, err = k.add(replica.AsNode(ctx, "auth"), now, false /* revokeOthers */); err != nil {
			return "", nil, err
		}
	case newest == current && now.Sub(time.Unix(0, current.From)) >= k.lifetime-keyActivationDelay:
		if _, err := k.add(replica.AsNode(ctx, "auth"), now.Add(keyActivationDelay), false /* revokeOthers */); err != nil {
			k.log.Warn("cannot create the next signing key for access tokens yet", "error", err)
		}
	}

	plain, err := keyring.Open(signingPurpose(current.ID), current.Sealed)
	if err != nil {
		return "", nil, errNoClusterKey(err)
	}
	if len(plain) != ed25519.SeedSize {
		return "", nil, errs.New(errs.Corrupt, "signing key %s for access tokens has an invalid length of %d bytes", current.ID, len(plain))
	}
	return current.ID, ed25519.NewKeyFromSeed(plain), nil
}

// signingKeysAt returns the key that is active at now, or the first key if none is active yet, and the
// newest key. Both are nil if there are no keys.
func signingKeysAt(d *accesstable.Directory, now time.Time) (current, newest *accesstable.SigningKey) {
	keys := d.SigningKeys()
	for i := range keys {
		newest = &keys[i]
		if newest.From <= now.UnixNano() || current == nil {
			current = newest
		}
	}
	return current, newest
}

// add generates and stores the next signing key. If another node added a key first, it returns
// that key instead.
func (k *signingKeys) add(ctx context.Context, activeFrom time.Time, revokeOthers bool) (*accesstable.SigningKey, error) {
	keyring, err := k.clusterKeys.require()
	if err != nil {
		return nil, err
	}
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // never fails (crypto/rand)
	id := strings.ToLower(rand.Text()[:12])
	encrypted, err := keyring.Seal(signingPurpose(id), seed)
	if err != nil {
		return nil, errNoClusterKey(err)
	}

	p := accesstable.NewSigningKey{Alone: revokeOthers, Key: accesstable.SigningKey{ID: id, Sealed: encrypted, From: activeFrom.UnixNano()}}
	p.Key.Public = ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)
	if _, newest := signingKeysAt(k.store.directory(), activeFrom); newest != nil {
		p.After = newest.ID
	}
	created, _, err := replica.SubmitFor[accesstable.SigningKey](ctx, k.store.replica(), accesstable.KindSigningKeyAdd, &p)
	return &created, err
}

func (s *Service) getPublicKeys(context.Context, *operation.Empty) (*api.PublicKeys, error) {
	return &api.PublicKeys{Keys: s.store.directory().PublicKeys().List()}, nil
}

func (s *Service) rotateSigningKey(ctx context.Context, req *api.RotateRequest) (*api.PublicKeys, error) {
	if !req.Now {
		return s.replaceSigningKey(ctx, s.clock.Now().Add(keyActivationDelay), false /* revokeOthers */)
	}

	// Sessions end first, so that none of them can get a token under the new key.
	if _, err := s.clusterKeys.require(); err != nil {
		return nil, err
	}
	if err := s.sessionKey.replace(ctx); err != nil {
		return nil, err
	}
	keys, err := s.replaceSigningKey(ctx, s.clock.Now(), true /* revokeOthers */)
	return keys, replica.Partial(err, "all sessions were ended (log in and rotate again)")
}

func (s *Service) replaceSigningKey(ctx context.Context, activeFrom time.Time, revokeOthers bool) (*api.PublicKeys, error) {
	for { // retry if another node adds a key first
		if _, err := s.store.linearizableDirectory(ctx); err != nil { // catch up with the newest key
			return nil, err
		}
		created, err := s.signingKeys.add(replica.Continued(ctx), activeFrom, revokeOthers)
		if err != nil {
			return nil, err
		}
		if created.From == activeFrom.UnixNano() {
			break
		}
	}

	// Raise the auth revision, so that writes in flight or waiting are authorized again.
	if revokeOthers {
		if err := s.sessionKey.changeMeta(ctx, func(meta *accesstable.AuthMeta) { meta.Revision++ }); err != nil {
			return nil, err
		}
		s.streams.cancelUnauthorized(s.store.directory(), true /* changed */) // other nodes do this within reauthorizeInterval
	}
	return s.getPublicKeys(ctx, nil)
}
