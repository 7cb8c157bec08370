package accesstable

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strings"

	"nekoq/services/access/policy"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Import is one batch of a migration's users and roles. It marks the rows that it creates with Origin,
// and changes, deletes and grants no others.
type Import struct {
	Fence       migrationtable.Fence
	Origin      string
	Roles       []ImportedRole
	Users       []ImportedUser
	DeleteRoles []string
	DeleteUsers []string
}

// ImportedRole holds the fields of a Role that an import replaces.
type ImportedRole struct {
	Name        string
	Rules       []string
	Permissions []Permission
	Grant       HostGrant
}

// ImportedUser holds the fields of a User that an import replaces, and the user's imported token.
type ImportedUser struct {
	Name        string
	Hash        []byte
	Fingerprint []byte
	Roles       []string
	Networks    []string
	Description string
	Token       *ImportedToken
	Confined    bool
	Tags        []string
	// SameInEpoch, unless it is 0, is a User.PasswordEpoch whose password matches Hash.
	SameInEpoch uint64
}

// ImportedToken holds the fields of a Token that come from the other system.
type ImportedToken struct {
	ID      string
	Hash    []byte
	Expires int64
}

// importedTokenRule restricts no access. But a token with rules cannot create tokens, with which its
// bearer would outlast its expiry or revocation.
const importedTokenRule = "allow * *"

func applyImport(tx *state.Tx, cmd *command.Command, p Import) ([]byte, error) {
	if repeat, err := p.Fence.Check(tx); repeat || err != nil {
		return nil, err
	}
	if err := p.check(tx); err != nil {
		return nil, err
	}

	m, err := ReadMeta(tx)
	if err != nil {
		return nil, err
	}
	if err := p.applyDeletes(tx, m); err != nil {
		return nil, err
	}
	deleteTokens(tx, p.replaces)
	revision := raiseRevision(tx, m)

	for _, r := range p.Roles {
		_, existed := tx.Get(Roles, []byte(r.Name))
		putRole(tx, Role{Name: r.Name, Rules: r.Rules, Permissions: r.Permissions, Origin: p.Origin, Grant: r.Grant})
		audit(tx, "roles/"+r.Name, state.SetAction(existed), "from "+p.Fence.System)
	}
	for i := range p.Users {
		if err := p.putUser(tx, cmd, &p.Users[i], revision); err != nil {
			return nil, err
		}
	}

	p.Fence.Commit(tx)
	return nil, nil
}

// applyDeletes deletes users and roles. All of them share the auth revision after m's.
func (p *Import) applyDeletes(tx *state.Tx, m AuthMeta) error {
	for _, name := range p.DeleteUsers {
		if _, err := applyUserDelete(tx, m, &Name{name}); err != nil {
			return err
		}
		auditNamedChange(tx, KindUserDelete, name)
	}

	for _, name := range p.DeleteRoles {
		if _, err := applyRoleDelete(tx, m, &Name{name}); err != nil {
			return err
		}
		auditNamedChange(tx, KindRoleDelete, name)
	}
	return nil
}

// putUser keeps the user's logins, and a hash that a login has replaced, unless the password has changed.
func (p *Import) putUser(tx *state.Tx, cmd *command.Command, in *ImportedUser, revision uint64) error {
	u, existed, err := getUser(tx, in.Name)
	if err != nil {
		return err
	}
	if !existed {
		u = User{Name: in.Name, Origin: p.Origin, NoPassword: true, Created: revision, TokensFrom: revision}
	}

	if in.SameInEpoch != 0 && in.SameInEpoch == u.PasswordEpoch() {
		u.Fingerprint = in.Fingerprint
	}
	if noPassword := len(in.Hash) == 0; u.NoPassword != noPassword || !bytes.Equal(u.Fingerprint, in.Fingerprint) {
		u.Hash = in.Hash
		u.Fingerprint = in.Fingerprint
		u.NoPassword = noPassword
		u.TokensFrom = revision
	}
	replaceRoles(tx, &u, in.Roles)
	u.Networks = in.Networks
	u.Description = in.Description
	u.Confined = in.Confined
	u.setTags(tx, in.Tags)
	putUser(tx, u)
	audit(tx, "users/"+u.Name, state.SetAction(existed), "from "+p.Fence.System)

	if t := in.Token; t != nil {
		tx.Put(Tokens, []byte(t.ID), record.Encode(&Token{
			ID: t.ID, Hash: t.Hash, User: u.Name, Name: u.Description, Rules: []string{importedTokenRule},
			Expires: t.Expires, Created: cmd.Time, Actor: cmd.Actor, Imported: true,
		}))
	}
	return nil
}

