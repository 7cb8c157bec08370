package oidc

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access"
	"nekoq/services/errs"
)

// identityOf takes the fields of two JSON objects. An empty userInfo is an endpoint that is down.
func identityOf(t *testing.T, idToken, userInfo string) *identity {
	parse := func(fields string) (claims claimSet) {
		require.NoError(t, json.Unmarshal([]byte("{"+fields+"}"), &claims))
		return claims
	}
	return &identity{idToken: parse(idToken), askUserInfo: func() (claimSet, error) {
		if userInfo == "" {
			return nil, errs.New(errs.Unavailable, "UserInfo is down")
		}
		return parse(userInfo), nil
	}}
}

const (
	ada      = `"email": "Ada@example.com", "email_verified": true`
	inOps    = `"groups": ["ops", "other"]`
	overage  = `"_claim_names": {"groups": "src1"}`
	noClaims = `"sub": "1"`
)

func TestClaimsOfTheIDTokenAndUserInfo(t *testing.T) {
	operator, reader := []string{"operator", "reader"}, []string{"reader"}
	for name, c := range map[string]struct {
		rolesClaim, idToken, userInfo string
		roles                         []string
		failure                       string
	}{
		"a complete token":          {idToken: ada + "," + inOps, roles: operator},
		"no groups in the token":    {idToken: ada + `, "groups": []`, roles: reader},
		"all in UserInfo":           {idToken: noClaims, userInfo: ada + "," + inOps, roles: operator},
		"verified in UserInfo":      {idToken: `"email": "ada@example.com",` + inOps, userInfo: ada, roles: operator},
		"null in the token":         {idToken: ada + `, "groups": null`, userInfo: `"groups": "ops"`, roles: operator},
		"groups nowhere":            {idToken: ada, userInfo: noClaims, roles: reader},
		"withheld, but in UserInfo": {idToken: ada + "," + overage, userInfo: inOps, roles: operator},
		"another claim is withheld": {rolesClaim: "roles", idToken: ada + `, "hasgroups": true,` + overage, userInfo: noClaims, roles: reader},
		"nested in UserInfo": {
			rolesClaim: "realm_access.roles", idToken: ada + `, "realm_access": {}`, userInfo: `"realm_access": {"roles": ["ops"]}`,
			roles: operator,
		},

		"verified nowhere":            {idToken: `"email": "ada@example.com"`, userInfo: noClaims, failure: "has not verified"},
		"unverified in the token":     {idToken: `"email": "ada@example.com", "email_verified": false`, userInfo: ada, failure: "has not verified"},
		"another address is verified": {idToken: `"email": "boss@example.com"`, userInfo: ada, failure: "has not verified"},
		"unverified in UserInfo": {
			idToken: `"email_verified": true`, userInfo: `"email": "ada@example.com", "email_verified": false`, failure: "has not verified",
		},
		"no address":           {idToken: noClaims, userInfo: inOps, failure: "its claims are groups, sub"},
		"withheld":             {idToken: ada + "," + overage, userInfo: noClaims, failure: "withheld the claim groups"},
		"withheld by UserInfo": {idToken: ada, userInfo: overage, failure: "withheld the claim groups"},
		"hasgroups":            {idToken: ada + `, "hasgroups": true`, userInfo: noClaims, failure: "withheld the claim groups"},
		"UserInfo is down":     {idToken: ada, failure: "lacks the claim groups, and UserInfo is down"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := DefaultConfig()
			cfg.Roles = []string{"ops=operator", "*=reader"}
			if c.rolesClaim != "" {
				cfg.RolesClaim = c.rolesClaim
			}

			person, err := cfg.personOf(identityOf(t, c.idToken, c.userInfo))
			if c.failure != "" {
				require.ErrorContains(t, err, c.failure)
				return
			}
			require.NoError(t, err)
			require.Equal(t, access.Person{User: "oidc/ada@example.com", Roles: c.roles}, person)
		})
	}
}

func TestWithheldGroupsMatterOnlyIfRolesDependOnThem(t *testing.T) {
	forEveryone, mapped := DefaultConfig(), DefaultConfig()
	forEveryone.Roles = []string{"*=reader"}
	mapped.Roles, mapped.Users = []string{"ops=operator"}, []string{"ada@example.com=ada"}

	for _, cfg := range []Config{forEveryone, mapped} {
		_, err := cfg.personOf(identityOf(t, ada+","+overage, ""))
		require.NoError(t, err)
	}
}

func TestOnlyAddressesMatchInAnyCase(t *testing.T) {
	for _, c := range []struct{ claim, name, user string }{
		{"email", "boss@example.com", "boss"},
		{"email", "BOSS@EXAMPLE.COM", "boss"},
		{"email", "boſs@example.com", "oidc/boſs@example.com"},
		{"email", "Ada@example.com", "exact"},
		{"upn", "bOSS@example.com", "boss"},
		{"sub", "boss@example.com", "oidc/boss@example.com"},
		{"preferred_username", "ann", "oidc/ann"},
	} {
		cfg := DefaultConfig()
		cfg.UserClaim = c.claim
		cfg.Users = []string{"Boss@Example.com=boss", "ADA@example.com=folded", "ada@example.com=exact", "Ann=ann"}

		person, err := cfg.personOf(&identity{idToken: claimSet{c.claim: c.name, "email_verified": "true"}})
		require.NoError(t, err)
		require.Equal(t, c.user, person.User, "%s %s", c.claim, c.name)
	}
}

func TestNoOtherLetterFoldsIntoASCII(t *testing.T) {
	require.Equal(t, "kate@mäil.example", foldAddress("Kate@MÄil.example"))
	for _, lookalike := range []string{"\u212aate@mail.example", "kate@ma\u0130l.example"} {
		require.NotEqual(t, "kate@mail.example", foldAddress(lookalike))
	}
}
