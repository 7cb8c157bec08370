package access

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestSessionIsRevokedAlthoughListingItFails(t *testing.T) {
	f := newRevokeFixture(t)
	sessions := f.service.sessions
	f.leaderless = true
	f.newSession()
	f.leaderless = false
	l := <-sessions.unlisted

	// After the first attempt to end the session, its row arrives, and the next write fails.
	f.onPropose = func() {
		f.onPropose = func() {}
		require.NoError(t, sessions.addToList(t.Context(), l))
		f.leaderless = true
		f.onPropose = func() { f.leaderless = false }
	}

	require.True(t, sessions.isValid(l))
	require.Equal(t, errs.NoLeader, errs.CodeOf(sessions.revoke(t.Context(), l.Principal)))
	require.False(t, sessions.isValid(l))
}
