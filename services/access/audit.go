package access

import (
	"context"

	"nekoq/services/access/policy"
	"nekoq/services/auth"
)

// auditFunc is the callback of OnNoted.
type auditFunc = func(p auth.Principal, kind, name, action string, err error)

// OnNoted registers f to audit denials and sensitive reads. kind and name identify the resource as rules
// do. err is nil if the request was served.
func (s *Service) OnNoted(f func(p auth.Principal, kind, name, action string, err error)) {
	s.onAudit.Store((*auditFunc)(&f))
}

// Note implements auth.Witness.
func (s *Service) Note(p auth.Principal, d auth.Demand, err error) {
	f := s.onAudit.Load()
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

// auditFailedLogin records a failed login or an invalid credential. user must be "" unless that user exists.
func (s *Service) auditFailedLogin(ctx context.Context, user, addr string, err error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	if caller := auth.FromContext(ctx); caller.Door != "internal" {
		p.Door, p.Request = caller.Door, caller.Request
	}
	s.Note(p, auth.Demand{Action: "log-in", Resource: auth.Resource{Service: "auth", Kind: "users", Name: user}}, err)
}
