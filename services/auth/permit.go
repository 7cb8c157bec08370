package auth

import (
	"context"

	"nekoq/services/command"
)

// Permit holds the permissions that a waiting request must keep. The guard of a request fails after any
// change of users or roles, so whoever acts for it later checks its Permit and takes a new guard.
//
// A nil Permit allows everything.
type Permit struct {
	policy  Policy
	caller  context.Context
	demands []Demand
	granted *Grants        // what the handler has checked itself
	issued  *command.Guard // the guard with which the request began
}

// NewPermit returns the Permit of the caller in ctx, for demands and all that its Granted collects. It
// returns nil if policy is nil.
func NewPermit(ctx context.Context, policy Policy, demands []Demand) *Permit {
	if policy == nil {
		return nil
	}

	caller := FromContext(ctx)
	p := &Permit{policy: policy, demands: demands, granted: caller.Granted, issued: caller.Guard}
	caller.Granted = nil
	p.caller = Unconfirmed(NewContext(ctx, caller))
	return p
}

// Check returns the denial if the caller has lost a permission or its login, by this node's rules.
func (p *Permit) Check() error {
	if p == nil || p.policy.IsOff() {
		return nil
	}
	return Ask(p.caller, p.policy, append(p.granted.Demands(), p.demands...))
}

// Guard returns the condition that the present rules still hold. Take it before Check.
func (p *Permit) Guard() *command.Guard {
	if p == nil {
		return nil
	}
	return p.policy.Guard()
}

// Outdated reports whether err is the failure of a Guard.
func (p *Permit) Outdated(err error) bool { return p != nil && p.policy.Outdated(err) }

// Submit calls propose with a new guard in place of the request's, until that holds or the caller is denied.
// A guard that the handler has chosen is passed on as it is.
func (p *Permit) Submit(guard *command.Guard, propose func(*command.Guard) error) error {
	if p == nil || guard != p.issued {
		return propose(guard)
	}

	for {
		guard = p.Guard()
		if err := p.Check(); err != nil {
			return err
		}
		if err := propose(guard); !p.Outdated(err) {
			return err
		}
	}
}
