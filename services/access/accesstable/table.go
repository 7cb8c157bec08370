// Package accesstable holds the replicated authentication state: users, groups, roles, tokens, keys, and
// whether authentication is enabled. services/access and the etcd listener share it.
//
// It defines the stored rows, the commands and their appliers (see "Rules for appliers" in
// services/state/DESIGN.md). Each state view includes a [Directory], which serves permission checks from
// memory.
package accesstable

import (
	"errors"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The tables.
const (
	Users  state.TableID = 0x20 // name → User
	Roles  state.TableID = 0x21 // name → Role
	Meta   state.TableID = 0x22 // "auth" → AuthMeta
	Tokens state.TableID = 0x23 // ID → Token

	AccountKeys state.TableID = 0x24 // ID → AccountKey
	SigningKeys state.TableID = 0x25 // ID → SigningKey
	Sessions    state.TableID = 0x26 // ID → Session; countKey → number of sessions
	Ended       state.TableID = 0x27 // set of the IDs of revoked sessions
	Recoveries  state.TableID = 0x28 // node → Recovery
	Groups      state.TableID = 0x29 // name → Group
	Revoked     state.TableID = 0x2a // token/ID or key/ID → its user; kept for the stored work that names it
	UserRoles   state.TableID = 0x2b // set of users with one of their separate roles; see userroles.go
	Successors  state.TableID = 0x2c // set of revoked credentials with one that descends from them; see lineage.go
)

// The command kinds, each with its payload and, after an arrow, its result. The kinds before KindGuard
// mirror etcd's auth API and return an Outcome and the auth revision. The others reject with an
// *errs.Error.
const (
	KindEnable           command.Kind = 0x0300 // Enable
	KindDisable          command.Kind = 0x0301 // Disable
	KindUserAdd          command.Kind = 0x0302 // User
	KindUserDelete       command.Kind = 0x0303 // Name
	KindUserPassword     command.Kind = 0x0304 // User: name and hash
	KindUserGrant        command.Kind = 0x0305 // Grant
	KindUserRevoke       command.Kind = 0x0306 // Grant
	KindRoleAdd          command.Kind = 0x0307 // Name
	KindRoleDelete       command.Kind = 0x0308 // Name
	KindPermissionGrant  command.Kind = 0x0309 // Permit
	KindPermissionRevoke command.Kind = 0x030a // Permit
	KindGuard            command.Kind = 0x030b // a command.Guard: auth revision
	KindUserSet          command.Kind = 0x030c // UserSettings → User
	KindRoleSet          command.Kind = 0x030d // RoleRules → Role
	KindTokenAdd         command.Kind = 0x030e // Token → Token
	KindTokenDelete      command.Kind = 0x030f // Name: token ID
	KindHashRenew        command.Kind = 0x0310 // NewHash
	KindAccountKeyAdd    command.Kind = 0x0311 // AccountKey → AccountKey
	KindAccountKeyDelete command.Kind = 0x0312 // DeleteKey
	KindSigningKeyAdd    command.Kind = 0x0313 // NewSigningKey → SigningKey, the newest
	KindSessionAdd       command.Kind = 0x0314 // Session
	KindSessionEnd       command.Kind = 0x0315 // Name: session ID → Session
	KindUserSessionsEnd  command.Kind = 0x0316 // Name: user name
	KindRecover          command.Kind = 0x0317 // Recovery → Recovered
	KindGroupSet         command.Kind = 0x0318 // GroupSettings → Group
	KindGroupDelete      command.Kind = 0x0319 // Name
	KindImport           command.Kind = 0x031a // Import
	KindTokenRevoke      command.Kind = 0x031b // Revoke → Descendants
	KindRabbitChange     command.Kind = 0x031c // RabbitChange
	KindTokenShorten     command.Kind = 0x031d // Shorten
)

// Root is the name of the user and of the role that may do everything.
const Root = "root"

// User is the account of a person or an application.
type User struct {
	Name string
	// Hash is the password hash: argon2id, bcrypt if it was set through the etcd API, or an imported one.
	Hash       []byte
	NoPassword bool
	Roles      []string // sorted; a stored row lacks those in UserRoles
	// TokensFrom is an auth revision. The user's logins from earlier revisions are invalid.
	TokensFrom  uint64
	Disabled    bool
	Description string
	// Given lists the roles granted by the last single sign-on login, in addition to Roles.
	Given []string
	// Networks restricts the user's client addresses. A leading ! denies a network, and an empty list allows all.
	Networks []string
	// Created is the auth revision that created the user. It distinguishes users of the same name.
	Created uint64
	// Origin names the migration that created the user, if any.
	Origin string
	// Fingerprint identifies the imported password hash. It outlasts a rehash, but not a password change.
	Fingerprint []byte
	// Confined means that the user needs a rule to open the default virtual host, as for any other.
	Confined bool
	Tags     []string // RabbitMQ's; see CurrentTags
}

// Role is a named list of rules. Permissions holds the grants made through the etcd API, sorted by key.
type Role struct {
	Name        string
	Permissions []Permission
	Rules       []string
	Description string
	Origin      string // the migration that created the role, if any
	Grant       HostGrant
}

// The values of Permission.Right.
const (
	Read      byte = 0
	Write     byte = 1
	ReadWrite byte = 2
)

// Permission is an etcd permission on one key (End is empty), on all keys from Key on (End is "\x00"), or
// on the range [Key, End).
type Permission struct {
	Right byte
	Key   []byte
	End   []byte
}

// AuthMeta is the cluster-wide authentication state. Revision is the auth revision, which increases when
// users, groups or roles change and, while authentication is enabled, when the tree of areas does or a
// credential is revoked.
type AuthMeta struct {
	Enabled  bool
	Revision uint64
	Secret   []byte // signs sessions; replaced on each enable, and encrypted if there is a cluster key
	Stays    bool   // authentication cannot be disabled, as in a secure cluster
	// OwnersSince is the first auth revision at cluster version 3, or 0. A user who was created from then on
	// is not the actor of a definition that was stored without an owner.
	OwnersSince uint64
	TimedFrom   uint64 // ends the earlier logins that carry their own expiry, after the clock went back
}

// Token is an API token, which an application sends instead of a password.
type Token struct {
	ID      string // random
	Hash    []byte // SHA-256 of its secret
	User    string
	Name    string   // descriptive label
	Rules   []string // if not empty, restricts the user's permissions
	Expires int64    // Unix nanoseconds, 0 for never
	Created int64
	Actor   string // creator
	Rewound int64  // how far Created and Expires have followed the clock back
	// Imported marks a token of another system. Its bearer sends only the secret, so it is found by Hash.
	Imported bool
	// Shortened marks a token whose creator did not choose its expiry; see applyTokenShorten.
	Shortened bool
	Lineage
}

// The payloads.
type (
	// Enable enables authentication. Secret is the new key that signs sessions, and Stays makes the change permanent.
	Enable struct {
		Secret []byte
		Stays  bool
	}
	// Disable disables authentication.
	Disable struct{}
	// Name names a user, a group, a role, a token or a session.
	Name struct {
		Name string
	}
	// Grant grants a role to a user, or revokes it.
	Grant struct {
		User string
		Role string
	}
	// Permit grants a permission to a role, or revokes it.
	Permit struct {
		Role       string
		Permission Permission
	}
	// UserSettings creates a user or updates the fields selected by Changes.
	UserSettings struct {
		Name        string
		Changes     uint64 // Set… flags and MustBeNew
		Hash        []byte // empty: no password
		Roles       []string
		Disabled    bool
		Description string
		Given       []string
		Networks    []string
	}
	// NewHash replaces a password hash with another hash of the same password, if the stored hash is still Old.
	NewHash struct {
		Name     string
		Old, New []byte
	}
	// RoleRules creates a role or replaces its rules and description. Its etcd permissions are kept.
	RoleRules struct {
		Name        string
		Rules       []string
		Description string
	}
)

// Flags for the Changes field of UserSettings and GroupSettings.
const (
	SetPassword uint64 = 1 << iota
	SetRoles
	SetDisabled
	SetDescription
	SetGiven
	SetNetworks
	MustBeNew // fail if the user or group exists
	SetMembers
)

// Outcome is the result code of an etcd-compatible command. Unless it is OK, the command wrote nothing.
type Outcome byte

// The outcomes. Values from 16 on are reserved for the etcd listener's own commands.
const (
	OK Outcome = iota
	UserExists
	UserNotFound
	RoleExists
	RoleNotFound
	RoleNotGranted
	PermissionNotGranted
	InvalidManagement
	RootUserMissing
	RootRoleMissing
)

// outcomeErrors holds the errors for clients of APIs other than etcd's.
var outcomeErrors = map[Outcome]*errs.Error{
	UserExists:   errs.New(errs.AlreadyExists, "user already exists"),
	UserNotFound: errs.New(errs.NotFound, "user not found"),
	RoleExists:   errs.New(errs.AlreadyExists, "role already exists"),
	RoleNotFound: errs.New(errs.NotFound, "role not found"),
	InvalidManagement: errs.New(errs.Conflict,
		"change not allowed: user root and its role must remain while authentication is enabled, and names must have 1 to 1,024 bytes"),
	RootUserMissing: errs.New(errs.FailedPrecond, "user root does not exist; create it first"),
	RootRoleMissing: errs.New(errs.FailedPrecond, "user root does not have the role root; grant it first"),
}

// Err returns the outcome as an error, or nil for OK.
func (o Outcome) Err() error {
	if o == OK {
		return nil
	}
	if err := outcomeErrors[o]; err != nil {
		return err
	}
	return errs.New(errs.Conflict, "the change to users or roles was rejected (%d)", o)
}

// Register declares tables, appliers and index.
func Register(reg *state.Registry) {
	reg.Table(Users, "auth_users")
	reg.Table(Roles, "auth_roles")
	reg.Table(Meta, "auth_meta")
	reg.Table(Tokens, "auth_tokens")
	reg.Table(AccountKeys, "auth_account_keys")
	reg.Table(SigningKeys, "auth_signing_keys")
	reg.Table(Sessions, "auth_sessions")
	reg.Table(Ended, "auth_ended_sessions")
	reg.Table(Recoveries, "auth_recoveries")
	reg.Table(Groups, "auth_groups")
	reg.VersionedWithReader(Users, versionOfUser)
	statetable.Versioned(reg, Groups, func(x *Group) any { return x.Roles })
	statetable.Versioned(reg, Roles, func(x *Role) any { return x.Rules })
	reg.Table(Revoked, "auth_revoked")
	reg.Table(UserRoles, "auth_user_roles")
	reg.Table(Successors, "auth_successors")
	reg.OnRestored(resumeRevision)
	reg.OnRestored(keepAccessWithdrawn)

	reg.Handle(KindEnable, "auth_enable", 1, authApplier(applyEnable))
	reg.Handle(KindDisable, "auth_disable", 1, authApplier(applyDisable))
	reg.Handle(KindUserAdd, "auth_user_add", 1, authApplier(applyUserAdd))
	reg.Handle(KindUserDelete, "auth_user_delete", 1, authApplier(applyUserDelete))
	reg.Handle(KindUserPassword, "auth_user_password", 1, authApplier(applyUserPassword))
	reg.Handle(KindUserGrant, "auth_user_grant", 1, authApplier(applyUserGrant))
	reg.Handle(KindUserRevoke, "auth_user_revoke", 1, authApplier(applyUserRevoke))
	reg.Handle(KindRoleAdd, "auth_role_add", 1, authApplier(applyRoleAdd))
	reg.Handle(KindRoleDelete, "auth_role_delete", 1, authApplier(applyRoleDelete))
	reg.Handle(KindPermissionGrant, "auth_permission_grant", 1, authApplier(applyPermissionGrant))
	reg.Handle(KindPermissionRevoke, "auth_permission_revoke", 1, authApplier(applyPermissionRevoke))

	reg.Handle(KindUserSet, "auth_user_set", 1, withMeta(applyUserSet))
	reg.Handle(KindRoleSet, "auth_role_set", 1, withMeta(applyRoleSet))
	reg.Handle(KindTokenAdd, "auth_token_add", 1, statetable.WithCommand(applyTokenAdd))
	reg.Handle(KindTokenDelete, "auth_token_delete", 1, statetable.Decoded(applyTokenDelete))
	reg.Handle(KindHashRenew, "auth_hash_renew", 1, statetable.Decoded(applyHashRenew))
	reg.Handle(KindAccountKeyAdd, "auth_account_key_add", 1, statetable.WithCommand(applyAccountKeyAdd))
	reg.Handle(KindAccountKeyDelete, "auth_account_key_delete", 1, statetable.Decoded(applyAccountKeyDelete))
	reg.Handle(KindSigningKeyAdd, "auth_signing_key_add", 1, statetable.WithCommand(applySigningKeyAdd))
	reg.Handle(KindSessionAdd, "auth_session_add", 1, statetable.WithCommand(applySessionAdd))
	reg.Handle(KindSessionEnd, "auth_session_end", 1, statetable.WithCommand(applySessionEnd))
	reg.Handle(KindUserSessionsEnd, "auth_user_sessions_end", 1, withMeta(applyUserSessionsEnd))
	reg.Handle(KindRecover, "auth_recover", 1, statetable.WithCommand(applyRecover))
	reg.Handle(KindGroupSet, "auth_group_set", 1, withMeta(applyGroupSet))
	reg.Handle(KindGroupDelete, "auth_group_delete", 1, withMeta(applyGroupDelete))
	reg.Handle(KindImport, "auth_import", clusterversion.Migrations, statetable.WithCommand(applyImport))
	reg.Handle(KindTokenRevoke, "auth_token_revoke", clusterversion.Revocations, statetable.Decoded(applyTokenRevoke))
	reg.Handle(KindRabbitChange, "auth_rabbitmq_change", clusterversion.RabbitMQAccounts, statetable.Decoded(applyRabbitChange))
	reg.Handle(KindTokenShorten, "auth_token_shorten", clusterversion.SingleSignOnTokens, statetable.WithCommand(applyTokenShorten))
	reg.Feature("RabbitMQ users", KindRabbitChange)
	reg.Feature("cascade", KindTokenRevoke)
	reg.Feature("a key's deletion", KindAccountKeyDelete)
	reg.HandleGuard(KindGuard, "auth_guarded", 1, CheckUnchanged)
	state.Payload[User](reg, KindUserAdd, KindUserPassword)
	state.Payload[Import](reg, KindImport)
	state.Payload[Token](reg, KindTokenAdd)
	state.Payload[AccountKey](reg, KindAccountKeyAdd)
	state.Payload[Revoke](reg, KindTokenRevoke)
	state.Payload[DeleteKey](reg, KindAccountKeyDelete)

	reg.AuditedAs(
		auditChange, KindEnable, KindDisable, KindUserAdd, KindUserDelete, KindUserPassword, KindUserGrant, KindUserRevoke,
		KindRoleAdd, KindRoleDelete, KindPermissionGrant, KindPermissionRevoke, KindUserSet, KindRoleSet, KindTokenAdd, KindTokenDelete,
		KindAccountKeyAdd, KindAccountKeyDelete, KindSigningKeyAdd, KindSessionAdd, KindSessionEnd, KindUserSessionsEnd, KindRecover,
		KindGroupSet, KindGroupDelete,
	)
	reg.Audited(KindImport, KindTokenRevoke, KindTokenShorten, KindRabbitChange)
	declareEssential(reg)
	reg.Unaudited("rehashing does not change the password", KindHashRenew)
	registerClockBack(reg)
	reg.AddIndex(IndexName, indexedTables, func() state.Index { return newIndex() })
	reg.Current(IndexName) // requests read it without a view
}

// EncodeResult encodes an Outcome and the current auth revision as a command's result.
func EncodeResult(tx *state.Tx, outcome Outcome) ([]byte, error) {
	m, err := ReadMeta(tx)
	if err != nil {
		return nil, err
	}
	return record.AppendUints([]byte{byte(outcome)}, m.Revision), nil
}

// DecodeResult is the inverse of EncodeResult.
func DecodeResult(b []byte) (outcome Outcome, authRevision uint64, err error) {
	r := record.NewReader(b)
	outcome = Outcome(r.Byte())
	authRevision = r.Uint()
	return outcome, authRevision, r.Err("the result of a user or role change")
}

// Guard returns the condition that authentication is enabled and that the auth revision (see AuthMeta) has
// not changed.
func Guard(revision uint64) *command.Guard {
	return &command.Guard{Kind: KindGuard, Condition: record.AppendUints(nil, revision)}
}

// disabledRevision is the sentinel revision of GuardOff.
const disabledRevision = ^uint64(0)

// GuardOff returns the condition that authentication is disabled.
func GuardOff() *command.Guard { return Guard(disabledRevision) }

// changedField marks the error of a failed guard.
const changedField = "auth_revision"

// CheckUnchanged evaluates the condition of Guard or GuardOff.
func CheckUnchanged(tx *state.Tx, condition []byte) error {
	var want uint64
	if err := record.DecodeUints("a guard on users and roles", condition, &want); err != nil {
		return err
	}

	m := &indexed(tx).AuthMeta // runs for every write, so avoid decoding the row
	if holds := (m.Enabled && m.Revision == want) || (!m.Enabled && want == disabledRevision); !holds {
		return errChanged(want, m.Revision)
	}
	return nil
}

func errChanged(want, current uint64) error {
	return errs.New(errs.Conflict, "users, roles or permissions changed while the request was in progress").
		With(errs.Detail{Field: changedField, Value: strconv.FormatUint(want, 10), Limit: strconv.FormatUint(current, 10)})
}

// Changed reports whether err means that Guard or GuardOff failed.
func Changed(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && e.Code == errs.Conflict && len(e.Details) > 0 && e.Details[0].Field == changedField
}

// MetaKey is the key of the AuthMeta row in the table Meta.
var MetaKey = []byte("auth")

// FirstRevision is the auth revision of a new store.
const FirstRevision = 1

// ReadMeta reads the AuthMeta row, or returns the initial state if there is none.
func ReadMeta(r state.Reader) (AuthMeta, error) {
	m, ok, err := statetable.Read[AuthMeta](r, Meta, MetaKey)
	if !ok && err == nil {
		m.Revision = FirstRevision
	}
	return m, err
}

// EachUser calls fn for each user in name order, until fn returns an error. The users list all their roles.
func EachUser(r state.Reader, fn func(u *User) error) error {
	return eachRow(r, Users, func(u *User) error { return fn(withSeparateRoles(r, *u)) })
}

// EachRole is EachUser for roles.
func EachRole(r state.Reader, fn func(r *Role) error) error { return eachRow(r, Roles, fn) }

func eachRow[R any, F record.Pointer[R]](r state.Reader, t state.TableID, fn func(row *R) error) (err error) {
	r.Scan(t, nil, nil, func(_, v []byte) bool {
		var row R
		if row, err = record.Decode[R, F](v); err == nil {
			err = fn(&row)
		}
		return err == nil
	})
	return err
}
