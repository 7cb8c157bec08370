package access

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

func TestOnlyTheAuditLogTellsAnUnknownKeyFromAWrongSecret(t *testing.T) {
	f := newRevokeFixture(t)
	key, err := f.service.addKey(t.Context(), "service/ci", 0)
	require.NoError(t, err)
	var audited []string
	f.service.OnNoted(func(_ auth.Principal, _, name, action string, _ error) {
		audited = append(audited, action+" "+name)
	})

	a := f.service.authenticator
	p, err := a.identifyByPassword(t.Context(), key.ID, key.Secret, "")
	require.NoError(t, err)
	require.Equal(t, "service/ci", p.Name)

	_, wrong := a.identifyByPassword(t.Context(), key.ID, "wrong", "")
	_, unknown := a.identifyByPassword(t.Context(), key.ID+"x", key.Secret, "")
	require.Equal(t, errs.Unauthenticated, errs.CodeOf(wrong))
	require.EqualError(t, unknown, wrong.Error())
	require.Equal(t, []string{"log-in users/service/ci", "log-in users/*"}, audited)
}

// A caller whose login has failed is also named anonymous.
func TestAWrongPasswordOfTheUserAnonymousIsNotCached(t *testing.T) {
	f := newRevokeFixture(t)
	f.addUser(auth.Anonymous, "team")

	for range 2 {
		_, err := f.basic(auth.Anonymous, "wrong", "10.0.0.1:5000")
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
	}
}
