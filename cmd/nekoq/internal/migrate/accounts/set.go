// Package accounts moves the users, roles and tokens of a source into NekoQ. [FromEtcd], [FromConsul] and
// [FromRabbitMQ] are pure functions that translate them into a [Set], which is then copied and compared.
//
// Where a permission has no equivalent, a translation grants less and reports that.
package accounts

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/access/rulewriter"
	"nekoq/services/auth"
)

const (
	maxAccounts = 10_000    // users, and also roles, of one source
	maxBytes    = 512 << 10 // of one role or user, and of the rest of its batch
)

// Set holds the accounts of a source in NekoQ's terms.
type Set struct {
	authenticated bool // the source rejects clients without credentials
	users         []api.ImportedUser
	roles         []api.ImportedRole
	// ownRoles means that each role was made for one user, and has no use without it.
	ownRoles bool
	earlier  map[string]bool // users that other migrations have copied from the same source

	changed, left []migrate.Finding
}

// subject records findings about one user, role or token of the source.
type subject struct {
	set        *Set
	kind, name string
}

func (s subject) Change(reason string, args ...any) {
	s.set.changed = append(s.set.changed, migrate.Finding{Kind: s.kind, Name: s.name, Reason: fmt.Sprintf(reason, args...)})
}

func (s subject) Leave(reason string, args ...any) {
	s.set.left = append(s.set.left, migrate.Finding{Kind: s.kind, Name: s.name, Reason: fmt.Sprintf(reason, args...)})
}

// addWithRole adds a user and a role of its own with the given rules, or neither.
func (s *Set) addWithRole(user api.ImportedUser, roleName string, rules *rulewriter.List) error {
	if rules.Err != nil {
		return rules.Err
	}
	role := api.ImportedRole{Name: roleName, Rules: rules.Lines}
	if err := checkRole(&role); err != nil {
		return err
	}

	user.Roles = []string{roleName}
	s.users, s.roles = append(s.users, user), append(s.roles, role)
	return nil
}

func checkName(name string) error {
	if !accesstable.ValidName(name) || !utf8.ValidString(name) {
		return fmt.Errorf("NekoQ needs a name of 1 to %d bytes of UTF-8, and this one takes %d; rename it", accesstable.MaxName, len(name))
	}
	return nil
}

// checkUser returns why a user with a name of the source's choice cannot move.
func checkUser(u *api.ImportedUser) error {
	switch {
	case u.Name == auth.Anonymous:
		return errors.New("in NekoQ, this name would give its permissions to clients without credentials; rename it")
	case accesstable.HasNoPassword(u.Name) || strings.HasPrefix(u.Name, credentials.KeyPrefix):
		return errors.New("NekoQ reserves names that begin with service/, oidc/ or nqs_; rename it")
	case len(u.Hash) > 0 && (len(u.Hash) > api.MaxImportHashBytes || !credentials.CanImport(u.Hash)):
		return errors.New("its password hash has an unknown format; set the password again")
	case len(u.Roles) > api.MaxImportRoles || userBytes(u) > maxBytes:
		return fmt.Errorf("it has %d roles in %d bytes, and the limits are %d and %d; merge them", len(u.Roles), userBytes(u), api.MaxImportRoles, maxBytes)
	}
	return checkName(u.Name)
}

// checkRole returns why a role cannot move.
func checkRole(r *api.ImportedRole) error {
	if n := len(r.Rules) + len(r.Ranges); n > policy.MaxRules || roleBytes(r) > maxBytes {
		return fmt.Errorf("it needs %d rules in %d bytes, and the limits are %d and %d; simplify its permissions", n, roleBytes(r), policy.MaxRules, maxBytes)
	}
	return checkName(r.Name)
}

func userBytes(u *api.ImportedUser) int { return len(u.Name) + totalLen(u.Roles) }

func roleBytes(r *api.ImportedRole) int {
	n := len(r.Name) + totalLen(r.Rules)
	if r.Grant != nil {
		n += len(r.Grant.Patterns)
	}
	for _, keys := range r.Ranges {
		n += len(keys.Key) + len(keys.End)
	}
	return n
}

func totalLen(list []string) (n int) {
	for _, s := range list {
		n += len(s)
	}
	return n
}

// beside returns the accounts as they can be stored beside NekoQ's own: without the users whose names are
// taken, and with new names for such roles.
func (s *Set) beside(stored *target, system string) *Set {
	out := &Set{authenticated: s.authenticated, ownRoles: s.ownRoles, changed: slices.Clone(s.changed), left: slices.Clone(s.left)}

	granted := map[string]bool{}
	for _, u := range s.users {
		if stored.shared[u.Name] {
			subject{out, "user", u.Name}.Change("it has another virtual host in NekoQ, so it keeps its password and tags there")
		} else if u.Name == accesstable.Root || isTaken(stored.Users, u.Name) {
			subject{out, "user", u.Name}.Change("NekoQ keeps its own user of this name, with its password and roles, so the source's password does not move")
			continue
		}
		out.users = append(out.users, u)
		for _, role := range u.Roles {
			granted[role] = true
		}
	}

	for _, r := range s.roles {
		g := r.Grant
		switch {
		case g == nil:
		case stored.keepsPermissions(g.User, g.VirtualHost):
			subject{out, "user", g.User}.Change("NekoQ keeps its own permissions for it in the virtual host %q; check that they suffice for the source's clients", g.VirtualHost)
			delete(granted, r.Name)
		case !granted[r.Name]:
			subject{out, "user", g.User}.Change("its permission in the virtual host %q does not move either; "+
				"give NekoQ's user one there before its clients switch, or they are refused", g.VirtualHost)
		}
	}

	out.roles = slices.DeleteFunc(slices.Clone(s.roles), func(r api.ImportedRole) bool {
		return (s.ownRoles || r.Name == accesstable.Root) && !granted[r.Name]
	})
	out.renameRoles(stored.Roles, system+":")
	return out
}

// renameRoles adds a prefix to the names that are taken, so that no user gains the rules of an existing
// role. It also removes grants of roles that are not in the set.
func (s *Set) renameRoles(stored map[string]string, prefix string) {
	used := map[string]bool{}
	for _, r := range s.roles {
		used[r.Name] = true
	}

	newNames := map[string]string{}
	var roles []api.ImportedRole
	for _, r := range s.roles {
		old := subject{s, "role", r.Name}
		for isTaken(stored, r.Name) || (r.Name != old.name && used[r.Name]) {
			r.Name = prefix + r.Name
		}
		if err := checkName(r.Name); err != nil {
			old.Leave("its name is taken, and too long for a prefix; rename it")
			continue
		}
		if r.Name != old.name {
			old.Change("NekoQ keeps its own role of this name; the copy is named %q", r.Name)
		}
		used[r.Name], newNames[old.name], roles = true, r.Name, append(roles, r)
	}
	s.roles = roles

	for i := range s.users {
		var granted []string
		for _, role := range s.users[i].Roles {
			if name, ok := newNames[role]; ok {
				granted = append(granted, name)
			}
		}
		slices.Sort(granted)
		s.users[i].Roles = slices.Compact(granted)
	}
}

// isTaken reports whether a name exists in NekoQ, and is not from this migration.
func isTaken(digests map[string]string, name string) bool {
	digest, exists := digests[name]
	return exists && digest == ""
}
