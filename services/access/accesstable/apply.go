package accesstable

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/access/policy"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// withMeta returns an applier that decodes the payload, reads the current AuthMeta and passes both to apply.
func withMeta[P any, F record.Pointer[P]](apply func(tx *state.Tx, m AuthMeta, p P) ([]byte, error)) state.Applier {
	return statetable.Decoded[P, F](func(tx *state.Tx, p P) ([]byte, error) {
		m, err := ReadMeta(tx)
		if err != nil {
			return nil, err
		}
		return apply(tx, m, p)
	})
}

// authApplier is withMeta for an etcd-compatible command, whose result is an Outcome.
func authApplier[P any, F record.Pointer[P]](apply func(tx *state.Tx, m AuthMeta, p *P) (Outcome, error)) state.Applier {
	return withMeta[P, F](func(tx *state.Tx, m AuthMeta, p P) ([]byte, error) {
		outcome, err := apply(tx, m, &p)
		if err != nil {
			return nil, err
		}
		return EncodeResult(tx, outcome)
	})
}

// raiseRevision stores m with the next auth revision, and returns that revision.
func raiseRevision(tx *state.Tx, m AuthMeta) uint64 {
	m.Revision++
	if m.OwnersSince == 0 && tx.ClusterVersion() >= clusterversion.Owners {
		m.OwnersSince = m.Revision
	}
	tx.Put(Meta, MetaKey, record.Encode(&m))
	return m.Revision
}

// RaiseRevision increments the auth revision if authentication is enabled, so that writes in flight fail
// their guard and are authorized again.
func RaiseRevision(tx *state.Tx) error {
	m, err := ReadMeta(tx)
	if err == nil && m.Enabled {
		raiseRevision(tx, m)
	}
	return err
}

func getUser(tx state.Reader, name string) (u User, ok bool, err error) {
	if name == "" {
		return u, false, nil
	}
	return statetable.Read[User](tx, Users, []byte(name))
}

func getRole(tx state.Reader, name string) (r Role, ok bool, err error) {
	if name == "" {
		return r, false, nil
	}
	return statetable.Read[Role](tx, Roles, []byte(name))
}

func putRole(tx *state.Tx, r Role) { tx.Put(Roles, []byte(r.Name), record.Encode(&r)) }

// MaxName is the maximum length of a user or role name in bytes. It affects the results of appliers, so
// it cannot be a setting.
const MaxName = 1024

// ValidName reports whether n is a valid name for a user, role or member.
func ValidName(n string) bool { return n != "" && len(n) <= MaxName }

func applyEnable(tx *state.Tx, m AuthMeta, p *Enable) (Outcome, error) {
	if m.Enabled {
		return OK, nil
	}

	u, ok, err := getUser(tx, Root)
	switch {
	case err != nil:
		return 0, err
	case !ok:
		return RootUserMissing, nil
	case !slices.Contains(u.Roles, Root):
		return RootRoleMissing, nil
	}

	m.Enabled = true
	m.Secret = p.Secret
	m.Stays = p.Stays
	tx.Put(Meta, MetaKey, record.Encode(&m))
	return OK, nil
}

func applyDisable(tx *state.Tx, m AuthMeta, _ *Disable) (Outcome, error) {
	if !m.Enabled {
		return OK, nil
	}
	if m.Stays {
		return InvalidManagement, nil
	}
	m.Enabled = false
	m.Secret = nil
	raiseRevision(tx, m)
	return OK, nil
}

func applyUserAdd(tx *state.Tx, m AuthMeta, p *User) (Outcome, error) {
	if !ValidName(p.Name) || (HasNoPassword(p.Name) && !p.NoPassword) {
		return InvalidManagement, nil
	}
	if _, ok, err := getUser(tx, p.Name); err != nil || ok {
		return UserExists, err
	}

	// Roles are granted by separate commands. TokensFrom invalidates the logins of an earlier user with this name.
	p.Roles = nil
	p.TokensFrom = raiseRevision(tx, m)
	p.Created = p.TokensFrom
	putUser(tx, *p)
	return OK, nil
}

func applyUserDelete(tx *state.Tx, m AuthMeta, p *Name) (Outcome, error) {
	if m.Enabled && p.Name == Root {
		return InvalidManagement, nil
	}
	if _, ok, err := getUser(tx, p.Name); err != nil || !ok {
		return UserNotFound, err
	}

	raiseRevision(tx, m)
	tx.Delete(Users, []byte(p.Name))
	for _, role := range separateRoles(tx, p.Name) {
		tx.Delete(UserRoles, userRoleKey(p.Name, role))
	}
	deleteTokens(tx, func(t *Token) bool { return t.User == p.Name })
	deleteAccountKeys(tx, p.Name)
	if err := removeFromGroups(tx, p.Name, func(g *Group) *[]string { return &g.Members }); err != nil {
		return 0, err
	}
	if err := deleteAndAuditRoles(tx, indexed(tx).grantsByUser.get(p.Name)); err != nil {
		return 0, err
	}
	return OK, deleteSessionsOf(tx, p.Name)
}

