package manifest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/manifest/api"
	"nekoq/services/access/accesstable"
	access "nekoq/services/access/api"
	"nekoq/services/operation"
	"nekoq/services/state"
)

func directoryOf(v *state.View) *accesstable.Directory {
	return v.Frozen(accesstable.IndexName).(*accesstable.Directory)
}

// countTokens returns the number of each user's API tokens that have not expired.
func countTokens(accounts *accesstable.Directory, now time.Time) map[string]int {
	tokens := map[string]int{}
	for _, id := range accounts.TokenIDs() {
		if rights, ok := accounts.Token(id); ok && !hasExpired(rights.Token.Expires, now) {
			tokens[rights.Token.User]++
		}
	}
	return tokens
}

func hasExpired(unixNano int64, now time.Time) bool {
	return unixNano != 0 && unixNano <= now.UnixNano()
}

// splitRoles separates the roles that hold permissions in virtual hosts, which RabbitMQ's API manages.
func splitRoles(d *draft, roles []string) (plain, grants []string) {
	for _, name := range roles {
		if role, _ := d.accounts.Role(name); role.Grant.User == "" {
			plain = append(plain, name)
		} else {
			grants = append(grants, name)
		}
	}
	return plain, grants
}

// withGrants returns the roles that a user has after an item has set these.
func withGrants(d *draft, user string, roles []string) *[]string {
	if stored, ok := d.accounts.User(user); ok {
		_, grants := splitRoles(d, stored.Roles())
		roles = slices.Concat(roles, grants)
	}
	return &roles
}

// noteMissingGrants makes it a change if an item adds grants to a user, whose own item shows none.
func noteMissingGrants(d *draft, user string, roles []string, old *object) {
	stored, exists := d.accounts.User(user)
	if !exists {
		return
	}

	_, grants := splitRoles(d, stored.Roles())
	_, wanted := splitRoles(d, roles)
	missing := slices.DeleteFunc(wanted, func(role string) bool { return slices.Contains(grants, role) })
	if len(missing) > 0 {
		old.inputs = map[string]any{"missing_roles": missing}
	}
}

func accountOf(d *draft, name, description string, roles, networks []string, disabled bool) api.AccountItem {
	item := api.AccountItem{Name: name, Description: description, Networks: networks}
	item.Roles, _ = splitRoles(d, roles)
	if disabled {
		item.Disabled = &disabled
	}
	return item
}

// keptOfAccount returns what a user or a service account has although its item does not list it.
func keptOfAccount(p *plan, user string, item *api.AccountItem) (kept []string) {
	stored, exists := p.accounts.User(user)
	if !exists {
		return nil
	}
	if stored.Disabled && item.Disabled == nil {
		kept = append(kept, "it stays disabled; enable it with disabled: false")
	}

	_, grants := splitRoles(p.draft, stored.Roles())
	unlisted := slices.DeleteFunc(grants, func(role string) bool { return slices.Contains(item.Roles, role) })
	if len(unlisted) > 0 {
		kept = append(kept, fmt.Sprintf("its permissions from RabbitMQ's API stay (%d); that API can remove them", len(unlisted)))
	}
	return kept
}

var roleKind = define(kindOf[*api.RoleItem]{
	list: "roles",
	name: func(r *api.RoleItem) string { return r.Name },
	read: func(d *draft, add func(object)) error {
		return each(d, &access.ListRoles, &operation.Empty{}, func(r *access.Role) {
			stored, _ := d.accounts.Role(r.Name)
			rules := slices.DeleteFunc(slices.Clone(r.Rules), func(rule string) bool { return strings.HasSuffix(rule, accesstable.OnlyInEtcd) })
			add(object{
				item:     &api.RoleItem{Name: r.Name, Description: r.Description, Rules: rules},
				lacks:    when(len(rules) < len(r.Rules), "etcd permissions that no rule can express"),
				builtIn:  r.BuiltIn,
				implicit: r.BuiltIn,
				foreign:  when(stored.Grant.User != "", ofAMQP),
			})
		})
	},
	put: func(p *plan, r *api.RoleItem, _ *object) error {
		stored, _ := p.accounts.Role(r.Name)
		rules := r.Rules
		for _, rule := range slices.Backward(stored.PermissionRules()) { // etcd's permissions are listed as the last rules, and stay
			if last := len(rules) - 1; last >= 0 && rules[last] == rule {
				rules = rules[:last]
			} else if !slices.Contains(rules, rule) {
				p.report.notef("role %s keeps a permission that an etcd client has granted: %s; etcdctl can revoke it", r.Name, rule)
			}
		}

		role, err := call(p.draft, &access.SetRole, &access.SetRoleRequest{Role: r.Name, Description: r.Description, Rules: rules})
		if err == nil && len(role.Warnings) > 0 {
			p.report.notef("role %s: %s", r.Name, role.Warnings[0])
		}
		return err
	},
	remove: func(p *plan, r *api.RoleItem, _ *object) error {
		return run(p, &access.DeleteRole, &access.RoleRequest{Role: r.Name})
	},
	loses: losses{onRemoval: lossOfRole, onPut: losesNothing},
})

