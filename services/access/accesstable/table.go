// Package accesstable is the replicated part of identities: users, groups, roles with their rules,
// tokens, and whether they count.
//
// It owns the bytes of rows and payloads (docs/architecture.md, Formats). Appliers are pure: they
// read the transaction, the command and constants, check first and write last. The index answers
// what somebody may do from memory, as part of each read view. services/access and the etcd door,
// whose users and roles these are too, import it.
package accesstable

import (
	"errors"
	"strconv"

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
	Tokens state.TableID = 0x23 // id → Token

	AccountKeys state.TableID = 0x24 // id → AccountKey
	SigningKeys state.TableID = 0x25 // id → SigningKey
	Sessions    state.TableID = 0x26 // id → Session; countKey → how many
	Ended       state.TableID = 0x27 // id of a session that was ended → its own end
	Recoveries  state.TableID = 0x28 // node → Recovery
	Groups      state.TableID = 0x29 // name → Group
)

// The commands. The result of the first ones, which are etcd's, is an Outcome and the auth
// revision; the others answer as their comments say, and refuse with an *errs.Error.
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
	KindTokenDelete      command.Kind = 0x030f // Name: the token's id
	KindHashRenew        command.Kind = 0x0310 // NewHash
	KindAccountKeyAdd    command.Kind = 0x0311 // AccountKey → AccountKey
	KindAccountKeyDelete command.Kind = 0x0312 // Name: the key's id
	KindSigningKeyAdd    command.Kind = 0x0313 // NewSigningKey → SigningKey, the newest
	KindSessionAdd       command.Kind = 0x0314 // Session
	KindSessionEnd       command.Kind = 0x0315 // Name: the session's id → Session
	KindUserSessionsEnd  command.Kind = 0x0316 // Name: the user's
	KindRecover          command.Kind = 0x0317 // Recovery → Recovered
	KindGroupSet         command.Kind = 0x0318 // GroupSettings → Group
	KindGroupDelete      command.Kind = 0x0319 // Name
)

// Root is the name of the user and of the role that may do everything.
const Root = "root"

// User is a person or a program.
type User struct {
	Name string
	// Hash is of the password: argon2id, or bcrypt where an etcd client has made it.
	Hash       []byte
	NoPassword bool
	Roles      []string // sorted
	// TokensFrom is the auth revision below which sessions of this user are void.
	TokensFrom  uint64
	Disabled    bool
	Description string
	// Given are roles that its log-in elsewhere brought the last time, beside Roles.
	Given []string
	// Networks are where it may come from, none everywhere. One with ! in front is refused.
	Networks []string
	// Created is the auth revision that made it, which tells it from earlier users of its name.
	Created uint64
}

// Role is a named list of rules, and of the permissions that etcd clients gave it, sorted by key.
type Role struct {
	Name        string
	Permissions []Permission
	Rules       []string
	Description string
}

// The rights of a permission.
const (
	Read      byte = 0
	Write     byte = 1
	ReadWrite byte = 2
)

// Permission gives a right on a key (End empty), on every key from Key on
// (End = "\x00"), or on Key <= k < End.
type Permission struct {
	Right byte
	Key   []byte
	End   []byte
}

// AuthMeta is the state of identities as a whole.
type AuthMeta struct {
	Enabled  bool
	Revision uint64
	Secret   []byte // signs sessions; new with each enabling, and sealed in a secure cluster
	Stays    bool   // identities can't be switched off, as in a secure cluster
	// OwnersSince is the first revision at cluster version 3, or 0. A user who was created from then on
	// is not the actor of a definition that was stored without an owner.
	OwnersSince uint64
}

// Token is what a program shows in place of a password.
type Token struct {
	ID      string // random
	Hash    []byte // SHA-256 of its secret
	User    string
	Name    string   // for people
	Rules   []string // it may do no more than these allow, and its user; none is all of its user's
	Expires int64    // Unix nanoseconds, 0 for never
	Created int64
	Actor   string // who made it
}

