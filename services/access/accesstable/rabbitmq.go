package accesstable

import (
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/state"
)

const (
	// RabbitOrigin is the Origin of the rows that a RabbitChange creates, and starts that of a migration from RabbitMQ.
	RabbitOrigin = "rabbitmq/"
	// TagRolePrefix and a RabbitMQ tag make the name of a built-in role.
	TagRolePrefix = "system:rabbitmq-"
)

// IsTagRole reports whether a role is the built-in one of a tag.
func IsTagRole(role string) bool {
	return strings.HasPrefix(role, TagRolePrefix) && builtInRules[role] != nil
}

// HostGrant marks the role that holds one user's permissions in one virtual host. It is deleted with either.
type HostGrant struct {
	User, VirtualHost string
	Patterns          string // the source of the role's rules, as JSON
}

// RabbitChange changes the accounts of RabbitMQ's clients. Unless it is empty, it raises the auth revision by one.
type RabbitChange struct {
	// Revision and Enabled are the state against which the proposer has checked the change. Revision 0 matches any.
	Revision uint64
	Enabled  bool

	Users       []RabbitUser
	Roles       []RabbitRole
	DeleteUser  string
	DeleteRoles []string
	DeleteHost  string // deletes the roles with a HostGrant for this host
}

// RabbitUser creates a confined user, or sets the tags of an existing one.
type RabbitUser struct {
	Name              string
	Tags              []string
	SetPassword       bool
	Hash, Fingerprint []byte
	Networks          []string // of a new user
}

// RabbitRole creates or replaces a role, and grants it to its user.
type RabbitRole struct {
	Name  string
	Rules []string
	Grant HostGrant
}

// Size returns the bytes of the role's texts.
func (r *RabbitRole) Size() int {
	size := len(r.Name) + len(r.Grant.User) + len(r.Grant.VirtualHost) + len(r.Grant.Patterns)
	for _, rule := range r.Rules {
		size += len(rule)
	}
	return size
}

// GrantSize is RabbitRole.Size for a stored role, or 0 if it has no HostGrant.
func (r *Role) GrantSize() int {
	if r.Grant == (HostGrant{}) {
		return 0
	}
	role := RabbitRole{Name: r.Name, Rules: r.Rules, Grant: r.Grant}
	return role.Size()
}

func applyRabbitChange(tx *state.Tx, p RabbitChange) ([]byte, error) {
	m, err := ReadMeta(tx)
	switch {
	case err != nil, len(p.Users)+len(p.Roles)+len(p.DeleteRoles) == 0 && p.DeleteUser+p.DeleteHost == "":
		return nil, err
	case p.Revision != 0 && (p.Revision != m.Revision || p.Enabled != m.Enabled):
		return nil, errChanged(p.Revision, m.Revision)
	case p.DeleteUser == Root:
		return nil, errs.New(errs.Conflict, "the user root cannot be deleted here")
	}
	for _, r := range p.Roles {
		if err := checkRules(tx, r.Rules); err != nil {
			return nil, err
		}
	}

	if err := p.applyDeletes(tx, m); err != nil {
		return nil, err
	}
	tx.Note(state.Note{}) // a host without permissions needs no audit record
	revision := raiseRevision(tx, m)
	for i := range p.Users {
		if err := p.Users[i].put(tx, revision); err != nil {
			return nil, err
		}
	}
	return nil, p.putRoles(tx, m)
}

// putRoles stores the roles and grants them.
func (p *RabbitChange) putRoles(tx *state.Tx, m AuthMeta) error {
	for i := range p.Roles {
		role := &p.Roles[i]
		if err := role.put(tx); err != nil {
			return err
		}
		if _, err := applyUserGrant(tx, m, &Grant{User: role.Grant.User, Role: role.Name}); err != nil {
			return err
		}
	}
	return nil
}

