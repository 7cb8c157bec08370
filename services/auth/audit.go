package auth

import (
	"context"
	"strings"

	"nekoq/services/command"
)

// Sign stamps cmd with the actor, client address and request ID for the audit log, truncated to their
// limits. No cryptography is involved.
func (p Principal) Sign(cmd *command.Command) {
	actor, from := p.Actor(), p.Host()
	cmd.Actor = actor[:min(len(actor), command.MaxActorBytes)]
	cmd.From = from[:min(len(from), command.MaxFromBytes)]
	cmd.Request = p.Request[:min(len(p.Request), command.MaxRequestBytes)]
}

// Host returns the principal's address without the port, or "" for an in-process caller.
func (p Principal) Host() string {
	colon := strings.LastIndexByte(p.Addr, ':')
	if colon < 0 {
		return ""
	}
	return strings.TrimSuffix(strings.TrimPrefix(p.Addr[:colon], "["), "]")
}

// Witness is an Authorizer that audits events which leave no command in the Raft log: denials and
// sensitive reads. Recording is cheap and never fails.
type Witness interface {
	// Note records that p requested d. err is the denial, or nil if the request was served.
	Note(p Principal, d Demand, err error)
}

// Note records an audit event if a is a Witness.
func Note(a Authorizer, p Principal, d Demand, err error) {
	if w, ok := a.(Witness); ok {
		w.Note(p, d, err)
	}
}

// May reports whether the principal of ctx has every permission in demands. Unlike Ask, it does not audit a denial.
func May(ctx context.Context, a Authorizer, demands []Demand) bool {
	p := FromContext(ctx)
	for _, d := range demands {
		if a.Allow(ctx, p, d.Action, d.Resource) != nil {
			return false
		}
	}
	return true
}

// AskAny is like Ask, but any one of the permissions suffices. It returns nil if demands is empty.
func AskAny(ctx context.Context, a Authorizer, demands []Demand) error {
	if len(demands) < 2 {
		return Ask(ctx, a, demands)
	}

	// Try this node's copy of the rules first: confirming a denial costs a round trip to the leader.
	for _, ctx := range []context.Context{Unconfirmed(ctx), ctx} {
		for i := range demands {
			if May(ctx, a, demands[i:i+1]) {
				return nil
			}
		}
	}
	return Ask(ctx, a, demands[:1])
}

type unconfirmedKey struct{}

// Unconfirmed returns a context whose permission checks use only this node's copy of the rules. Normally
// a node confirms that its copy is current before it denies a request, which is too slow for checking
// many names.
func Unconfirmed(ctx context.Context) context.Context {
	return context.WithValue(ctx, unconfirmedKey{}, true)
}

// IsUnconfirmed reports whether ctx is derived from Unconfirmed.
func IsUnconfirmed(ctx context.Context) bool { return ctx.Value(unconfirmedKey{}) != nil }
