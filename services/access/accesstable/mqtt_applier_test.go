package accesstable

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

func TestApplierKeepsNoRulesForEachUser(t *testing.T) {
	rule := []string{"allow read mqtt/devices/%u"}
	d := &Directory{ruleCache: &ruleCache{}, roles: map[string]Role{
		"fleet": {Rules: slices.Repeat(rule, 500)},
		"large": {Rules: slices.Repeat(rule, 1000)},
	}}
	check := func(user string, roles ...string) {
		rights := newRights(User{Name: user, Roles: roles}, nil, d.roles)
		rights.rules = nil // the user's own set would keep what it has parsed
		for topic, want := range map[string]bool{"devices/" + user: true, "devices/other": false} {
			require.Equal(t, want, d.ForApplier(rights).AllowsMQTT(&policy.MQTTQuestion{Action: auth.Read, Filter: topic, User: user}))
		}
	}

	check("a", "fleet")
	check("b", "fleet")
	require.Len(t, d.ruleCache.sets, 1)

	for i := range 100 {
		check("c", "fleet", fmt.Sprint("own", i))
		require.Less(t, len(d.ruleCache.sets), 50)
	}
	require.Nil(t, d.ForApplier(newRights(User{Roles: []string{"large"}}, nil, d.roles)))
}
