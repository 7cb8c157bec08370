package access

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestSigningKeyIsPublishedBeforeItIsUsed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newRevokeFixture(t)
		keys := f.service.signingKeys
		keys.lifetime = 2 * keyActivationDelay
		activeAfter := func(d time.Duration) string {
			time.Sleep(d)
			f.now = time.Now()
			id, _, err := keys.active(t.Context())
			require.NoError(t, err)
			return id
		}

		first := activeAfter(0)
		require.Equal(t, first, activeAfter(keyActivationDelay-time.Second))
		require.Len(t, keys.store.directory().SigningKeys(), 1)

		require.Equal(t, first, activeAfter(time.Second))
		published := keys.store.directory().SigningKeys()
		require.Len(t, published, 2)
		require.Equal(t, published[1].ID, activeAfter(keyActivationDelay))
	})
}