// The payloads.
type (
	// Enable carries the secret that signs sessions from now on, and whether identities stay on for good.
	Enable struct {
		Secret []byte
		Stays  bool
	}
	// Disable switches identities off.
	Disable struct{}
	// Name names a user, a group, a role or a token.
	Name struct {
		Name string
	}
	// Grant gives a role to a user, or takes it.
	Grant struct {
		User string
		Role string
	}
	// Permit gives a permission to a role, or takes it.
	Permit struct {
		Role       string
		Permission Permission
	}
	// UserSettings makes a user or changes what Changes names.
	UserSettings struct {
		Name        string
		Changes     uint64 // which of the fields below, and MustBeNew
		Hash        []byte // empty: no password
		Roles       []string
		Disabled    bool
		Description string
		Given       []string
		Networks    []string
	}
	// NewHash keeps the same password in another form, if it is still the old one.
	NewHash struct {
		Name     string
		Old, New []byte
	}
	// RoleRules makes a role or changes its rules and description; its permissions stay.
	RoleRules struct {
		Name        string
		Rules       []string
		Description string
	}
)

// The fields that UserSettings and GroupSettings change.
const (
	SetPassword uint64 = 1 << iota
	SetRoles
	SetDisabled
	SetDescription
	SetGiven
	SetNetworks
	MustBeNew // refuse a user or group that is there
	SetMembers
)

// Outcome is how a command of etcd's ended. Whatever is not OK wrote nothing.
type Outcome byte

// The outcomes. From 16 on they are those of the etcd door's own commands.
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

// outcomes says what the outcomes mean to those who are no etcd clients.
var outcomes = map[Outcome]*errs.Error{
	UserExists:        errs.New(errs.AlreadyExists, "user already exists"),
	UserNotFound:      errs.New(errs.NotFound, "user not found"),
	RoleExists:        errs.New(errs.AlreadyExists, "role already exists"),
	RoleNotFound:      errs.New(errs.NotFound, "role not found"),
	InvalidManagement: errs.New(errs.Conflict, "change not allowed: user root and its role must remain while authentication is enabled, and names must have 1 to 1,024 bytes"),
	RootUserMissing:   errs.New(errs.FailedPrecond, "user root does not exist; create it first"),
	RootRoleMissing:   errs.New(errs.FailedPrecond, "user root does not have the role root; grant it first"),
}

// Err gives the outcome as an error, nil for OK.
func (o Outcome) Err() error {
	if o == OK {
		return nil
	}
	if err := outcomes[o]; err != nil {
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

	for _, k := range []struct {
		kind  command.Kind
		name  string
		apply applier
	}{
		{KindEnable, "auth_enable", authApplier(applyEnable)},
		{KindDisable, "auth_disable", authApplier(applyDisable)},
		{KindUserAdd, "auth_user_add", authApplier(applyUserAdd)},
		{KindUserDelete, "auth_user_delete", authApplier(applyUserDelete)},
		{KindUserPassword, "auth_user_password", authApplier(applyUserPassword)},
		{KindUserGrant, "auth_user_grant", authApplier(applyUserGrant)},
		{KindUserRevoke, "auth_user_revoke", authApplier(applyUserRevoke)},
		{KindRoleAdd, "auth_role_add", authApplier(applyRoleAdd)},
		{KindRoleDelete, "auth_role_delete", authApplier(applyRoleDelete)},
		{KindPermissionGrant, "auth_permission_grant", authApplier(applyPermissionGrant)},
		{KindPermissionRevoke, "auth_permission_revoke", authApplier(applyPermissionRevoke)},
	} {
		reg.Handle(k.kind, k.name, 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
			out, err := k.apply(tx, cmd.Payload)
			if err != nil {
				return nil, err
			}
			return EncodeResult(tx, out)
		})
	}

	reg.Handle(KindUserSet, "auth_user_set", 1, applyUserSet)
	reg.Handle(KindRoleSet, "auth_role_set", 1, applyRoleSet)
	reg.Handle(KindTokenAdd, "auth_token_add", 1, applyTokenAdd)
	reg.Handle(KindTokenDelete, "auth_token_delete", 1, applyTokenDelete)
	reg.Handle(KindHashRenew, "auth_hash_renew", 1, applyHashRenew)
	reg.Handle(KindAccountKeyAdd, "auth_account_key_add", 1, applyAccountKeyAdd)
	reg.Handle(KindAccountKeyDelete, "auth_account_key_delete", 1, applyAccountKeyDelete)
	reg.Handle(KindSigningKeyAdd, "auth_signing_key_add", 1, applySigningKeyAdd)
	reg.Handle(KindSessionAdd, "auth_session_add", 1, applySessionAdd)
	reg.Handle(KindSessionEnd, "auth_session_end", 1, applySessionEnd)
	reg.Handle(KindUserSessionsEnd, "auth_user_sessions_end", 1, applyUserSessionsEnd)
	reg.Handle(KindRecover, "auth_recover", 1, applyRecover)
	reg.Handle(KindGroupSet, "auth_group_set", 1, applyGroupSet)
	reg.Handle(KindGroupDelete, "auth_group_delete", 1, applyGroupDelete)
	reg.HandleGuard(KindGuard, "auth_guarded", 1, CheckUnchanged)
	reg.AuditedAs(
		noteChange, KindEnable, KindDisable, KindUserAdd, KindUserDelete, KindUserPassword, KindUserGrant, KindUserRevoke,
		KindRoleAdd, KindRoleDelete, KindPermissionGrant, KindPermissionRevoke, KindUserSet, KindRoleSet, KindTokenAdd, KindTokenDelete,
		KindAccountKeyAdd, KindAccountKeyDelete, KindSigningKeyAdd, KindSessionAdd, KindSessionEnd, KindUserSessionsEnd, KindRecover,
		KindGroupSet, KindGroupDelete,
	)
	reg.Unaudited("the password is the same", KindHashRenew)
	reg.AddIndex(IndexName, indexed, func() state.Index { return &index{} })
	reg.Current(IndexName)
}

