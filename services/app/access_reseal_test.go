package app_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/access"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/app"
	"nekoq/services/seal"
)

func TestKeysOfProgramsAreSealedAnew(t *testing.T) {
	n := newShopNode(t)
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

// The state of a secure cluster, and so a backup, is not enough to sign a log-in.
func TestTheKeyOfLogInsIsSealed(t *testing.T) {
	n := newShopNode(t)
	service := app.Find[*access.Service](n.sw.App())
	_, id, hash := credentials.NewToken()
	require.NoError(t, service.Begin(t.Context(), id, hash))

	directory := func() *accesstable.Directory {
		return n.sw.App().Replica().Current(accesstable.IndexName).(*accesstable.Directory)
	}
	logIn := func(key []byte) error {
		session := credentials.Session{User: "root", Revision: directory().Revision, Until: time.Now().Add(time.Hour)}
		_, err := service.Identify(t.Context(), "Bearer "+session.Seal(key, credentials.ForDoors), "")
		return err
	}
	key := service.SessionKey(directory())
	require.NoError(t, logIn(key))
	require.Error(t, logIn(directory().Secret))

	// Another cluster key ends no log-in, and a rotation at once ends all.
	ring := app.Find[*seal.Keyring](n.sw.App())
	ring.Add(seal.NewKey())
	require.Eventually(t, func() bool { return ring.IsNewest(directory().Secret) }, time.Minute, 5*time.Millisecond)
	require.NoError(t, logIn(key))
	call(n, n.root, &api.RotateSigningKey, &api.RotateRequest{Now: true})
	require.Error(t, logIn(key))
}