var userKind = define(kindOf[*api.UserItem]{
	list: "users",
	name: func(u *api.UserItem) string { return u.Name },
	read: func(d *draft, add func(object)) error {
		return each(d, &access.ListUsers, &operation.Empty{}, func(u *access.User) {
			stored, _ := d.accounts.User(u.Name)
			add(object{
				item:     &api.UserItem{AccountItem: accountOf(d, u.Name, u.Description, u.Roles, u.Networks, u.Disabled)},
				salt:     stored.Hash,
				omits:    []omission{oneIf(u.Password, "passwords"), oneIf(u.Name == accesstable.Root, "the user root")},
				builtIn:  u.Name == accesstable.Root,
				implicit: u.Name == accesstable.Root || strings.HasPrefix(u.Name, accesstable.ServicePrefix),
				foreign:  when(stored.Confined, ofAMQP),
			})
		})
	},
	put: func(p *plan, u *api.UserItem, old *object) error {
		noteMissingGrants(p.draft, u.Name, u.Roles, old)
		req := &access.SetUserRequest{
			User:        u.Name,
			Description: &u.Description,
			Roles:       withGrants(p.draft, u.Name, u.Roles),
			Networks:    &u.Networks,
			Disabled:    u.Disabled,
		}
		if password, _ := secretsOf(u, nil); password != "" && !p.hasReceipt("users/"+u.Name, old, password) {
			req.Password = u.Password // setting it ends the user's sessions
		}

		// Hashing is costly, and a check by someone who may only read does not compare passwords. It must still
		// try a removal, to learn whether the apply would ask.
		needsHash := req.Password != nil && *req.Password != ""
		if needsHash && p.req.Check && p.may(access.SetUser.Needs(req)) && p.trial.IsExceeded() {
			req.Password = nil
		}
		return run(p, &access.SetUser, req)
	},
	remove: func(p *plan, u *api.UserItem, _ *object) error {
		return run(p, &access.DeleteUser, &access.UserRequest{User: u.Name})
	},
	keeps: func(p *plan, e *entry) []string {
		user := e.item.(*api.UserItem)
		kept := keptOfAccount(p, e.name, &user.AccountItem)
		if user.Password == nil && e.secretsFromFile && isInSet(e.stored, p.req.Set) {
			kept = append(kept, `its password from an earlier manifest stays; only password: "" removes one`)
		}
		return kept
	},
	loses: losses{onRemoval: lossOfUser, onPut: lossOfUserChange},
})

var accountKind = define(kindOf[*api.AccountItem]{
	list: "service_accounts",
	name: func(a *api.AccountItem) string { return a.Name },
	read: func(d *draft, add func(object)) error {
		return each(d, &access.ListAccounts, &operation.Empty{}, func(a *access.Account) {
			add(object{
				item:  new(accountOf(d, a.Service, a.Description, a.Roles, a.Networks, a.Disabled)),
				omits: []omission{{"keys", uint64(len(a.Keys))}},
			})
		})
	},
	put: func(p *plan, a *api.AccountItem, old *object) error {
		noteMissingGrants(p.draft, accesstable.ServicePrefix+a.Name, a.Roles, old)
		return run(p, &access.SetAccount, &access.SetAccountRequest{
			Service:     a.Name,
			Description: &a.Description,
			Roles:       withGrants(p.draft, accesstable.ServicePrefix+a.Name, a.Roles),
			Networks:    &a.Networks,
			Disabled:    a.Disabled,
		})
	},
	remove: func(p *plan, a *api.AccountItem, _ *object) error {
		return run(p, &access.DeleteAccount, &access.AccountRequest{Service: a.Name})
	},
	keeps: func(p *plan, e *entry) []string {
		return keptOfAccount(p, accesstable.ServicePrefix+e.name, e.item.(*api.AccountItem))
	},
	loses: losses{onRemoval: lossOfAccount, onPut: losesNothing},
})

var userGroupKind = define(kindOf[*api.UserGroupItem]{
	list: "user_groups",
	name: func(g *api.UserGroupItem) string { return g.Name },
	read: func(d *draft, add func(object)) error {
		return each(d, &access.ListGroups, &operation.Empty{}, func(g *access.UserGroup) {
			add(object{item: &api.UserGroupItem{Name: g.Name, Description: g.Description, Members: g.Members, Roles: g.Roles}})
		})
	},
	put: func(p *plan, g *api.UserGroupItem, _ *object) error {
		return run(p, &access.SetGroup, &access.SetUserGroupRequest{Group: g.Name, Description: &g.Description, Members: &g.Members, Roles: &g.Roles})
	},
	remove: func(p *plan, g *api.UserGroupItem, _ *object) error {
		return run(p, &access.DeleteGroup, &access.UserGroupRequest{Group: g.Name})
	},
	loses: onlyDefinition,
})
