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

// The session key signs sessions, so its holder can log in as any user. A secure cluster stores it
// encrypted, so that a backup does not reveal it. Other clusters store it in plaintext. The two forms
// differ in length.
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

// replace ends all sessions and refresh tokens.
func (k *sessionKey) replace(ctx context.Context) error {
	return k.changeMeta(ctx, func(meta *accesstable.AuthMeta) { meta.Secret = newSecret() })
}

// changeMeta updates the AuthMeta row, and encrypts its session key if authentication is permanent. It
// does nothing while authentication is disabled.
func (k *sessionKey) changeMeta(ctx context.Context, change func(*accesstable.AuthMeta)) error {
	ctx = replica.AsNode(command.NewContext(ctx, command.RequestID{}), "auth")
	return reseal.ChangeRow(ctx, k.store.replica(), accesstable.Meta, accesstable.MetaKey, func(row []byte) ([]byte, error) {
		meta, err := record.Decode[accesstable.AuthMeta](row)
		if err != nil || !meta.Enabled {
			return nil, err
		}

		change(&meta)
		if meta.Stays && !isEncrypted(meta.Secret) {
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
