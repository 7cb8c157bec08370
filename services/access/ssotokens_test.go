package access

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

const (
	day   = 24 * time.Hour
	month = accesstable.MaxSingleSignOnLife
)

// newProviderFixture has the administrators oidc/bob and ann, who log in at the provider, as root does.
func newProviderFixture(t *testing.T) *ownerFixture {
	f := newRevokeFixture(t)
	f.service.sso.provider = fixedProvider{}
	f.addUser("oidc/bob", "team")
	return f
}

// pass lets virtual time pass.
func (f *ownerFixture) pass(d time.Duration) {
	time.Sleep(d)
	f.now = time.Now()
}

func TestCredentialsOfSingleSignOnUsersLastThirtyDays(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newProviderFixture(t)
		root := f.request("root", "")
		for user, longest := range map[string]time.Duration{"oidc/bob": month, "ann": month, "root": 0, "service/ci": 0} {
			token := f.token(root, api.CreateTokenRequest{User: user})
			require.Equal(t, longest, max(0, time.Until(token.Expires)), user)
			require.Empty(t, token.Warnings)

			certificate, err := f.service.CredentialLifetime(root, user, 0)
			require.NoError(t, err)
			require.Equal(t, longest, certificate, user)

			token = f.token(root, api.CreateTokenRequest{User: user, TTL: operation.Duration(day)})
			require.Equal(t, day, time.Until(token.Expires), user)

			_, err = f.service.createToken(root, &api.CreateTokenRequest{User: user, TTL: operation.Duration(month + time.Second)})
			require.Equal(t, longest != 0, errs.Has(err, errs.InvalidArgument), "%s: %v", user, err)
		}
	})
}

func TestAnAdministratorWhoHasLeftCannotRenewAToken(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newProviderFixture(t)
		first := f.token(f.request("oidc/bob", ""), api.CreateTokenRequest{})
		work := f.caller("oidc/bob", first.ID)
		f.pass(month - time.Hour)

		byToken := f.logIn("", first.Text)
		access, err := f.service.accessTokens.issue(byToken, &api.AccessTokenRequest{})
		require.NoError(t, err)
		principal, err := f.service.Identify(t.Context(), access.Text, "")
		require.NoError(t, err)
		principal.Door = "http"

		for _, caller := range []context.Context{byToken, auth.NewContext(t.Context(), principal)} {
			for _, user := range []string{"", "oidc/bob", "ann"} {
				require.Equal(t, first.Expires, f.token(caller, api.CreateTokenRequest{User: user}).Expires, user)
			}
			certificate, err := f.service.CredentialLifetime(caller, "oidc/bob", 0)
			require.NoError(t, err)
			require.Equal(t, time.Hour, certificate)

			require.Zero(t, f.token(caller, api.CreateTokenRequest{User: "service/ci"}).Expires)
		}

		f.pass(time.Hour)
		_, err = f.basic("", first.Text, "")
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
		require.NoError(t, f.Check(work), "an expiry stops no job")
	})
}

func TestStoredTokensGetThirtyDaysFromTheUpgrade(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newRevokeFixture(t)
		root, sso := f.request("root", ""), f.service.sso
		create := func(user string, ttl time.Duration) *api.NewToken {
			return f.token(root, api.CreateTokenRequest{User: user, TTL: operation.Duration(ttl)})
		}
		expiryOf := func(token *api.NewToken) time.Time {
			stored, _ := f.service.store.directory().Token(token.ID)
			return toAPIToken(stored.Token).Expires
		}
		shorten := func() bool {
			waiting, err := sso.shortenTokens(t.Context())
			require.NoError(t, err)
			return waiting
		}

		tooLong := []*api.NewToken{create("ann", 0), create("ann", 1000*day)}
		untouched := []*api.NewToken{create("ann", 110*day), create("root", 0), create("service/ci", 0)}
		f.pass(100 * day)
		sso.provider = fixedProvider{}
		require.True(t, shorten(), "older nodes do not know the command")
		require.Empty(t, sso.judgeShortenedTokens(root))

		f.apply(state.SetClusterVersion(clusterversion.SingleSignOnTokens))
		end := time.Now().Add(month).UTC()
		for range 2 {
			require.False(t, shorten())
			for _, token := range tooLong {
				require.Equal(t, end, expiryOf(token))
				f.logIn("", token.Text)
			}
			for _, token := range untouched {
				require.Equal(t, token.Expires, expiryOf(token))
			}
			f.pass(day)
		}

		notices := sso.judgeShortenedTokens(root)
		require.Len(t, notices, 1)
		require.Contains(t, notices[0].Text, end.Format(time.RFC3339))
		require.Contains(t, notices[0].Text, "2 tokens")

		f.pass(month)
		require.Empty(t, sso.judgeShortenedTokens(root))
	})
}

func TestACertificateOfASingleSignOnUserCreatesNoSuccessor(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newProviderFixture(t)
		created, err := f.service.UserCreated(t.Context(), "ann")
		require.NoError(t, err)
		certificate := auth.Shown{Revision: math.MaxUint64, By: fmt.Sprint(credentials.ByUser, "/", created)}
		caller := auth.NewContext(t.Context(), auth.Principal{Name: "ann", Door: "http", Shown: certificate})

		_, err = f.service.createToken(caller, &api.CreateTokenRequest{})
		require.ErrorContains(t, err, "log in at the provider first")
		_, err = f.service.CredentialLifetime(caller, "ann", 0)
		require.ErrorContains(t, err, "log in at the provider first")

		_, err = f.service.CredentialLifetime(caller, "service/ci", 0)
		require.NoError(t, err)
	})
}
