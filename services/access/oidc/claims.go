package oidc

import (
	"maps"
	"slices"
	"strings"

	"nekoq/services/access"
	"nekoq/services/access/accesstable"
	"nekoq/services/errs"
)

// claimSet holds the claims of an ID token or a UserInfo response.
type claimSet map[string]any

// get returns the named claim, or nil. A dotted name can select a nested field.
func (s claimSet) get(name string) any {
	if v, ok := s[name]; ok && v != "" {
		return v
	}
	outer, inner, ok := strings.Cut(name, ".")
	if !ok {
		return nil
	}
	nested, _ := s[outer].(map[string]any)
	return claimSet(nested).get(inner)
}

// withholds reports whether the provider says that it has left a claim out. It names such claims in
// _claim_names (OpenID Connect Core, section 5.6.2). Entra ID also has hasgroups for that.
func (s claimSet) withholds(name string) bool {
	elsewhere, _ := s["_claim_names"].(map[string]any)
	outer, _, _ := strings.Cut(name, ".")
	return elsewhere[name] != nil || elsewhere[outer] != nil || (name == "groups" && isTrue(s["hasgroups"]))
}

// isTrue reads a Boolean claim, which some providers send as a string.
func isTrue(claim any) bool { return claim == true || claim == "true" }

// identity is what the provider says about one user. Many providers keep the ID token small, so a claim that
// it lacks is looked up in UserInfo.
type identity struct {
	idToken     claimSet
	userInfo    claimSet // nil until a claim needs it
	askUserInfo func() (claimSet, error)
}

// claim returns the named claim, or nil if the provider has none.
func (id *identity) claim(name string) (any, error) {
	if value := id.idToken.get(name); value != nil {
		return value, nil
	}
	if id.userInfo == nil {
		info, err := id.askUserInfo()
		if err != nil { // taking this for a missing claim would remove the user's roles
			failure := errs.From(err)
			return nil, errs.New(failure.Code, "the ID token lacks the claim %s, and %s", name, failure.Message).Wrap(err)
		}
		id.userInfo = info
	}
	return id.userInfo.get(name), nil
}

// name returns the value of the claim that identifies the user. An email address is in lower case.
func (id *identity) name(userClaim string) (string, error) {
	value, err := id.claim(userClaim)
	if err != nil {
		return "", err
	}
	name, _ := value.(string)
	if name == "" || len(name) > accesstable.MaxName/2 {
		present := slices.AppendSeq(slices.Collect(maps.Keys(id.idToken)), maps.Keys(id.userInfo))
		slices.Sort(present)
		return "", errs.New(errs.Unauthenticated, "the provider returned no usable claim %s (auth.oidc.user_claim); its claims are %.1000s",
			userClaim, strings.Join(slices.Compact(present), ", "))
	}
	if userClaim != "email" {
		return name, nil
	}

	verified, err := id.isVerified(name)
	if err != nil {
		return "", err
	}
	if !verified {
		return "", errs.New(errs.Unauthenticated,
			"the provider has not verified the email address %s (claim email_verified), so anyone could claim it; "+
				"verify it there, or use another auth.oidc.user_claim, such as sub", name)
	}
	return foldAddress(name), nil
}

// isVerified reports whether the provider has verified an email address.
func (id *identity) isVerified(address string) (bool, error) {
	verified, err := id.claim("email_verified")
	if err != nil || id.userInfo == nil {
		return isTrue(verified), err
	}

	// The two claims may come from different sources. UserInfo must neither deny the verification, nor be
	// about another address.
	other, _ := id.userInfo.get("email").(string)
	flag := id.userInfo.get("email_verified")
	contradicts := (other != "" && foldAddress(other) != foldAddress(address)) || (flag != nil && !isTrue(flag))
	return isTrue(verified) && !contradicts, nil
}

// groups returns the values of the claim from which roles are derived. A missing claim means none.
func (id *identity) groups(rolesClaim string) (groups []string, err error) {
	value, err := id.claim(rolesClaim)
	if value == nil && (id.idToken.withholds(rolesClaim) || id.userInfo.withholds(rolesClaim)) {
		return nil, errs.New(errs.Unauthenticated,
			"the provider has withheld the claim %s (auth.oidc.roles_claim), as Entra ID does for a user in more than 200 groups, "+
				"so the user's roles are unknown; make the provider send only the groups that NekoQ needs", rolesClaim)
	}

	switch value := value.(type) {
	case string:
		groups = []string{value}
	case []any:
		for _, element := range value {
			if group, ok := element.(string); ok {
				groups = append(groups, group)
			}
		}
	}
	return groups, err
}

// personOf derives the user name and roles from the provider's claims.
func (c *Config) personOf(id *identity) (access.Person, error) {
	name, err := id.name(c.UserClaim)
	if err != nil {
		return access.Person{}, err
	}
	if user, ok := c.mappedUser(name); ok {
		return access.Person{User: user}, nil
	}

	groups := []string{everyone}
	if c.mapsGroups() {
		own, err := id.groups(c.RolesClaim)
		if err != nil {
			return access.Person{}, err
		}
		groups = append(groups, own...)
	}
	return access.Person{User: accesstable.OIDCPrefix + name, Roles: c.rolesOf(groups)}, nil
}
