package access

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/accesstoken"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestAProofGetsOneTokenThatEndsWithItsKey(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newRevokeFixture(t)
		issuer := f.service.accessTokens
		key, err := f.service.addKey(t.Context(), "service/ci", time.Minute)
		require.NoError(t, err)

		proof := credentials.NewProof(key.ID, key.Secret, "", time.Now())
		req := &api.AccessTokenRequest{Key: key.ID, Time: proof.Time, Proof: proof.Sum}
		token, err := issuer.issue(t.Context(), req)
		require.NoError(t, err)
		require.EqualValues(t, 60, token.ExpiresIn)
		_, err = issuer.issue(t.Context(), req)
		require.ErrorContains(t, err, "already used")

		time.Sleep(20 * time.Second)
		refresh := &api.AccessTokenRequest{RefreshToken: token.RefreshToken}
		token, err = issuer.issue(t.Context(), refresh)
		require.NoError(t, err)
		require.EqualValues(t, 40, token.ExpiresIn)

		time.Sleep(40 * time.Second)
		_, err = issuer.issue(t.Context(), refresh)
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
	})
}

func TestManyRolesDoNotMakeATokenTooLargeForNekoQ(t *testing.T) {
	f := newRevokeFixture(t)
	key, err := f.service.addKey(t.Context(), "service/ci", time.Minute)
	require.NoError(t, err)
	rolesInToken := func(audience string) []string {
		token, err := f.service.accessTokens.issue(t.Context(), &api.AccessTokenRequest{Key: key.ID, Secret: key.Secret, Audience: audience})
		require.NoError(t, err)
		claims, err := f.service.store.directory().PublicKeys().Verify(token.Text, audience, time.Now())
		require.NoError(t, err)
		return claims.Roles
	}
	require.Equal(t, []string{"team"}, rolesInToken(accesstoken.Here))

	var change accesstable.RabbitChange
	for i := range 2000 {
		grant := accesstable.HostGrant{User: "service/ci", VirtualHost: fmt.Sprint("tenant-", i)}
		change.Roles = append(change.Roles, accesstable.RabbitRole{Name: accesstable.HostRolePrefix(grant.VirtualHost) + "ci", Grant: grant})
	}
	f.do(accesstable.KindRabbitChange, &change)
	require.Empty(t, rolesInToken(accesstoken.Here))
	require.Len(t, rolesInToken("payroll"), 2001)
}
