package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/access"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/seal"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestServiceAccountKeysAreReencrypted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		key := newProgram(n, "orders")
		logIn := func() {
			_, status := n.getToken(&api.AccessTokenRequest{Key: key.ID, Secret: key.Secret})
			require.Equal(t, 200, status)
		}
		logIn()

		ring := server.Find[*seal.Keyring](n.app)
		ring.Add(seal.NewKey())
		wait.For(t, "the keys are encrypted again", func() bool {
			d := n.app.Replica().Current(accesstable.IndexName).(*accesstable.Directory)
			stored, _ := d.AccountKey(key.ID, time.Now())
			return ring.IsNewest(stored.Sealed) && ring.IsNewest(d.SigningKeys()[0].Sealed)
		})
		logIn()
	})
}

// Neither the state of a secure cluster nor a backup of it is enough to forge a login.
func TestLoginSigningKeyIsEncrypted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		service := server.Find[*access.Service](n.app)
		_, id, hash := credentials.NewToken()
		require.NoError(t, service.Begin(t.Context(), id, hash))

		directory := func() *accesstable.Directory {
			return n.app.Replica().Current(accesstable.IndexName).(*accesstable.Directory)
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
		ring := server.Find[*seal.Keyring](n.app)
		ring.Add(seal.NewKey())
		wait.For(t, "the session key is encrypted again", func() bool { return ring.IsNewest(directory().Secret) })
		require.NoError(t, logIn(key))
		call(n, n.root, &api.RotateSigningKey, &api.RotateRequest{Now: true})
		require.Error(t, logIn(key))
	})
}
