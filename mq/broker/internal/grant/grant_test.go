package grant

import (
	"context"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

func allowing(subjects ...string) *Grant {
	permission := &server.SubjectPermission{Allow: subjects, Deny: []string{"orders.secret"}}
	return &Grant{User: "alice", Publish: permission, Subscribe: permission}
}

func TestPatternIsAllowedOnlyIfAllItsSubjectsAre(t *testing.T) {
	g := allowing("orders.>")
	require.True(t, g.MayPublish("orders.eu.*"))
	require.False(t, g.MayPublish("orders.*"), "it matches a denied subject")
	require.False(t, g.MayPublish("*.eu"), "it matches other topics")
}

func TestStreamNeverCapturesInboxes(t *testing.T) {
	everything := &Grant{}
	require.True(t, everything.MayCapture("orders.>"))
	for _, pattern := range []string{">", "*.a", "_INBOX.a", "_INBOX_.alice.>"} {
		require.False(t, everything.MayCapture(pattern), pattern)
	}
}

func TestWhichGrantsCanChangeOnAnOpenConnection(t *testing.T) {
	small := allowing("orders")
	large := allowing("orders", "jobs")
	require.True(t, large.Extends(small))
	require.False(t, small.Extends(large))
	require.True(t, small.CanReplace(large))
	require.False(t, small.CanReplace(nil), "authentication was off")

	large.Wide = true
	require.False(t, large.CanReplace(small))
}

type loggedOut struct{}

func (loggedOut) Allow(context.Context, auth.Principal, auth.Action, auth.Resource) error {
	return errs.New(errs.Unauthenticated, "the token has expired")
}

func TestEndedLoginLosesEvenTheCommonSubjects(t *testing.T) {
	g := NewIssuer(loggedOut{}, nil).Issue(t.Context(), auth.Principal{Name: "alice"})
	require.False(t, g.MayPublish("$JS.API.INFO"))
	require.Equal(t, []string{">"}, g.Subscribe.Deny)
}
