package access

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

func TestOnlyStreamsThatLostAPermissionAreCanceled(t *testing.T) {
	f := newRevokeFixture(t)
	streams := f.service.streams
	kept, endKept := streams.follow(f.request("ann", ""), []auth.Demand{writeJob("a/b")})
	lost, endLost := streams.follow(f.request("ann", ""), []auth.Demand{writeJob("c/b")})

	// A new stream is checked even if no change was noticed.
	f.setRules("allow write job/a/*")
	streams.cancelUnauthorized(streams.store.directory(), false /* changed */)
	require.NoError(t, kept.Err())
	require.Equal(t, errs.Forbidden, errs.CodeOf(context.Cause(lost)))

	f.setRules("allow read job")
	streams.cancelUnauthorized(streams.store.directory(), true /* changed */)
	require.Equal(t, errs.Forbidden, errs.CodeOf(context.Cause(kept)))

	endKept()
	endLost()
	require.Empty(t, streams.open)
}
