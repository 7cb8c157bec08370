package sealed

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/seal"
)

func TestAURLIsEncryptedOnceEveryNodeCanDecryptIt(t *testing.T) {
	const url = "https://ann:hunter2@shop.example/close"
	keys := seal.NewKeyring(seal.NewKey())
	for _, s := range []Sealer{{keys, clusterversion.EncryptedFields - 1}, {seal.NewKeyring(), clusterversion.EncryptedFields}} {
		stored, err := s.Renew("a", url, s.URL)
		require.NoError(t, err)
		require.Equal(t, url, stored)
	}

	s, stored := Sealer{keys, clusterversion.EncryptedFields}, url
	for range 2 { // an upgrade, and a rotation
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
