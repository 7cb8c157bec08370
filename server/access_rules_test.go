package server_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/access/api"
	"nekoq/services/access/policy"
	"nekoq/services/testkit/virtual"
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

func TestOnlyANewDenyRuleThatDeniesNothingIsRejected(t *testing.T) {
	root := dial(t, startInProcess(t, server.Deps{}), "")
	setRole := func(role string, rules ...string) error {
		_, err := client.Call(t.Context(), root, &api.SetRole, &api.SetRoleRequest{Role: role, Rules: rules})
		return err
	}
	const rule = "deny * job/eu/*"

	require.ErrorContains(t, setRole("team", "allow read *", rule), "rules[1]: a deny rule must protect something, so correct it, or create its area first")
	require.ErrorContains(t, setRole("team", "deny * key/payroll/"), `did you mean "key/payroll/*"?`)

	call(t, root, &areas.Create, &areas.CreateRequest{Name: "eu"})
	require.NoError(t, setRole("team", rule))
	call(t, root, &areas.Delete, &areas.DeleteRequest{Name: "eu"})

	require.NoError(t, setRole("team", "allow read key/a", rule), "the role has the rule already")
	require.Error(t, setRole("other", rule))

	_, err := client.Call(t.Context(), root, &api.CreateToken, &api.CreateTokenRequest{User: "root", Rules: []string{"allow read *", rule}})
	require.ErrorContains(t, err, "rules[1]: a deny rule must protect something")
}

func TestDenyRuleOfAManifestCountsItsAreas(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const text = `{roles: [{name: shop, rules: ["deny * secret/%s/*"]}], areas: [{name: prod}]}`
		m := newManifests(t)

		for _, dryRun := range []bool{true, false} {
			_, err := m.try(fmt.Sprintf(text, "prd"), applyOptions{DryRun: dryRun})
			require.ErrorContains(t, err, `"prd" is no known area`)
			m.apply(fmt.Sprintf(text, "prod"), applyOptions{DryRun: dryRun})
		}
	})
}
