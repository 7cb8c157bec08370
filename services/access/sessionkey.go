package access

import (
	"bytes"
	"context"
	"sync/atomic"

	"nekoq/services/access/accesstable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/reseal"
)

// The session key signs sessions, so its holder can log in as any user. It is stored encrypted, so that a backup
// does not reveal it. Only an insecure cluster without a cluster key stores it in plaintext. The two forms differ
// in length.
const (
	sessionKeyBytes   = 32
	sessionKeyPurpose = "auth/sessions"
)

func isEncrypted(stored []byte) bool { return len(stored) > sessionKeyBytes }

// decryptedKey pairs the stored form of a session key with its plaintext.
type decryptedKey struct{ stored, key []byte }

// SessionKey returns the key that signs sessions, or nil while authentication is disabled. A node that
// lacks the cluster key, as after a restore, uses a random key instead. Its sessions are then valid only
// on that node, until it stops.
func (s *Service) SessionKey(d *accesstable.Directory) []byte { return s.sessionKey.get(d) }

// sessionKey decrypts, encrypts and replaces the session key, which is stored in the AuthMeta row.
type sessionKey struct {
	store       *store
	clusterKeys *clusterKeys
	cache       atomic.Pointer[decryptedKey]
	fallback    []byte // random, and known only to this process
}

// get returns the plaintext of the session key in d, or the fallback if it cannot be decrypted.
func (k *sessionKey) get(d *accesstable.Directory) []byte {
	if !isEncrypted(d.Secret) {
		return d.Secret
	}
	if last := k.cache.Load(); last != nil && bytes.Equal(last.stored, d.Secret) {
		return last.key
	}

	keyring, err := k.clusterKeys.require()
	if err != nil {
		return k.fallback
	}
	key, err := keyring.Open(sessionKeyPurpose, d.Secret)
	if err != nil {
		return k.fallback
	}
	k.cache.Store(&decryptedKey{d.Secret, key})
	return key
}

// isFallback reports whether get returns the fallback.
func (k *sessionKey) isFallback(d *accesstable.Directory) bool {
	return bytes.Equal(k.get(d), k.fallback)
}

func (k *sessionKey) encrypt(key []byte) ([]byte, error) {
	keyring, err := k.clusterKeys.require()
	if err != nil {
		return nil, err
	}
	return keyring.Seal(sessionKeyPurpose, key)
}

// storedForm returns a key encrypted, or as it is if this node has no cluster key.
func (k *sessionKey) storedForm(key []byte) ([]byte, error) {
	if !k.clusterKeys.exist() {
		return key, nil
	}
	return k.encrypt(key)
}

// NewSessionKey returns a new session key in its stored form, for the command that enables authentication.
func (s *Service) NewSessionKey() ([]byte, error) { return s.sessionKey.storedForm(newSecret()) }

// protect encrypts a session key that is stored in plaintext. It reports whether that must wait for a cluster key.
func (k *sessionKey) protect(ctx context.Context) (waiting bool, err error) {
	d := k.store.directory()
	hasKey := k.clusterKeys.exist()
	switch {
	case !d.Enabled || d.Stays:
		return false, nil
	case k.clusterKeys.inTransit != nil && k.clusterKeys.inTransit():
		return true, nil // the nodes that still lack the cluster key would reject all sessions
	case hasKey && !isEncrypted(d.Secret):
		return false, k.changeMeta(ctx, func(*accesstable.AuthMeta) {})
	case !hasKey && isEncrypted(d.Secret):
		// A backup was restored into a cluster without a cluster key. Each node would accept only its own sessions.
		return true, k.replace(ctx)
	}
	return !hasKey, nil
}

// replace ends all sessions and refresh tokens.
func (k *sessionKey) replace(ctx context.Context) error {
	return k.changeMeta(ctx, func(meta *accesstable.AuthMeta) { meta.Secret = newSecret() })
}

// changeMeta updates the AuthMeta row, and encrypts its session key. It does nothing while authentication is
// disabled.
func (k *sessionKey) changeMeta(ctx context.Context, change func(*accesstable.AuthMeta)) error {
	ctx = replica.AsNode(command.NewContext(ctx, command.RequestID{}), "auth")
	return reseal.ChangeRow(ctx, k.store.replica(), accesstable.Meta, accesstable.MetaKey, func(row []byte) ([]byte, error) {
		meta, err := record.Decode[accesstable.AuthMeta](row)
		if err != nil || !meta.Enabled {
			return nil, err
		}

		change(&meta)
		mustEncrypt := meta.Stays || k.clusterKeys.exist()
		if mustEncrypt && !isEncrypted(meta.Secret) {
			meta.Secret, err = k.encrypt(meta.Secret)
		}
		return record.Encode(&meta), err
	})
}

// reseal returns the AuthMeta row with its session key re-encrypted, or nil if that is
// unnecessary. A key that cannot be decrypted is replaced: unlike with other secrets, its loss only
// forces users to log in again.
func (k *sessionKey) reseal(keyring Sealer, d *accesstable.Directory) (row []byte, err error) {
	if !isEncrypted(d.Secret) || keyring.IsNewest(d.Secret) {
		return nil, nil
	}
	meta := d.AuthMeta
	meta.Secret, err = k.encrypt(k.get(d))
	return record.Encode(&meta), err
}
