package access

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

func TestWhoIsServedWhileAuthenticationIsDisabled(t *testing.T) {
	local := auth.Principal{Addr: "127.0.0.1:5000"}
	remote := auth.Principal{Addr: "10.0.0.1:5000"}
	var az authorizer
	require.NoError(t, az.authorizeWhileDisabled(remote))

	az.required = true
	require.NoError(t, az.authorizeWhileDisabled(local))
	require.Equal(t, errs.Unauthenticated, errs.CodeOf(az.authorizeWhileDisabled(remote)))

	az.rejectWhileDisabled.Store(true)
	require.Equal(t, errs.Unavailable, errs.CodeOf(az.authorizeWhileDisabled(local)))
}

func TestDenialNamesTheDecidingRule(t *testing.T) {
	f := newRevokeFixture(t)
	f.setRules("allow write job/a/*", "deny write job/a/secret")
	ann := auth.FromContext(f.request("ann", ""))
	write := func(job string) error {
		return f.service.authorizer.authorize(f.service.store.directory(), &ann, auth.Write, writeJob(job).Resource)
	}

	require.NoError(t, write("a/b"))
	require.ErrorContains(t, write("a/secret"), "denied by deny write job/a/secret")
	require.ErrorContains(t, write("c/b"), "no rule allows it")
}
