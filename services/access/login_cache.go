package access

import (
	"sync/atomic"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
)

// loginHorizon is how far ahead a login is checked, and so how long the result is reused at most.
const loginHorizon = 10 * time.Second

// CacheLogin returns a quick test of p's login, for a listener that must check it for each message. True means
// that the login holds now. False decides nothing, and the caller must ask Allow. The function is safe for
// concurrent use.
func (s *Service) CacheLogin(p auth.Principal) (holds func() bool) {
	c := &loginCache{store: s.store, authorizer: s.authorizer, principal: p}
	return c.holds
}

// loginCache remembers that a login is valid. Only a new directory or an expiry ends a login, and none
// becomes valid by waiting. So one that is valid at a later time is valid until then, under the same directory.
type loginCache struct {
	store      *store
	authorizer *authorizer
	principal  auth.Principal
	proof      atomic.Pointer[loginProof]
}

type loginProof struct {
	directory *accesstable.Directory
	until     int64 // Unix nanoseconds, as expiries are
}

func (c *loginCache) holds() bool {
	d := c.store.directory()
	if d == nil || !d.Enabled {
		return false
	}
	now := c.authorizer.clock.Now()
	if proof := c.proof.Load(); proof != nil && proof.directory == d && now.UnixNano() <= proof.until {
		return true
	}

	// An anonymous login depends on the rules too. A session can end without a new directory, when this node
	// becomes able to decrypt the session key.
	p := &c.principal
	isAnonymous := p.Name == "" || p.Name == auth.Anonymous
	hasFallbackKey := p.Shown.SessionKey != 0 && c.authorizer.sessionKey.isFallback(d)
	if isAnonymous || hasFallbackKey {
		return false
	}

	until := now.Add(loginHorizon)
	if _, err := c.authorizer.permissionsAt(d, p, until); err != nil {
		return false
	}
	c.proof.Store(&loginProof{directory: d, until: until.UnixNano()})
	return true
}