func applyUserPassword(tx *state.Tx, m AuthMeta, p *User) (Outcome, error) {
	if HasNoPassword(p.Name) {
		return InvalidManagement, nil
	}
	return editUser(tx, m, p.Name, func(u *User) (Outcome, bool, error) {
		if !u.NoPassword {
			u.Hash = p.Hash
			u.Fingerprint = nil
		}
		u.TokensFrom = m.Revision + 1
		return OK, true, nil
	})
}

// editUser calls edit on an existing user. edit returns the outcome and whether the user changed and must be stored.
func editUser(tx *state.Tx, m AuthMeta, name string, edit func(u *User) (Outcome, bool, error)) (Outcome, error) {
	u, ok, err := getUser(tx, name)
	if err != nil || !ok {
		return UserNotFound, err
	}

	outcome, changed, err := edit(&u)
	if changed && err == nil {
		raiseRevision(tx, m)
		putUser(tx, u)
	}
	return outcome, err
}

func applyUserGrant(tx *state.Tx, m AuthMeta, p *Grant) (Outcome, error) {
	return editUser(tx, m, p.User, func(u *User) (Outcome, bool, error) {
		if ok, err := roleExists(tx, p.Role); err != nil || !ok {
			return RoleNotFound, false, err
		}
		if hasSeparateRole(tx, u.Name, p.Role) {
			return OK, false, nil
		}

		at, found := slices.BinarySearch(u.Roles, p.Role)
		if !found {
			u.Roles = slices.Insert(u.Roles, at, p.Role)
		}
		return OK, !found, nil
	})
}

func applyUserRevoke(tx *state.Tx, m AuthMeta, p *Grant) (Outcome, error) {
	if m.Enabled && p.User == Root && p.Role == Root {
		return InvalidManagement, nil
	}
	return editUser(tx, m, p.User, func(u *User) (Outcome, bool, error) {
		if hasSeparateRole(tx, u.Name, p.Role) {
			tx.Delete(UserRoles, userRoleKey(u.Name, p.Role))
			return OK, true, nil
		}

		at, found := slices.BinarySearch(u.Roles, p.Role)
		if !found {
			return RoleNotGranted, false, nil
		}
		u.Roles = slices.Delete(u.Roles, at, at+1)
		return OK, true, nil
	})
}

func applyRoleAdd(tx *state.Tx, m AuthMeta, p *Name) (Outcome, error) {
	if !ValidName(p.Name) {
		return InvalidManagement, nil
	}
	if _, ok, err := getRole(tx, p.Name); err != nil || ok || (p.Name != Root && isBuiltIn(tx, p.Name)) {
		return RoleExists, err
	}
	raiseRevision(tx, m)
	putRole(tx, Role{Name: p.Name})
	return OK, nil
}

func applyRoleDelete(tx *state.Tx, m AuthMeta, p *Name) (Outcome, error) {
	if m.Enabled && p.Name == Root {
		return InvalidManagement, nil
	}
	if _, ok, err := getRole(tx, p.Name); err != nil || !ok {
		return RoleNotFound, err
	}

	raiseRevision(tx, m)
	return OK, deleteRoles(tx, p.Name)
}

// deleteRoles deletes roles, whose names are sorted, and removes them from users and groups.
func deleteRoles(tx *state.Tx, names ...string) error {
	var holders []string
	for _, name := range names {
		holders = append(holders, indexed(tx).holders.get(name)...)
	}

	for _, name := range names {
		tx.Delete(Roles, []byte(name))
		for _, holder := range indexed(tx).separateHolders.get(name) {
			tx.Delete(UserRoles, userRoleKey(holder, name))
		}
	}

	isDeleted := func(role string) bool { return hasName(names, role) }
	for _, holder := range sortedSet(holders) {
		u, _, err := getUser(tx, holder)
		if err != nil {
			return err
		}
		u.Roles = slices.DeleteFunc(u.Roles, isDeleted)
		u.Given = slices.DeleteFunc(u.Given, isDeleted)
		putUser(tx, u)
	}
	for _, name := range names {
		if err := removeFromGroups(tx, name, func(g *Group) *[]string { return &g.Roles }); err != nil {
			return err
		}
	}
	return nil
}

