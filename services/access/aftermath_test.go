package access

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// removable is a token or key of service/ci, which has created a token, which has created another.
type removable struct {
	id                string
	self              context.Context
	child, grandchild *api.NewToken
	remove            func(ctx context.Context, cascade, keep bool) error
}

func (f *ownerFixture) newRemovable(kind string) *removable {
	root := f.request("root", "")
	r := &removable{}
	if kind == "token" {
		token := f.token(root, api.CreateTokenRequest{User: "service/ci"})
		r.id, r.self = token.ID, f.logIn("", token.Text)
		r.remove = func(ctx context.Context, cascade, keep bool) error {
			_, err := f.service.deleteToken(ctx, &api.TokenRequest{ID: r.id, Cascade: cascade, KeepCreated: keep})
			return err
		}
	} else {
		key, err := f.service.createKey(root, &api.CreateKeyRequest{Service: "ci"})
		require.NoError(f.t, err)
		r.id, r.self = key.ID, f.logIn(key.ID, key.Secret)
		r.remove = func(ctx context.Context, cascade, keep bool) error {
			_, err := f.service.deleteKey(ctx, &api.KeyRequest{Service: "ci", Key: r.id, Cascade: cascade, KeepCreated: keep})
			return err
		}
	}

	r.child = f.token(r.self, api.CreateTokenRequest{Name: "child"})
	r.grandchild = f.token(f.logIn("", r.child.Text), api.CreateTokenRequest{})
	return r
}

func newAftermathFixture(t *testing.T, version uint32) *ownerFixture {
	f := newRevokeFixture(t)
	f.apply(state.SetClusterVersion(version))
	return f
}

func TestARemovalMustDecideOnWhatTheCredentialCreated(t *testing.T) {
	for _, version := range []uint32{clusterversion.CreatedCredentials - 1, clusterversion.CreatedCredentials} {
		for _, kind := range []string{"token", "key"} {
			t.Run(fmt.Sprint(kind, version), func(t *testing.T) {
				f := newAftermathFixture(t, version)
				root := f.request("root", "")

				r := f.newRemovable(kind)
				for _, caller := range []context.Context{root, r.self} {
					err := r.remove(caller, false, false)
					require.Equal(t, errs.FailedPrecond, errs.CodeOf(err))
					require.ErrorContains(t, err, "token "+r.child.ID+" of service/ci (child), token "+r.grandchild.ID)
				}
				require.Equal(t, errs.InvalidArgument, errs.CodeOf(r.remove(root, true, true)))

				require.NoError(t, r.remove(root, false, true))
				f.logIn("", r.child.Text)
				require.Equal(t, errs.NotFound, errs.CodeOf(r.remove(root, false, false)))

				// A rotation needs no decision.
				r = f.newRemovable(kind)
				require.NoError(t, r.remove(f.logIn("", r.grandchild.Text), false, false))
				f.logIn("", r.child.Text)
				f.logIn("", r.grandchild.Text)
			})
		}
	}
}

func TestACascadeIsHonouredInARotation(t *testing.T) {
	for _, kind := range []string{"token", "key"} {
		f := newAftermathFixture(t, clusterversion.CreatedCredentials)
		r := f.newRemovable(kind)
		work := f.caller("service/ci", r.child.ID)

		require.NoError(t, r.remove(f.logIn("", r.child.Text), true, false))
		require.Empty(t, f.service.store.directory().TokenIDs())
		require.Empty(t, f.service.store.directory().AccountKeys("service/ci"))
		require.ErrorContains(t, f.Check(work), "used a token that was revoked")
	}
}

func TestAnExpiredTokenNeedsNoDecision(t *testing.T) {
	f := newAftermathFixture(t, clusterversion.CreatedCredentials)
	root := f.request("root", "")
	parent := f.token(root, api.CreateTokenRequest{User: "ann"})
	child := f.token(f.logIn("", parent.Text), api.CreateTokenRequest{TTL: operation.Duration(time.Hour)})

	f.now = child.Expires
	_, err := f.service.revokeToken(root, &api.TokenRequest{ID: parent.ID})
	require.NoError(t, err)
}

func TestARejectedRevocationOnlyCountsTheCredentialsOfOthers(t *testing.T) {
	f := newAftermathFixture(t, clusterversion.CreatedCredentials)
	parent := f.token(f.request("root", ""), api.CreateTokenRequest{User: "ann"})
	foreign := f.token(f.logIn("", parent.Text), api.CreateTokenRequest{User: "service/ci"})
	f.setRules("allow * key")

	_, err := f.service.revokeToken(f.request("ann", ""), &api.TokenRequest{ID: parent.ID})
	require.ErrorContains(t, err, "1 of other users")
	require.NotContains(t, err.Error(), foreign.ID)
}

func TestATokenThatIsCreatedDuringTheRevocationIsNotMissed(t *testing.T) {
	f := newAftermathFixture(t, clusterversion.CreatedCredentials)
	root := f.request("root", "")
	leaked := f.token(root, api.CreateTokenRequest{User: "ann"})
	aftermath, err := f.service.aftermathOf(root, accesstable.TokenSource(leaked.ID), "", false, false)
	require.NoError(t, err)

	late := f.token(f.logIn("", leaked.Text), api.CreateTokenRequest{})
	err = f.service.store.submitWithOutcome(root, accesstable.KindTokenRevoke, &accesstable.Revoke{Token: leaked.ID, Aftermath: aftermath})
	require.ErrorContains(t, err, late.ID)
}
