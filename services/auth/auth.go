// Package auth defines the caller of a request ([Principal]) and the interfaces for checking its
// permissions. Every listener consults an [Authorizer] before it acts; services/access has the server's
// implementation.
//
// The package holds no state, and the Go SDK may import it.
package auth

import (
	"context"

	"nekoq/services/command"
)

// Principal is the caller of a request: its user name, the listener on which the request arrived (Door,
// such as "http", "native", "etcd", "cli" or "internal"), its remote address, and the credential that it
// sent (Shown).
type Principal struct {
	Name string
	Door string
	Addr string
	// Request is the listener's ID for the request, such as the X-Request-Id over HTTP.
	Request string
	Shown   Shown
	// Guard, if not nil, is a condition that must hold when the caller's writes are applied.
	Guard *command.Guard
	// Granted, if not nil, collects the permissions that the authorizer grants to the request.
	Granted *Grants
	// Permit is set for a request that can wait.
	Permit *Permit
	// Areas, if set, is the tree of areas that rules apply to, for a request that changes that tree as it goes.
	Areas AreaTree
	// Trial is set for a request whose writes are only tried, and never committed.
	Trial *Trial
}

// Anonymous is the user name of an unauthenticated caller.
const Anonymous = "anonymous"

// Shown describes the credential with which a caller authenticated. It holds no secret, only the data
// needed to check later that the credential is still valid.
type Shown struct {
	Token    string // ID of an API token; "" for a login
	Revision uint64 // auth revision at the time of the login
	Until    int64  // expiry of the login in Unix nanoseconds; 0 for never
	// By names the login's source, whose revocation ends the login: "session/ID", "token/ID", "key/ID"
	// for a service account, or "user/REVISION" for a certificate. It may be empty.
	By string
	// Unasked means that the credential was not checked, because authentication was disabled.
	Unasked bool
	// SessionKey identifies the key that signed a session, and SigningKey the one that signed an
	// access token. The login ends with its key. Both are zero for other credentials.
	SessionKey uint64
	SigningKey string
}

// IsSigned reports whether the caller sent a session or an access token.
func (s Shown) IsSigned() bool { return s.SessionKey != 0 || s.SigningKey != "" }

// Actor returns "listener:name", which commands carry for the audit log.
func (p Principal) Actor() string { return p.Door + ":" + p.Name }

// Action is a verb on a resource.
type Action string

const (
	Read   Action = "read"
	Write  Action = "write"
	Delete Action = "delete"
	Watch  Action = "watch"
	Admin  Action = "admin"
	Draft  Action = "draft" // prepare a change that takes no effect yet; Write includes it

	// The two parts of Write on a queue.
	Publish Action = "publish" // add messages, and cancel delayed ones
	Consume Action = "consume" // acknowledge, retry, reject and redrive messages, and with Read receive them
)

// ChangeActions returns the actions that change something: all but Read and Watch.
func ChangeActions() []Action { return []Action{Write, Delete, Draft, Publish, Consume, Admin} }

// Resource is "service/kind/name", such as "warehouse/kv/app/db" or "numgen/generator/orders".
// End is set for a range of names: [Name, End).
type Resource struct {
	Service string
	Kind    string
	Name    string
	End     string

	// For the kinds of MQTT: NekoQ's topic that owns the messages, and the client that uses them, if any.
	Topic, ClientID string
}

// Authorizer checks permissions. Allow returns nil, or an *errs.Error such as unauthenticated or forbidden.
type Authorizer interface {
	Allow(ctx context.Context, p Principal, a Action, r Resource) error
}

// Authenticator is an Authorizer that can reject a caller before its request is known.
type Authenticator interface {
	// Authenticate returns an error if the principal of ctx would be denied everything because it has not logged in.
	Authenticate(ctx context.Context) error
}

// Restricter is an Authorizer whose credentials can allow less than their user may do.
type Restricter interface {
	// Restriction names the credential of p if it has rules of its own, and is "" otherwise.
	Restriction(p Principal) string
}

// Policy is an Authorizer whose rules can change at any time.
type Policy interface {
	Authorizer
	// IsOff reports whether all requests are allowed, so that permission checks can be skipped.
	IsOff() bool
	// Guard returns the condition that the current rules still hold when a write is applied, or nil if no
	// guard is needed. Outdated reports whether a write was rejected by that guard.
	Guard() *command.Guard
	Outdated(err error) bool
	// Version returns a comparable value that changes whenever permissions may have changed.
	Version() any
	// Follow returns a context for a long-lived request, such as a watch. The context is canceled, with
	// the denial as its cause, when the caller loses its login, one of the permissions in demands, or
	// one that its Granted has collected. stop cancels it and frees its resources.
	Follow(ctx context.Context, demands []Demand) (followed context.Context, stop func())
	// See returns the ranges of names that p may access within a demand that was denied as a whole.
	See(p Principal, d Demand) []Names
}

// AllowsAll reports whether permission checks can be skipped: a is nil, or authentication is disabled.
func AllowsAll(a Authorizer) bool {
	p, ok := a.(Policy)
	return a == nil || (ok && p.IsOff())
}

// Demand is one permission that a request requires.
type Demand struct {
	Action   Action
	Resource Resource
}

// LoggedIn is the demand that every authenticated caller meets, whatever its rules are. An
// unauthenticated caller meets it where a rule of the user anonymous allows it anything.
func LoggedIn() Demand {
	return Demand{Action: Read, Resource: Resource{Service: "system", Kind: "login"}}
}

// Ask checks that the principal of ctx has every permission in demands. It returns the first denial, and
// records it in the audit log if a is a Witness.
func Ask(ctx context.Context, a Authorizer, demands []Demand) error {
	p := FromContext(ctx)
	for _, d := range demands {
		if err := a.Allow(ctx, p, d.Action, d.Resource); err != nil {
			Note(a, p, d, err)
			return err
		}
	}
	return nil
}

// Require is Ask for the checks that a handler makes itself. It skips them if a allows all.
func Require(ctx context.Context, a Authorizer, demands []Demand) error {
	if AllowsAll(a) {
		return nil
	}
	return Ask(ctx, a, demands)
}

// AllowAll allows everything.
type AllowAll struct{}

func (AllowAll) Allow(context.Context, Principal, Action, Resource) error { return nil }

// String returns "service/kind/name", followed by "..end" for a range.
func (r Resource) String() string {
	s := r.Service + "/" + r.Kind
	if r.Name != "" || r.End != "" {
		s += "/" + r.Name
	}
	if r.End != "" {
		s += ".." + r.End
	}
	return s
}

// AreaTree is an immutable tree of areas.
type AreaTree interface {
	Below(area string) []string  // all descendants
	Levels(area string) []string // the area and its ancestors, or nil if it does not exist
}