func applyPermissionGrant(tx *state.Tx, m AuthMeta, p *Permit) (Outcome, error) {
	return editPermission(tx, m, p, func(r *Role, at int, found bool) Outcome {
		if found {
			r.Permissions[at].Right = p.Permission.Right
		} else {
			r.Permissions = slices.Insert(r.Permissions, at, p.Permission)
		}
		return OK
	})
}

func applyPermissionRevoke(tx *state.Tx, m AuthMeta, p *Permit) (Outcome, error) {
	return editPermission(tx, m, p, func(r *Role, at int, found bool) Outcome {
		if !found {
			return PermissionNotGranted
		}
		r.Permissions = slices.Delete(r.Permissions, at, at+1)
		return OK
	})
}

// editPermission calls edit on an existing role, and stores the role if the outcome is OK. at is the
// index of p's permission, or its insertion point if it was not found.
func editPermission(tx *state.Tx, m AuthMeta, p *Permit, edit func(r *Role, at int, found bool) Outcome) (Outcome, error) {
	r, ok, err := getRole(tx, p.Role)
	if err != nil || !ok {
		return RoleNotFound, err
	}

	at, found := slices.BinarySearchFunc(r.Permissions, p.Permission, comparePermissions)
	outcome := edit(&r, at, found)
	if outcome == OK {
		raiseRevision(tx, m)
		putRole(tx, r)
	}
	return outcome, nil
}

func comparePermissions(a, b Permission) int {
	return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.End, b.End))
}

// builtInRules holds the rules of the roles that exist without a row. They are compiled in, so that all
// nodes agree on them.
var builtInRules = map[string][]string{
	Root:              {"allow * *"},
	"system:operator": operatorRules(),
	"system:reader":   readerRules(),
	runtimeRole:       {"allow write runtime", "allow write system/transactions", "allow write topic", "allow read,write queue"},

	TagRolePrefix + "management":    {"allow read management/management via amqp"},
	TagRolePrefix + "monitoring":    {"allow read management/management via amqp", "allow read management/monitoring via amqp"},
	TagRolePrefix + "policymaker":   {"allow read management/management via amqp", "allow admin management/policymaker via amqp"},
	TagRolePrefix + "administrator": {"allow read,admin management via amqp"},
}

// runtimeRole is for the runtimes of pipelines. It is built in from cluster version 2 on.
const runtimeRole = "system:runtime"

func isBuiltIn(tx *state.Tx, role string) bool {
	if IsTagRole(role) {
		_, isStored := tx.Get(Roles, []byte(role))
		return !isStored && tx.AtLeastVersion(clusterversion.RabbitMQAccounts)
	}
	return builtInRules[role] != nil && (role != runtimeRole || tx.ClusterVersion() >= clusterversion.RuntimeRole)
}

// kindsOfVersion1 are the kinds of resources that every release can parse.
var kindsOfVersion1 = strings.Fields("key lock election lease area config secret service topic queue reply job worker id auth system")

// checkRules rejects malformed rules, and kinds and listeners that a node of an older release would reject.
func checkRules(tx *state.Tx, lines []string) error {
	rules, err := policy.ParseAll("rules", lines)
	if err != nil {
		return err
	}

	hasFilters := slices.ContainsFunc(rules, func(r policy.Rule) bool { return r.Kind == policy.MQTT })
	if hasFilters && !tx.AtLeastVersion(clusterversion.MQTTRules) {
		return state.ErrVersionTooOld("rules of the kind "+policy.MQTT, clusterversion.MQTTRules, tx.ClusterVersion())
	}
	namesDraft := slices.ContainsFunc(rules, func(r policy.Rule) bool { return r.NamesDraft })
	if namesDraft && !tx.AtLeastVersion(clusterversion.DraftRules) {
		return state.ErrVersionTooOld("rules with the action draft", clusterversion.DraftRules, tx.ClusterVersion())
	}
	if err := CheckQueueActions(rules, tx.ClusterVersion()); err != nil {
		return err
	}
	if tx.AtLeastVersion(clusterversion.RabbitMQAccounts) {
		return nil
	}

	for i := range rules {
		if isRabbitKind(rules[i].Kind) {
			return state.ErrVersionTooOld("rules of the kind "+rules[i].Kind, clusterversion.RabbitMQAccounts, tx.ClusterVersion())
		}
		if tx.ClusterVersion() < clusterversion.AMQP && slices.Contains(rules[i].Doors, "amqp") {
			return state.ErrVersionTooOld("rules with via amqp", clusterversion.AMQP, tx.ClusterVersion())
		}
		if tx.ClusterVersion() >= clusterversion.RulesForMoreServices {
			continue
		}
		if kind := rules[i].Kind; slices.Contains(policy.Kinds(), kind) && !slices.Contains(kindsOfVersion1, kind) {
			return state.ErrVersionTooOld("rules of the kind "+kind, clusterversion.RulesForMoreServices, tx.ClusterVersion())
		}
		if slices.Contains(rules[i].Doors, "grpc") {
			return state.ErrVersionTooOld("rules with via grpc", clusterversion.RulesForMoreServices, tx.ClusterVersion())
		}
	}
	return nil
}