// EncodeResult makes the result of a command with an Outcome.
func EncodeResult(tx *state.Tx, out Outcome) ([]byte, error) {
	m, err := ReadMeta(tx)
	if err != nil {
		return nil, err
	}
	return record.AppendUints([]byte{byte(out)}, m.Revision), nil
}

// DecodeResult reads it.
func DecodeResult(b []byte) (out Outcome, authRevision uint64, err error) {
	r := record.NewReader(b)
	out, authRevision = Outcome(r.Byte()), r.Uint()
	return out, authRevision, r.Err("the result of a user or role change")
}

// Guard is the condition that identities are on and that no user, role or rule has changed
// since a revision.
func Guard(revision uint64) *command.Guard {
	return &command.Guard{Kind: KindGuard, Condition: record.AppendUints(nil, revision)}
}

// off stands for the revision in a guard that demands that identities are off.
const off = ^uint64(0)

// GuardOff is the condition that identities are off.
func GuardOff() *command.Guard { return Guard(off) }

// changedField names the error of a guard that does not hold.
const changedField = "auth_revision"

// CheckUnchanged is the condition of Guard and GuardOff.
func CheckUnchanged(tx *state.Tx, condition []byte) error {
	var want uint64
	if err := record.DecodeUints("a guard on users and roles", condition, &want); err != nil {
		return err
	}

	m := &tx.Index(IndexName).(*index).meta // each write asks, so the row is not read anew
	if holds := m.Enabled && m.Revision == want || !m.Enabled && want == off; !holds {
		return errs.New(errs.Conflict, "users, roles or permissions changed while the request was in progress").
			With(errs.Detail{Field: changedField, Value: strconv.FormatUint(want, 10), Limit: strconv.FormatUint(m.Revision, 10)})
	}
	return nil
}

// Changed tells whether an error is that of a guard that does not hold.
func Changed(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && e.Code == errs.Conflict && len(e.Details) > 0 && e.Details[0].Field == changedField
}

// MetaKey is that of AuthMeta in the table Meta.
var MetaKey = []byte("auth")

// FirstRevision is the auth revision of a store in which nothing was changed yet.
const FirstRevision = 1

// ReadMeta reads the state of identities.
func ReadMeta(r state.Reader) (AuthMeta, error) {
	m, ok, err := readRow[AuthMeta](r, Meta, MetaKey)
	if !ok && err == nil {
		m.Revision = FirstRevision
	}
	return m, err
}

// readRow reads the row of a key.
func readRow[R any, F record.Pointer[R]](r state.Reader, t state.TableID, key []byte) (row R, ok bool, err error) {
	b, ok := r.Get(t, key)
	if !ok {
		return row, false, nil
	}
	row, err = record.Decode[R, F](b)
	return row, true, err
}

// EachUser calls fn with the users, in the order of their names, until it returns an
// error.
func EachUser(r state.Reader, fn func(u *User) error) error { return eachRow(r, Users, fn) }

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
