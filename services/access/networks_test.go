package access

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
)

func TestCredentialsAreIssuedOnlyToAllowedNetworks(t *testing.T) {
	f := newOwnerFixture(t, 2)
	s := f.service
	for network, allowed := range map[string]bool{"10.0.0.0/16": true, "10.1.0.0/16": false} {
		f.do(accesstable.KindUserSet, &accesstable.UserSettings{Name: "ann", Changes: accesstable.SetNetworks, Networks: []string{network}})
		d := s.store.directory()
		session := credentials.Session{User: "ann", Revision: d.Revision, Until: time.Now().Add(time.Hour)}

		_, refresh := s.accessTokens.grantByRefreshToken(f.request("", ""), session.Seal(s.sessionKey.get(d), credentials.ForRefresh))
		_, login := s.sso.logIn(f.request("", ""), Person{User: "ann"}, "oidc")
		require.Equal(t, []bool{allowed, allowed}, []bool{refresh == nil, login == nil}, "%s: %v, %v", network, refresh, login)
	}
}