func isRabbitKind(kind string) bool { return kind == "vhost" || kind == "management" }

// builtInKinds returns the kinds that built-in roles name. They reach MQTT through the kinds topic and system.
func builtInKinds() []string {
	return slices.DeleteFunc(policy.Kinds(), func(kind string) bool { return isRabbitKind(kind) || kind == policy.MQTT })
}

// readerRules returns rules that allow reading everything except users, secrets and other virtual hosts.
func readerRules() (rules []string) {
	for _, kind := range builtInKinds() {
		rules = append(rules, "allow read "+kind)
	}
	return append(rules, "deny read auth", "deny * secret")
}

// operatorRules returns rules that allow everything except changing users, running code on hosts, and other
// virtual hosts. The last two are omitted instead of denied, so that a second role can grant them.
func operatorRules() (rules []string) {
	limited := map[string]string{"host": "read,admin", "command": "read", "app": "read"}
	for _, kind := range builtInKinds() {
		rules = append(rules, "allow "+cmp.Or(limited[kind], "*")+" "+kind)
	}
	return append(rules, "deny write,admin auth")
}

// BuiltInRoles returns the rules of the built-in roles by role name.
func BuiltInRoles() map[string][]string { return maps.Clone(builtInRules) }

func roleExists(tx *state.Tx, name string) (bool, error) {
	if isBuiltIn(tx, name) {
		return true, nil
	}
	_, ok, err := getRole(tx, name)
	return ok, err
}

func checkRolesExist(tx *state.Tx, roles []string) error {
	for _, role := range roles {
		ok, err := roleExists(tx, role)
		if err != nil {
			return err
		}
		if !ok {
			return errs.New(errs.NotFound, "roles: role %q not found", role).With(errs.Detail{Field: "roles", Value: role})
		}
	}
	return nil
}

// These limits affect the results of appliers, so they cannot be settings.
const (
	maxDescription = 256
	MaxTokens      = 10_000 // across all users; see checkTokenLimit
)

func applyUserSet(tx *state.Tx, m AuthMeta, p UserSettings) ([]byte, error) {
	u, exists, err := getUser(tx, p.Name)
	switch {
	case err != nil:
		return nil, err
	case !ValidName(p.Name):
		return nil, errs.Invalid("name", p.Name, "1 to 1,024 bytes")
	case len(p.Description) > maxDescription:
		return nil, errs.Invalid("description", len(p.Description), "up to 256 bytes")
	case HasNoPassword(p.Name) && p.Changes&SetPassword != 0 && len(p.Hash) > 0:
		return nil, errs.New(errs.Conflict, "password: %s cannot have a password: it authenticates with a key or an external provider", p.Name).
			With(errs.Detail{Field: "password"})
	case exists && p.Changes&MustBeNew != 0:
		return nil, errs.New(errs.AlreadyExists, "name: user %q already exists", p.Name).With(errs.Detail{Field: "name", Value: p.Name})
	}

	if _, err := policy.ParseNetworks("networks", p.Networks); err != nil {
		return nil, err
	}
	if p.Changes&(SetRoles|SetGiven) != 0 {
		if err := checkRolesExist(tx, slices.Concat(p.Roles, p.Given)); err != nil {
			return nil, err
		}
	}
	isRoot := m.Enabled && p.Name == Root // root must stay able to repair everything else
	lacksRootRole := p.Changes&SetRoles != 0 && !slices.Contains(p.Roles, Root)
	disables := p.Changes&SetDisabled != 0 && p.Disabled
	if isRoot && (lacksRootRole || disables || len(p.Networks) > 0) {
		return nil, errs.New(errs.Conflict,
			"name: while authentication is enabled, user root must keep its role, stay enabled and have no network restrictions")
	}

	m.Revision = raiseRevision(tx, m)
	if !exists {
		u = User{Name: p.Name, NoPassword: true, TokensFrom: m.Revision, Created: m.Revision}
	}
	if p.Changes&SetPassword != 0 {
		u.Hash = p.Hash
		u.Fingerprint = nil
		u.NoPassword = len(p.Hash) == 0
		u.TokensFrom = m.Revision
	}
	if p.Changes&SetRoles != 0 {
		replaceRoles(tx, &u, p.Roles)
	}
	if p.Changes&SetDisabled != 0 {
		u.Disabled = p.Disabled
	}
	if p.Changes&SetDescription != 0 {
		u.Description = p.Description
	}
	if p.Changes&SetGiven != 0 {
		u.Given = sortedSet(p.Given)
	}
	if p.Changes&SetNetworks != 0 {
		u.Networks = p.Networks
	}
	putUser(tx, u)
	return record.Encode(withSeparateRoles(tx, u)), nil
}

