package server_test

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/access/api"
	"nekoq/services/access/policy"
	areas "nekoq/warehouse/areas/api"
)

func TestNoRuleThatAnOperationNeedsGetsAWarning(t *testing.T) {
	checked := 0
	for _, o := range startInProcess(t, server.Deps{}, withNATS).Operations() {
		for _, d := range o.Demands(o.NewRequest()) {
			kind, names := policy.OfDemand(d)
			if (kind != "auth" && kind != "system") || d.Resource.Kind == "login" {
				continue
			}
			rule, err := policy.Parse("rule", "allow * "+kind+"/"+strconv.Quote(names.From+"*"))
			require.NoError(t, err)
			require.Empty(t, rule.Warning(nil), "%s: add the name to policy.fixedNames", o.Name)
			checked++
		}
	}
	require.Greater(t, checked, 50)
}

func TestWarningsRevealNoArea(t *testing.T) {
	a := startInProcess(t, server.Deps{})
	root := dial(t, a, "")
	for _, name := range []string{"eu", "hidden"} {
		call(t, root, &areas.Create, &areas.CreateRequest{Name: name})
	}
	rules := []string{"allow read job/eu/*", "deny * job/hidden/*"}
	require.Empty(t, call(t, root, &api.SetRole, &api.SetRoleRequest{Role: "team", Rules: rules}).Warnings)
	addUser(t, a, "ann", "secret", "team")
	token := call(t, root, &api.CreateToken, &api.CreateTokenRequest{User: "ann"})
	enableAuth(t, a)

	warnings := call(t, dial(t, a, token.Text), &api.CreateToken, &api.CreateTokenRequest{Rules: rules}).Warnings
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], `"hidden" is no known area`)
}
