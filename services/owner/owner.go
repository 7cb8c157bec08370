// Package owner keeps stored work, such as a job or a pipeline, within the current permissions of the
// user who applied it last.
//
// A service takes four steps:
//
//  1. The operation that stores a definition checks that its caller has every permission that the work
//     needs, and puts [Checker.Caller] into the same command. Operations that check fewer permissions,
//     such as a resume, leave the owner as it is.
//  2. The applier stores the owner with the definition. If the definition is unchanged, it calls
//     [Owner.TakeOver] and still reports no change.
//  3. Whatever starts work or hands out a secret calls [Checker.Check] first. Rejected work waits, and
//     is checked again after [Checker.Changed].
//  4. Responses show Owner.User and the [Reason], and a rule of the console returns a [Notice].
//
// Owner is a plain value that appliers may use. A Checker is safe for concurrent use.
package owner

import (
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Owner is the user on whose behalf stored work runs. It outlives the session of the request, and the
// expiry of its key or token. The zero value is unrestricted: it stands for work that was stored without authentication.
type Owner struct {
	User string
	// Created is the auth revision that created the user. It distinguishes users of the same name.
	Created uint64
	// Listener and Address are those of the request. Rules with "via" or "from" are evaluated against them.
	Listener, Address string
	// Rules are those of the request's API token, which narrow the user's permissions.
	Rules []string
	// Inferred is set by OrActor. Only User and Listener are known then, and Created is at most an upper bound.
	Inferred bool
	// Credential is the request's API token or key, as token/ID or key/ID. Its revocation blocks the work.
	Credential string
}

// The forms of a stored Owner. Other fields may follow it, so a new one needs a new form.
const (
	recorded uint8 = iota
	inferred
	withCredential // since cluster version 4
)

// Fields defines the stored encoding.
func (o *Owner) Fields(c *record.Codec) {
	c.String(&o.User)
	c.Uint(&o.Created)
	c.String(&o.Listener)
	c.String(&o.Address)
	record.List(c, &o.Rules, (*record.Codec).String)

	form := recorded
	if o.Inferred {
		form = inferred
	} else if o.Credential != "" {
		form = withCredential
	}
	record.Uint(c, &form)
	if !c.Writing() {
		o.Inferred = form == inferred
	}
	if form > withCredential {
		c.Fail("an owner has an unknown form")
	} else if form == withCredential && c.Since(clusterversion.OwnerCredentials, true) {
		c.String(&o.Credential)
	}
}

// IsZero reports whether there is no owner.
func (o Owner) IsZero() bool { return o.User == "" }

// Equal reports whether two owners are the same in every field.
func (o Owner) Equal(other Owner) bool {
	return o.isSameUser(other) && o.Listener == other.Listener && o.Address == other.Address &&
		o.Credential == other.Credential && slices.Equal(o.Rules, other.Rules)
}

func (o Owner) isSameUser(other Owner) bool {
	return o.User == other.User && o.Created == other.Created && o.Inferred == other.Inferred
}

// OrActor returns o, unless it is zero and actor ("listener:name") identifies a user. Rows from before
// cluster version 3 have only the actor of their last change.
func (o Owner) OrActor(actor string) Owner {
	listener, user, _ := strings.Cut(actor, ":")

	// Other listeners record an unverified name while authentication is disabled.
	verified := listener == "http" || listener == "native"
	truncated := len(actor) >= command.MaxActorBytes
	if !o.IsZero() || !verified || truncated || user == "" || user == auth.Anonymous {
		return o
	}
	return Owner{User: user, Listener: listener, Inferred: true}
}

// TakeOver is for the applier of an unchanged definition. It replaces o with the caller, and reports
// whether the row must be written. A new user is recorded in the audit log under kind and name.
func (o *Owner) TakeOver(tx *state.Tx, caller Owner, kind, name string) bool {
	if caller.IsZero() || o.Equal(caller) {
		return false
	}

	var note state.Note
	if !o.isSameUser(caller) {
		note = state.Note{Kind: kind, Name: []byte(name), Action: state.Changed, Detail: "owner " + caller.User}
	}
	tx.Note(note)
	*o = caller
	return true
}