// applyHashRenew upgrades a password hash. It keeps the auth revision, because the password is unchanged
// and sessions stay valid.
func applyHashRenew(tx *state.Tx, p NewHash) ([]byte, error) {
	u, ok, err := getUser(tx, p.Name)
	if err != nil || !ok || !bytes.Equal(u.Hash, p.Old) {
		return nil, err
	}
	u.Hash = p.New
	putUser(tx, u)
	return nil, nil
}

func applyRoleSet(tx *state.Tx, m AuthMeta, p RoleRules) ([]byte, error) {
	r, _, err := getRole(tx, p.Name)
	switch {
	case err != nil:
		return nil, err
	case !ValidName(p.Name):
		return nil, errs.Invalid("name", p.Name, "1 to 1,024 bytes")
	case isBuiltIn(tx, p.Name):
		return nil, errs.New(errs.Conflict, "name: role %q is built in and cannot be changed; create a new role instead", p.Name)
	case len(p.Description) > maxDescription:
		return nil, errs.Invalid("description", len(p.Description), "up to 256 bytes")
	}
	if err := checkRules(tx, p.Rules); err != nil {
		return nil, err
	}

	raiseRevision(tx, m)
	r.Name = p.Name
	r.Rules = p.Rules
	r.Description = p.Description
	putRole(tx, r)
	return record.Encode(&r), nil
}

// applyTokenAdd stores an API token. It keeps the auth revision: no existing permission changes, so
// writes in flight need not be authorized again.
func applyTokenAdd(tx *state.Tx, cmd *command.Command, t Token) ([]byte, error) {
	_, exists, err := getUser(tx, t.User)
	switch {
	case err != nil:
		return nil, err
	case !exists:
		return nil, errs.New(errs.NotFound, "user: user %q not found", t.User).With(errs.Detail{Field: "user", Value: t.User})
	case t.Expires != 0 && t.Expires <= cmd.Time:
		return nil, errs.Invalid("expires", t.Expires, "a time in the future")
	}
	if err := checkRules(tx, t.Rules); err != nil {
		return nil, err
	}

	if !tx.AtLeastVersion(clusterversion.TokenSweepOnDemand) || indexed(tx).needsTokenSweep(cmd.Time) {
		if err := sweepTokens(tx, cmd.Time, &t); err != nil {
			return nil, err
		}
	}

	t.Created = cmd.Time
	t.Actor = cmd.Actor
	row := record.Encode(&t)
	tx.Put(Tokens, []byte(t.ID), row)
	return row, nil
}

// sweepTokens deletes expired tokens, and checks that there is room for a new one. It keeps that token's
// creator, which may have expired while its request was in flight.
func sweepTokens(tx *state.Tx, now int64, next *Token) error {
	cutoff := state.RetentionTime(tx, now)
	if cutoff < now && statetable.Count(tx, Tokens, nil, nil) >= MaxTokens {
		cutoff = now
	}
	deleteTokens(tx, func(old *Token) bool {
		return old.Expires != 0 && old.Expires <= cutoff && TokenSource(old.ID) != next.Creator
	})
	return checkTokenLimit(tx, next.User)
}

func applyTokenDelete(tx *state.Tx, p Name) ([]byte, error) {
	if _, ok := tx.Get(Tokens, []byte(p.Name)); !ok {
		return nil, errTokenNotFound(p.Name)
	}
	if tx.AtLeastVersion(clusterversion.Revocations) { // the cluster reached it while the command was on its way
		return applyTokenRevoke(tx, Revoke{Token: p.Name})
	}
	tx.Delete(Tokens, []byte(p.Name))
	return nil, nil
}

func deleteTokens(tx *state.Tx, match func(t *Token) bool) {
	var sources []string
	tx.Scan(Tokens, nil, nil, func(_, row []byte) bool {
		if t, err := record.Decode[Token](row); err == nil && match(&t) {
			sources = append(sources, TokenSource(t.ID))
		}
		return true
	})
	deleteCredentials(tx, sources...)
}