func (p *RabbitChange) applyDeletes(tx *state.Tx, m AuthMeta) error {
	switch {
	case p.DeleteUser != "":
		auditNamedChange(tx, KindUserDelete, p.DeleteUser)
		_, err := applyUserDelete(tx, m, &Name{p.DeleteUser})
		return err
	case len(p.DeleteRoles) > 0:
		isMissing := func(name string) bool {
			_, exists := indexed(tx).Role(name)
			return !exists
		}
		return deleteAndAuditRoles(tx, slices.DeleteFunc(sortedSet(p.DeleteRoles), isMissing))
	case p.DeleteHost != "":
		return deleteAndAuditRoles(tx, indexed(tx).grantsByHost.get(p.DeleteHost))
	}
	return nil
}

// deleteAndAuditRoles deletes stored roles, whose names are sorted.
func deleteAndAuditRoles(tx *state.Tx, names []string) error {
	for _, name := range names {
		auditNamedChange(tx, KindRoleDelete, name)
	}
	return deleteRoles(tx, names...)
}

func (in *RabbitUser) put(tx *state.Tx, revision uint64) error {
	u, existed, err := getUser(tx, in.Name)
	if err != nil {
		return err
	}
	if !existed {
		u = User{Name: in.Name, Origin: RabbitOrigin, Confined: true, Networks: in.Networks, NoPassword: true, Created: revision, TokensFrom: revision}
	}

	detail := "tags " + strings.Join(in.Tags, ", ")
	if in.SetPassword {
		u.Hash = in.Hash
		u.Fingerprint = in.Fingerprint
		u.NoPassword = len(in.Hash) == 0
		u.TokensFrom = revision
		detail = "password; " + detail
	}
	u.setTags(tx, in.Tags)
	putUser(tx, u)
	audit(tx, "users/"+u.Name, state.SetAction(existed), detail)
	return nil
}

// PasswordEpoch returns a number that rises with each new password, and stays when a login upgrades the hash. It is
// 0 unless the user has a password, and it or its hash came from RabbitMQ or its API. See credentials.KnownPasswords.
func (u *User) PasswordEpoch() uint64 {
	gotRabbitHash := u.Origin == "" && len(u.Fingerprint) > 0
	isRabbit := gotRabbitHash || strings.HasPrefix(u.Origin, RabbitOrigin)
	if !isRabbit || len(u.Hash) == 0 {
		return 0
	}
	return u.TokensFrom
}

// setTags replaces the user's tags, and the roles that stand for them.
func (u *User) setTags(tx *state.Tx, tags []string) {
	isTag := func(role string) bool { return IsTagRole(role) && isBuiltIn(tx, role) }
	u.Tags = tags
	u.Roles = slices.DeleteFunc(u.Roles, isTag)
	for _, tag := range tags {
		if role := TagRolePrefix + tag; isTag(role) {
			u.Roles = sortedSet(u.Roles, []string{role})
		}
	}
}

// CurrentTags returns the tags as they were set, corrected for the roles that were granted or revoked since.
func (u *User) CurrentTags() []string {
	tags := slices.DeleteFunc(append([]string{}, u.Tags...), func(tag string) bool {
		return IsTagRole(TagRolePrefix+tag) && !hasName(u.Roles, TagRolePrefix+tag)
	})
	for _, role := range withPrefix(u.Roles, TagRolePrefix) {
		if tag := strings.TrimPrefix(role, TagRolePrefix); IsTagRole(role) && !slices.Contains(tags, tag) {
			tags = append(tags, tag)
		}
	}
	return tags
}

func (in *RabbitRole) put(tx *state.Tx) error {
	r, existed, err := getRole(tx, in.Name)
	if err != nil {
		return err
	}
	if !existed {
		r = Role{Name: in.Name, Origin: RabbitOrigin}
	}

	r.Rules = in.Rules
	r.Grant = in.Grant
	putRole(tx, r)
	audit(tx, "roles/"+r.Name, state.SetAction(existed), strings.Join(r.Rules, "; "))
	return nil
}
