package access

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/operation"
)

func TestACachedLoginEndsWithItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = time.Minute
		f := newRevokeFixture(t)
		token := f.token(f.request("root", ""), api.CreateTokenRequest{User: "ann", TTL: operation.Duration(ttl)})
		holds := f.service.CacheLogin(auth.FromContext(f.logIn("", token.Text)))

		for age := time.Duration(0); age <= ttl+loginHorizon; age += time.Second {
			isConfirmed := holds() // also between the two cases, when a proof could reach beyond the expiry
			switch {
			case age < ttl-loginHorizon:
				require.True(t, isConfirmed, "at %s", age)
			case age >= ttl:
				require.False(t, isConfirmed, "at %s", age)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestACachedLoginEndsWithAChange(t *testing.T) {
	changes := map[string]func(f *ownerFixture, tokenID string){
		"revoked": func(f *ownerFixture, id string) { f.revoke(f.request("root", ""), id, false /* cascade */) },
		"disabled": func(f *ownerFixture, _ string) {
			f.do(accesstable.KindUserSet, &accesstable.UserSettings{Name: "ann", Changes: accesstable.SetDisabled, Disabled: true})
		},
		"other network": func(f *ownerFixture, _ string) {
			f.do(accesstable.KindUserSet, &accesstable.UserSettings{Name: "ann", Changes: accesstable.SetNetworks, Networks: []string{"10.1.0.0/16"}})
		},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			f := newRevokeFixture(t)
			token := f.token(f.request("root", ""), api.CreateTokenRequest{User: "ann"})
			holds := f.service.CacheLogin(auth.FromContext(f.logIn("", token.Text)))
			require.True(t, holds())

			f.addUser("bob")
			require.True(t, holds(), "after a change that concerns another user")
			change(f, token.ID)
			require.False(t, holds())
		})
	}
}

func TestAnAnonymousLoginIsNotCached(t *testing.T) {
	f := newRevokeFixture(t)
	f.addUser(auth.Anonymous) // without a rule, so it may not connect
	require.False(t, f.service.CacheLogin(auth.FromContext(f.request(auth.Anonymous, "")))())
}
