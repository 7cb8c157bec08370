package access

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
)

func TestCanAppliesTheRulesOfTheCallersToken(t *testing.T) {
	f := newOwnerFixture(t, 2)
	f.do(accesstable.KindTokenAdd, &accesstable.Token{ID: "t", User: "root", Rules: []string{"allow read key/a"}})
	for req, allowed := range map[api.CanRequest]bool{
		{Action: "read", Resource: "key/a"}:               true,
		{Action: "read", Resource: "key/b"}:               false,
		{Action: "read", Resource: "key/b", User: "root"}: true,
	} {
		verdict, err := f.service.can(f.request("root", "t"), &req)
		require.NoError(t, err)
		require.Equal(t, allowed, verdict.Allowed, verdict.Reason)
	}
}
