package format3

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"

	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/record"
)

// accounts converts users and roles. In format 3 they applied only to the etcd listener; now they apply
// to all listeners.
//
// Some names were ordinary in format 3 and now grant access: unauthenticated clients get the permissions
// of the user "anonymous", and a built-in role has rules of its own. Such users and roles are renamed.
type accounts struct {
	users, roles map[string]string // new names by old name
	enabled      bool
}

func newAccounts(src *source) *accounts {
	roles := accesstable.BuiltInRoles()
	delete(roles, accesstable.Root) // root had the same meaning in format 3
	return &accounts{
		users: renameReserved(src, "etcd_users", []string{auth.Anonymous}),
		roles: renameReserved(src, "etcd_roles", slices.Sorted(maps.Keys(roles))),
	}
}

// renameReserved maps each reserved name that exists in table to an unused name.
func renameReserved(src *source, table string, reserved []string) map[string]string {
	b := src.tx.Bucket([]byte(table))
	taken := func(name string) bool { return b != nil && b.Get([]byte(name)) != nil }

	renamed := map[string]string{}
	for _, old := range reserved {
		for name := old; taken(name); {
			name = "etcd-" + name
			renamed[old] = name
		}
	}
	return renamed
}

func (a *accounts) convertUser(value []byte) ([]byte, error) {
	var u struct {
		Name       string   `json:"name"`
		Hash       []byte   `json:"hash"`
		NoPassword bool     `json:"no_password"`
		Roles      []string `json:"roles"`
		TokensFrom uint64   `json:"tokens_from"`
	}
	if err := decodeJSON(value, &u); err != nil {
		return nil, err
	}

	for i, role := range u.Roles {
		u.Roles[i] = cmp.Or(a.roles[role], role)
	}
	slices.Sort(u.Roles)

	return record.Encode(&accesstable.User{
		Name: cmp.Or(a.users[u.Name], u.Name), Hash: u.Hash, NoPassword: u.NoPassword, Roles: u.Roles,
		TokensFrom: u.TokensFrom, Created: u.TokensFrom,
	}), nil
}

func (a *accounts) convertRole(value []byte) ([]byte, error) {
	var r struct {
		Name        string `json:"name"`
		Permissions []struct {
			Right byte   `json:"right"`
			Key   []byte `json:"key"`
			End   []byte `json:"end"`
		} `json:"permissions"`
	}
	if err := decodeJSON(value, &r); err != nil {
		return nil, err
	}

	role := accesstable.Role{Name: cmp.Or(a.roles[r.Name], r.Name)}
	for _, p := range r.Permissions {
		role.Permissions = append(role.Permissions, accesstable.Permission{Right: p.Right, Key: p.Key, End: p.End})
	}
	return record.Encode(&role), nil
}

func (a *accounts) convertMeta(value []byte) ([]byte, error) {
	var m struct {
		Enabled  bool   `json:"enabled"`
		Revision uint64 `json:"revision"`
		Secret   []byte `json:"secret"`
	}
	if err := decodeJSON(value, &m); err != nil {
		return nil, err
	}

	a.enabled = m.Enabled
	return record.Encode(&accesstable.AuthMeta{Enabled: m.Enabled, Revision: m.Revision, Secret: m.Secret}), nil
}

// logChanges warns about the changes that affect clients.
func (a *accounts) logChanges(log *slog.Logger) {
	for old, name := range a.users {
		log.Warn("renamed a user whose name is reserved in this version", "old", old, "new", name)
	}
	for old, name := range a.roles {
		log.Warn("renamed a role whose name is reserved in this version", "old", old, "new", name)
	}
	if a.enabled {
		log.Warn("authentication was enabled for etcd clients; it now applies to all listeners, with the same users and passwords")
	}
}
