package accesstable

import (
	"strings"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// auditChange describes for the audit log the change that cmd is about to make. The record contains no
// hash, password or secret.
func auditChange(tx *state.Tx, cmd *command.Command) {
	switch cmd.Kind {
	case KindEnable:
		audit(tx, "enabled", "enable", "")
	case KindDisable:
		audit(tx, "enabled", "disable", "")

	case KindUserAdd, KindUserPassword:
		if u, err := record.Decode[User](cmd.Payload); err == nil && cmd.Kind == KindUserAdd {
			audit(tx, "users/"+u.Name, state.Created, "")
		} else if err == nil {
			audit(tx, "users/"+u.Name, state.Changed, "password")
		}
	case KindUserGrant, KindUserRevoke:
		if g, err := record.Decode[Grant](cmd.Payload); err == nil {
			audit(tx, "users/"+g.User, grantAction(cmd.Kind == KindUserGrant), "role "+g.Role)
		}
	case KindUserSet:
		if u, err := record.Decode[UserSettings](cmd.Payload); err == nil {
			_, existed := tx.Get(Users, []byte(u.Name))
			audit(tx, "users/"+u.Name, state.SetAction(existed), u.describe())
		}

	case KindPermissionGrant, KindPermissionRevoke:
		if p, err := record.Decode[Permit](cmd.Payload); err == nil {
			audit(tx, "roles/"+p.Role, grantAction(cmd.Kind == KindPermissionGrant), "key "+string(p.Permission.Key))
		}
	case KindRoleSet:
		if r, err := record.Decode[RoleRules](cmd.Payload); err == nil {
			_, existed := tx.Get(Roles, []byte(r.Name))
			audit(tx, "roles/"+r.Name, state.SetAction(existed), strings.Join(r.Rules, "; "))
		}

	case KindGroupSet:
		if g, err := record.Decode[GroupSettings](cmd.Payload); err == nil {
			_, existed := tx.Get(Groups, []byte(g.Name))
			audit(tx, "groups/"+g.Name, state.SetAction(existed), g.describe())
		}

	case KindTokenAdd:
		if t, err := record.Decode[Token](cmd.Payload); err == nil {
			audit(tx, "tokens/"+t.ID, state.Created, "for "+t.User)
		}
	case KindAccountKeyAdd:
		if k, err := record.Decode[AccountKey](cmd.Payload); err == nil {
			audit(tx, "users/"+k.Account, state.Changed, "new key "+k.ID)
		}
	case KindAccountKeyDelete:
		if k, err := record.Decode[DeleteKey](cmd.Payload); err == nil {
			audit(tx, "keys/"+k.ID, state.Deleted, "")
		}
	case KindSessionAdd:
		if s, err := record.Decode[Session](cmd.Payload); err == nil {
			audit(tx, "users/"+s.User, "log-in", s.How)
		}
	case KindSigningKeyAdd:
		audit(tx, "signing-key", state.Changed, "")
	case KindRecover:
		if r, err := record.Decode[Recovery](cmd.Payload); err == nil {
			audit(tx, "users/root", "recover", "said by "+r.Node)
		}
	case KindUserDelete, KindGroupDelete, KindRoleAdd, KindRoleDelete,
		KindTokenDelete, KindSessionEnd, KindUserSessionsEnd:
		if n, err := record.Decode[Name](cmd.Payload); err == nil {
			auditNamedChange(tx, cmd.Kind, n.Name)
		}
	}
}

// auditNamedChange audits the commands whose payload is a Name.
func auditNamedChange(tx *state.Tx, k command.Kind, name string) {
	switch k {
	case KindUserDelete:
		audit(tx, "users/"+name, state.Deleted, "")
	case KindGroupDelete:
		audit(tx, "groups/"+name, state.Deleted, "")
	case KindRoleAdd:
		audit(tx, "roles/"+name, state.Created, "")
	case KindRoleDelete:
		audit(tx, "roles/"+name, state.Deleted, "")
	case KindTokenDelete:
		audit(tx, "tokens/"+name, state.Deleted, "")
	case KindSessionEnd:
		audit(tx, "sessions/"+name, state.Deleted, "")
	case KindUserSessionsEnd:
		audit(tx, "users/"+name, "end-sessions", "")
	}
}

// describe summarizes changes of the password, the roles and the disabled flag.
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

func grantAction(granted bool) string {
	if granted {
		return "grant"
	}
	return "revoke"
}

func audit(tx *state.Tx, name, action, detail string) {
	tx.Note(state.Note{Kind: "auth", Name: []byte(name), Action: action, Detail: detail})
}
