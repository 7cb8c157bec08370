package access

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

// fixedProvider authenticates every browser as oidc/bob.
type fixedProvider struct{ People }

func (fixedProvider) Begin(context.Context, string) (string, []byte, error) { return "", nil, nil }

func (fixedProvider) Finish(context.Context, []byte, string, string) (Person, error) {
	return Person{User: "oidc/bob", Roles: []string{"team"}}, nil
}

func TestSingleSignOnAcceptsOnlyItsOwnRecentFlows(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		sso := newRevokeFixture(t).service.sso
		sso.provider = fixedProvider{}
		begun, err := sso.beginOIDC(t.Context(), &api.OIDCRequest{Return: "/portal/jobs"})
		require.NoError(t, err)

		answer := &api.OIDCAnswer{Flow: begun.Flow, Code: "code"}
		session, err := sso.finishOIDC(t.Context(), answer)
		require.NoError(t, err)
		require.Equal(t, "oidc/bob", session.User)
		require.Equal(t, []string{"team"}, session.Roles)
		require.Equal(t, "/portal/jobs", session.Return)

		_, err = sso.finishOIDC(t.Context(), &api.OIDCAnswer{Flow: "x" + begun.Flow, Code: "code"})
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))

		time.Sleep(loginFlowTTL)
		_, err = sso.finishOIDC(t.Context(), answer)
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
	})
}

func TestIsLocalPath(t *testing.T) {
	require.True(t, isLocalPath("/portal/?tab=jobs"))
	for _, path := range []string{"portal", "https://a.example/", "//a.example", "///a.example", `/\a.example`, "/\t/a.example"} {
		require.False(t, isLocalPath(path), path)
	}
}
