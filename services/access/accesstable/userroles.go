package accesstable

import (
	"encoding/binary"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A user can have a role for each of 10,000 virtual hosts. If the user's row listed them, each further one would
// rewrite them all. The roles that are named like host roles are therefore separate: each grant is a row of
// UserRoles. A user from before clusterversion.SeparateRoles lists them until its row is next written.

func isSeparate(role string) bool { return strings.HasPrefix(role, hostRolesPrefix) }

// userRoleKey starts with a length, because a name can contain any separator.
func userRoleKey(user, role string) []byte {
	key := binary.BigEndian.AppendUint16(nil, uint16(len(user)))
	key = append(key, user...)
	return append(key, role...)
}

func splitUserRoleKey(key []byte) (user, role string) {
	length := binary.BigEndian.Uint16(key)
	names := key[2:]
	return string(names[:length]), string(names[length:])
}

// separateRoles returns the sorted roles that a user has in UserRoles.
func separateRoles(r state.Reader, user string) []string {
	const afterHostRoles = "\xff"
	roleOf := func(key []byte) string {
		_, role := splitUserRoleKey(key)
		return role
	}
	return statetable.Keys(r, UserRoles, userRoleKey(user, ""), userRoleKey(user, afterHostRoles), roleOf)
}

func hasSeparateRole(r state.Reader, user, role string) bool {
	if !isSeparate(role) {
		return false
	}
	_, found := r.Get(UserRoles, userRoleKey(user, role))
	return found
}

// putUser stores a user, and grants it the roles that it lists. The separate roles that it already has stay.
func putUser(tx *state.Tx, u User) {
	if tx.AtLeastVersion(clusterversion.SeparateRoles) {
		var listed []string
		for _, role := range u.Roles {
			if !isSeparate(role) {
				listed = append(listed, role)
			} else if !hasSeparateRole(tx, u.Name, role) {
				tx.Put(UserRoles, userRoleKey(u.Name, role), []byte{1})
			}
		}
		u.Roles = listed
	}
	tx.Put(Users, []byte(u.Name), record.Encode(&u))
}

// replaceRoles makes roles the only ones of a user, which the caller then stores.
func replaceRoles(tx *state.Tx, u *User, roles []string) {
	u.Roles = sortedSet(roles)
	for _, role := range difference(separateRoles(tx, u.Name), u.Roles) {
		tx.Delete(UserRoles, userRoleKey(u.Name, role))
	}
}

// withSeparateRoles returns a user that lists all its roles.
func withSeparateRoles(r state.Reader, u User) *User {
	u.Roles = mergeNames(u.Roles, separateRoles(r, u.Name))
	return &u
}

// versionOfUser is what a condition on a user's roles compares.
func versionOfUser(r state.Reader, row []byte) (any, error) {
	u, err := record.Decode[User](row)
	if err != nil {
		return nil, err
	}
	return withSeparateRoles(r, u).Roles, nil
}
