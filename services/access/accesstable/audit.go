package accesstable

import (
	"strings"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// noteChange tells the audit what a command is about to change. No hash, password or secret is in it.
func noteChange(tx *state.Tx, cmd *command.Command) {
	switch cmd.Kind {
	case KindEnable:
		note(tx, "enabled", "enable", "")
	case KindDisable:
		note(tx, "enabled", "disable", "")

	case KindUserAdd, KindUserPassword:
		if u, err := record.Decode[User](cmd.Payload); err == nil && cmd.Kind == KindUserAdd {
			note(tx, "users/"+u.Name, state.Created, "")
		} else if err == nil {
			note(tx, "users/"+u.Name, state.Changed, "password")
		}
	case KindUserGrant, KindUserRevoke:
		if g, err := record.Decode[Grant](cmd.Payload); err == nil {
			note(tx, "users/"+g.User, granting(cmd.Kind == KindUserGrant), "role "+g.Role)
		}
	case KindUserSet:
		if u, err := record.Decode[UserSettings](cmd.Payload); err == nil {
			_, existed := tx.Get(Users, []byte(u.Name))
			note(tx, "users/"+u.Name, state.SetAction(existed), u.describe())
		}

	case KindPermissionGrant, KindPermissionRevoke:
		if p, err := record.Decode[Permit](cmd.Payload); err == nil {
			note(tx, "roles/"+p.Role, granting(cmd.Kind == KindPermissionGrant), "key "+string(p.Permission.Key))
		}
	case KindRoleSet:
		if r, err := record.Decode[RoleRules](cmd.Payload); err == nil {
			_, existed := tx.Get(Roles, []byte(r.Name))
			note(tx, "roles/"+r.Name, state.SetAction(existed), strings.Join(r.Rules, "; "))
		}

	case KindGroupSet:
		if g, err := record.Decode[GroupSettings](cmd.Payload); err == nil {
			_, existed := tx.Get(Groups, []byte(g.Name))
			note(tx, "groups/"+g.Name, state.SetAction(existed), g.describe())
		}

	case KindTokenAdd:
		if t, err := record.Decode[Token](cmd.Payload); err == nil {
			note(tx, "tokens/"+t.ID, state.Created, "for "+t.User)
		}
	case KindAccountKeyAdd:
		if k, err := record.Decode[AccountKey](cmd.Payload); err == nil {
			note(tx, "users/"+k.Account, state.Changed, "new key "+k.ID)
		}
	case KindSessionAdd:
		if s, err := record.Decode[Session](cmd.Payload); err == nil {
			note(tx, "users/"+s.User, "log-in", s.How)
		}
	case KindSigningKeyAdd:
		note(tx, "signing-key", state.Changed, "")
	case KindRecover:
		if r, err := record.Decode[Recovery](cmd.Payload); err == nil {
			note(tx, "users/root", "recover", "said by "+r.Node)
		}
	case KindUserDelete, KindGroupDelete, KindRoleAdd, KindRoleDelete, KindTokenDelete, KindAccountKeyDelete, KindSessionEnd, KindUserSessionsEnd:
		if n, err := record.Decode[Name](cmd.Payload); err == nil {
			describeName(tx, cmd.Kind, n.Name)
		}
	}
}

func describeName(tx *state.Tx, k command.Kind, name string) {
	switch k {
	case KindUserDelete:
		note(tx, "users/"+name, state.Deleted, "")
	case KindGroupDelete:
		note(tx, "groups/"+name, state.Deleted, "")
	case KindRoleAdd:
		note(tx, "roles/"+name, state.Created, "")
	case KindRoleDelete:
		note(tx, "roles/"+name, state.Deleted, "")
	case KindTokenDelete:
		note(tx, "tokens/"+name, state.Deleted, "")
	case KindAccountKeyDelete:
		note(tx, "keys/"+name, state.Deleted, "")
	case KindSessionEnd:
		note(tx, "sessions/"+name, state.Deleted, "")
	case KindUserSessionsEnd:
		note(tx, "users/"+name, "end-sessions", "")
	}
}

// describe names what changes, and the roles.
func (u *UserSettings) describe() string {
	var parts []string
	if u.Changes&SetPassword != 0 {
		parts = append(parts, "password")
	}
	if u.Changes&SetRoles != 0 {
		parts = append(parts, "roles "+strings.Join(u.Roles, ", "))
	}
	switch {
	case u.Changes&SetDisabled != 0 && u.Disabled:
		parts = append(parts, "disabled")
	case u.Changes&SetDisabled != 0:
		parts = append(parts, "enabled")
	}
	return strings.Join(parts, "; ")
}

// describe names the roles and members that change.
func (p *GroupSettings) describe() string {
	var parts []string
	if p.Changes&SetRoles != 0 {
		parts = append(parts, "roles "+strings.Join(p.Roles, ", "))
	}
	if p.Changes&SetMembers != 0 {
		parts = append(parts, "members "+strings.Join(p.Members, ", "))
	}

	if len(p.Add) > 0 {
		parts = append(parts, "added "+strings.Join(p.Add, ", "))
	}
	if len(p.Remove) > 0 {
		parts = append(parts, "removed "+strings.Join(p.Remove, ", "))
	}
	return strings.Join(parts, "; ")
}

func granting(granted bool) string {
	if granted {
		return "grant"
	}
	return "revoke"
}

func note(tx *state.Tx, name, action, detail string) {
	tx.Note(state.Note{Kind: "auth", Name: []byte(name), Action: action, Detail: detail})
}
