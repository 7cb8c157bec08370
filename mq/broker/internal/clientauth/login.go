package clientauth

import (
	"context"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

// loginCacher is a policy that can confirm a login without a full check. See access.Service.CacheLogin.
type loginCacher interface {
	CacheLogin(p auth.Principal) (holds func() bool)
}

// loginCheck returns a function that reports whether p is still logged in. It runs twice for each
// message of a producer: after the read and before the acknowledgement.
func (a *Control) loginCheck(p auth.Principal) func() bool {
	permit := auth.NewPermit(auth.NewContext(context.Background(), p), a.policy, []auth.Demand{auth.LoggedIn()})
	check := func() bool { return !errs.Has(permit.Check(), errs.Unauthenticated) }

	cacher, ok := a.policy.(loginCacher)
	if !ok {
		return check
	}
	holds := cacher.CacheLogin(p)
	return func() bool { return holds() || check() }
}
