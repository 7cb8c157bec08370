package access

import (
	"context"
	"sync/atomic"

	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

// auditFunc is the callback of OnNoted.
type auditFunc = func(p auth.Principal, kind, name, action string, err error)

// OnNoted registers f to audit denials and sensitive reads. kind and name identify the resource as rules
// do. err is nil if the request was served.
func (s *Service) OnNoted(f func(p auth.Principal, kind, name, action string, err error)) {
	s.auditor.onAudit.Store((*auditFunc)(&f))
}

// Note implements auth.Witness.
func (s *Service) Note(p auth.Principal, d auth.Demand, err error) { s.auditor.record(p, d, err) }

// auditor passes events to the audit log. It drops them until a callback is registered.
type auditor struct {
	onAudit atomic.Pointer[auditFunc]
}

func (a *auditor) record(p auth.Principal, d auth.Demand, err error) {
	f := a.onAudit.Load()
	if f == nil {
		return
	}
	kind, names := policy.OfDemand(d)
	name := names.String()
	if name == "*" {
		name = ""
	}
	(*f)(p, kind, name, string(d.Action), err)
}

// recordFailedLogin records a failed login or an invalid credential. user must be "" unless that user exists.
func (a *auditor) recordFailedLogin(ctx context.Context, user, addr string, err error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	if caller := auth.FromContext(ctx); caller.Door != "internal" {
		p.Door = caller.Door
		p.Request = caller.Request
	}
	a.record(p, auth.Demand{Action: "log-in", Resource: auth.Resource{Service: "auth", Kind: "users", Name: user}}, err)
}
