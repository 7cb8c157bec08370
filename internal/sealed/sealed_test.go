package sealed

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/seal"
)

func TestAURLIsEncryptedOnceThereIsAKey(t *testing.T) {
	const url = "https://ann:hunter2@shop.example/close"
	keys := seal.NewKeyring(seal.NewKey())
	keyless := Sealer{seal.NewKeyring()}
	stored, err := keyless.Renew("a", url, keyless.URL)
	require.NoError(t, err)
	require.Equal(t, url, stored)

	s := Sealer{keys}
	for range 2 { // the first encryption, and a rotation
		renewed, err := s.Renew("a", stored, s.URL)
		require.NoError(t, err)
		require.NotEqual(t, stored, renewed)
		require.NotContains(t, renewed, "hunter2")
		require.Equal(t, RedactURL(url), RedactURL(renewed))

		plain, err := Open(keys, "a", renewed)
		require.NoError(t, err)
		require.Equal(t, url, plain)
		_, err = Open(keys, "b", renewed)
		require.Error(t, err)

		stored = renewed
		keys.Add(seal.NewKey())
	}
}
