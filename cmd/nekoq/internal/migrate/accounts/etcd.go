package accounts

import (
	"bytes"
	"cmp"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
)

// FromEtcd translates the users and roles in an etcd snapshot.
func FromEtcd(authEnabled bool, users []*authpb.User, roles []*authpb.Role) *Set {
	// NekoQ's own role root is not an equivalent: it also reads secrets and runs code on hosts.
	allKeys := []api.ImportedRange{{Type: accesstable.ReadWrite, End: []byte{0}}}
	s := &Set{authenticated: authEnabled, roles: []api.ImportedRole{{Name: accesstable.Root, Ranges: allKeys}}}

	for _, r := range roles {
		if string(r.Name) != accesstable.Root {
			s.addEtcdRole(r)
		}
	}
	for _, u := range users {
		s.addEtcdUser(u)
	}
	return s
}

func (s *Set) addEtcdRole(r *authpb.Role) {
	role := api.ImportedRole{Name: string(r.Name)}
	about := subject{s, "role", role.Name}

	for _, p := range slices.SortedFunc(slices.Values(r.KeyPermission), func(a, b *authpb.Permission) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.RangeEnd, b.RangeEnd))
	}) {
		last, size := len(role.Ranges)-1, max(len(p.Key), len(p.RangeEnd))
		switch {
		case uint32(p.PermType) > uint32(accesstable.ReadWrite): // etcd stores any type, and ignores unknown ones
		case size > api.MaxImportKeyBytes:
			about.Leave("the permission on %.200q has a bound of %d bytes, and the limit is %d", p.Key, size, api.MaxImportKeyBytes)
		case last < 0 || !bytes.Equal(role.Ranges[last].Key, p.Key) || !bytes.Equal(role.Ranges[last].End, p.RangeEnd):
			role.Ranges = append(role.Ranges, api.ImportedRange{Type: uint8(p.PermType), Key: p.Key, End: p.RangeEnd})
		case role.Ranges[last].Type != uint8(p.PermType): // etcd can hold a range twice, and applies both
			role.Ranges[last].Type = accesstable.ReadWrite
		}
	}

	if err := checkRole(&role); err != nil {
		about.Leave("%v", err)
		return
	}
	s.roles = append(s.roles, role)
}

func (s *Set) addEtcdUser(u *authpb.User) {
	user := api.ImportedUser{Name: string(u.Name), Roles: u.Roles}
	if !u.Options.GetNoPassword() {
		user.Hash = u.Password
	}

	about := subject{s, "user", user.Name}
	if err := checkUser(&user); err != nil {
		about.Leave("%v", err)
		return
	}
	s.users = append(s.users, user)

	if len(user.Hash) == 0 {
		about.Change(`it has no password, so NekoQ must trust its certificate and have tls.client_name = "cn"`)
	}
	if user.Name != accesstable.Root && slices.Contains(user.Roles, accesstable.Root) {
		about.Change("it may use all keys, but not administer NekoQ; for compaction, snapshots or users, add it to a group with the role root")
	}
}
