package access_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/app"
	"nekoq/services/seal"
)

func TestKeysOfProgramsAreSealedAnew(t *testing.T) {
	n := newNode(t)
	key := newProgram(n, "orders")
	logIn := func() {
		_, status := n.getToken(&api.AccessTokenRequest{Key: key.ID, Secret: key.Secret})
		require.Equal(t, 200, status)
	}
	logIn()

	ring := app.Find[*seal.Keyring](n.sw.App())
	ring.Add(seal.NewKey())
	require.Eventually(t, func() bool {
		d := n.sw.App().Replica().Current(accesstable.IndexName).(*accesstable.Directory)
		stored, _ := d.AccountKey(key.ID, time.Now())
		return ring.IsNewest(stored.Sealed) && ring.IsNewest(d.SigningKeys()[0].Sealed)
	}, time.Minute, 5*time.Millisecond)
	logIn()
}
