// Package auth says who asks, and how doors ask whether they may. Every door asks an
// Authorizer before it acts; that of the program is services/access.
//
// It holds no state. Everything above floor 1 may import it, and so may the Go client.
package auth

import (
	"context"

	"nekoq/services/command"
)

// Principal is who asks: a name and the door it came through ("http", "native",
// "etcd", "cli", "internal"), with the peer's address.
type Principal struct {
	Name string
	Door string
	Addr string
	// Request is what the door calls the request, such as the X-Request-Id over HTTP.
	Request string
	Shown   Shown
	// Guard is the condition under which its writes are carried out; nil is none.
	Guard *command.Guard
}

// Anonymous is the name of who has shown nothing.
const Anonymous = "anonymous"

// Shown is how a caller proved who it is, so that it can be judged again later.
type Shown struct {
	Token    string // id of a token; "" for a log-in
	Revision uint64 // auth revision of the log-in
	Until    int64  // end of the log-in in Unix nanoseconds, 0 for none
	// By is what the log-in rests on, which can be taken away alone: "session/ID", or "key/ID" of a
	// service account, or "user/REVISION" of a certificate. "" for nothing.
	By string
	// Unasked: identities were off, so nobody looked at what it showed.
	Unasked bool
}

// Actor is the form that goes into commands for the audit: "door:name".
func (p Principal) Actor() string { return p.Door + ":" + p.Name }

// Action is a verb on a resource.
type Action string

const (
	Read   Action = "read"
	Write  Action = "write"
	Delete Action = "delete"
	Watch  Action = "watch"
	Admin  Action = "admin"
)

// Resource is "service/kind/name", such as "warehouse/kv/app/db" or "numgen/generator/orders".
// End is set for a range of names: [Name, End).
type Resource struct {
	Service string
	Kind    string
	Name    string
	End     string
}

// Authorizer answers nil or an *errs.Error (unauthenticated, forbidden).
type Authorizer interface {
	Allow(ctx context.Context, p Principal, a Action, r Resource) error
}

// Policy is an Authorizer whose rules can change at any time.
type Policy interface {
	Authorizer
	// IsOff tells that everybody may do everything, so that nobody needs to ask.
	IsOff() bool
	// Guard is the condition that the rules are still those of now, nil when they can't have
	// changed. Outdated tells whether a write was refused since it does not hold.
	Guard() *command.Guard
	Outdated(err error) bool
	// Version changes whenever somebody may have got or lost rights. It can be compared.
	Version() any
	// Follow gives a context for what goes on, such as a watch: it ends, with the refusal as its
	// cause, when the caller may no longer do what it demanded; without demands, when its token
	// runs out. stop ends the following.
	Follow(ctx context.Context, demands []Demand) (followed context.Context, stop func())
	// See gives the allowed part of a demand that was refused as a whole.
	See(p Principal, d Demand) []Names
}

// Demand is one thing that a request needs to be allowed.
type Demand struct {
	Action   Action
	Resource Resource
}

// Ask asks for each demand in turn, as the principal of ctx. The first refusal is the answer, and
// the authorizer is told of it if it is a Witness.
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

// AllowAll allows everything.
type AllowAll struct{}

func (AllowAll) Allow(context.Context, Principal, Action, Resource) error { return nil }

// String gives the "service/kind/name" form, with "..end" for a range.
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
