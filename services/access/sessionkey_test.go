package access

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/seal"
)

func TestSessionKeyFallsBackWithoutItsClusterKey(t *testing.T) {
	withKeyring := func(keyring Sealer) *sessionKey {
		return &sessionKey{clusterKeys: &clusterKeys{keyring: keyring}, fallback: newSecret()}
	}
	k := withKeyring(seal.NewKeyring(seal.NewKey()))
	plain := newSecret()
	encrypted, err := k.encrypt(plain)
	require.NoError(t, err)

	d := &accesstable.Directory{AuthMeta: accesstable.AuthMeta{Secret: encrypted}}
	require.Equal(t, plain, k.get(d))
	for _, keyring := range []Sealer{nil, seal.NewKeyring(seal.NewKey())} {
		restored := withKeyring(keyring)
		require.Equal(t, restored.fallback, restored.get(d))
	}

	next := newSecret()
	d.Secret, err = k.encrypt(next)
	require.NoError(t, err)
	require.Equal(t, next, k.get(d), "the cache must not outlive the stored key")
}