// replaces reports whether the batch replaces or deletes a stored token.
func (p *Import) replaces(t *Token) bool {
	return slices.Contains(p.DeleteUsers, t.User) ||
		(t.Imported && slices.ContainsFunc(p.Users, func(u ImportedUser) bool { return u.Name == t.User }))
}

func (p *Import) check(tx *state.Tx) error {
	if p.Origin == "" {
		return errs.Invalid("origin", "", "a label for the accounts of this migration")
	}

	roles := slices.Clone(p.DeleteRoles)
	for i := range p.Roles {
		if err := p.Roles[i].check(tx); err != nil {
			return err
		}
		roles = append(roles, p.Roles[i].Name)
	}

	users := slices.Clone(p.DeleteUsers)
	granted := []string(nil)
	for i := range p.Users {
		if err := p.Users[i].check(); err != nil {
			return err
		}
		users = append(users, p.Users[i].Name)
		granted = append(granted, p.Users[i].Roles...)
	}

	if err := checkNames("roles", roles); err != nil {
		return err
	}
	if err := checkNames("users", users); err != nil {
		return err
	}

	if err := p.checkOrigins(tx, users, roles); err != nil {
		return err
	}
	if err := p.checkGranted(tx, sortedSet(granted)); err != nil {
		return err
	}
	return p.checkTokens(tx)
}

func checkNames(field string, names []string) error {
	for i, name := range names {
		if !ValidName(name) || slices.Contains(names[:i], name) {
			return errs.Invalid(field, name, "distinct names of 1 to 1,024 bytes")
		}
	}
	return nil
}

func (r *ImportedRole) check(tx *state.Tx) error {
	for i, keys := range r.Permissions {
		if keys.Right > ReadWrite || (i > 0 && comparePermissions(r.Permissions[i-1], keys) >= 0) {
			return errs.Invalid("roles.ranges", r.Name, "distinct ranges of type 0, 1 or 2, sorted by key and end")
		}
	}
	return checkRules(tx, r.Rules)
}

func (u *ImportedUser) check() error {
	switch {
	case strings.HasPrefix(u.Name, OIDCPrefix), HasNoPassword(u.Name) && len(u.Hash) > 0:
		return errs.Invalid("users.name", u.Name, "a local user, or a service account without a password")
	case u.Token != nil && (!ValidName(u.Token.ID) || len(u.Token.Hash) != sha256.Size):
		return errs.Invalid("users.token", u.Token.ID, "an ID and a SHA-256 hash")
	}

	_, err := policy.ParseNetworks("users.networks", u.Networks)
	return err
}

// checkOrigins rejects changes to users and roles that the migration did not create.
func (p *Import) checkOrigins(tx *state.Tx, users, roles []string) error {
	for _, name := range users {
		u, exists, err := getUser(tx, name)
		if err != nil {
			return err
		}
		if name == Root || (exists && u.Origin != p.Origin) {
			return errOtherOrigin("user", name)
		}
	}
	for _, name := range roles {
		r, exists, err := getRole(tx, name)
		if err != nil {
			return err
		}
		if isBuiltIn(tx, name) || (exists && r.Origin != p.Origin) {
			return errOtherOrigin("role", name)
		}
	}
	return nil
}

// checkGranted rejects roles that will not be the migration's own after this batch.
func (p *Import) checkGranted(tx *state.Tx, roles []string) error {
	for _, name := range roles {
		if slices.ContainsFunc(p.Roles, func(r ImportedRole) bool { return r.Name == name }) {
			continue
		}
		r, _, err := getRole(tx, name)
		if err != nil {
			return err
		}
		if r.Origin != p.Origin || slices.Contains(p.DeleteRoles, name) {
			return errOtherOrigin("role", name)
		}
	}
	return nil
}

// checkTokens rejects a token whose ID or secret is in use, and tokens beyond the limit.
func (p *Import) checkTokens(tx *state.Tx) error {
	ids := map[string]bool{}
	hashes := map[string]bool{}
	err := eachRow(tx, Tokens, func(t *Token) error {
		if !p.replaces(t) {
			ids[t.ID] = true
			hashes[string(t.Hash)] = true
		}
		return nil
	})
	if err != nil {
		return err
	}

	for i := range p.Users {
		switch t := p.Users[i].Token; {
		case t == nil:
		case ids[t.ID] || hashes[string(t.Hash)]:
			return errs.New(errs.FailedPrecond, "token %q has the ID or secret of another token; revoke one of them", t.ID)
		case len(ids) >= MaxTokens:
			return errs.New(errs.Exhausted, "the limit of %d tokens is reached; revoke unused tokens", MaxTokens)
		default:
			ids[t.ID] = true
			hashes[string(t.Hash)] = true
		}
	}
	return nil
}

func errOtherOrigin(kind, name string) error {
	return errs.New(errs.FailedPrecond, "%s %q does not belong to this migration; run the command again", kind, name)
}
