package etcd

import (
	"context"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/internal/leader"
	"nekoq/internal/share"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
)

// In etcd a token expires some time after its last use, and some clients never log in again. Our token
// has a signed initial expiry, which every node honours. A node at which the token is used extends that
// expiry in its own memory.

// login is a token from Authenticate whose signature has been verified.
type login struct {
	user       string
	credential auth.Shown
	expiry     time.Time // the signed expiry, or a later one if the token was used
}

// loginCache holds the logins that were used at this node, by token.
type loginCache struct {
	mu         sync.Mutex
	logins     map[string]login
	byUser     share.Counter
	lastPruned time.Time
}

// maxCachedLogins bounds the memory of loginCache. Further tokens keep their signed expiry, unless their
// user has few.
const maxCachedLogins = 100_000

func (c *loginCache) get(token string) (login, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l, ok := c.logins[token]
	return l, ok
}

// renew reports whether l has not expired and, if so, stores it with an expiry of at least now + ttl.
func (c *loginCache) renew(token string, l login, now time.Time, ttl time.Duration) bool {
	if !now.Before(l.expiry) {
		return false
	}
	if extended := now.Add(ttl); extended.After(l.expiry) {
		l.expiry = extended
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.lastPruned).Abs() > time.Minute {
		c.prune(now)
	}
	if c.logins == nil {
		c.logins = map[string]login{}
	}
	if _, known := c.logins[token]; known || c.byUser.Acquire(maxCachedLogins, l.user, 1) {
		c.logins[token] = l
	}
	return true
}

// prune removes the expired logins. The caller holds c.mu.
func (c *loginCache) prune(now time.Time) {
	for token, l := range c.logins {
		if l.expiry.Before(now) {
			delete(c.logins, token)
			c.byUser.Release(l.user, 1)
		}
	}
	c.lastPruned = now
}

// keepAliveKey marks the context of a keep-alive stream. Such a stream accepts an expired etcd login
// token on any node, because Patroni does not log in again for keep-alives, and would demote its primary.
type keepAliveKey struct{}

// identifyToken is like Directory.Identify, but applies the sliding expiry to tokens that Authenticate
// issued. It verifies the signature of such a token once, and all else for each request.
func (s *Door) identifyToken(ctx context.Context, users *accesstable.Directory, token string) (*accesstable.Rights, auth.Shown, bool) {
	now, key := s.clock.Now(), s.deps.SessionKey(users)
	keyID := credentials.SessionKeyID(key)

	l, cached := s.logins.get(token)
	if !cached || l.credential.SessionKey != keyID {
		session, isSession := credentials.Open(key, credentials.ForDoors, token, time.Time{})
		loginMethod, _ := credentials.SplitBy(session.By)
		if !isSession || (loginMethod != "" && loginMethod != credentials.ByKey) {
			permissions, credential, ok := users.Identify(token, key, now)
			if loginMethod == credentials.ByUser { // this token only passes a certificate's user on from the gateway
				credential.Until, credential.SessionKey = 0, 0
			}
			return permissions, credential, ok
		}
		l = login{session.User, auth.Shown{Revision: session.Revision, By: session.By, SessionKey: keyID}, session.Until}
	}

	permissions, ok := users.Again(l.user, l.credential, now)
	return permissions, l.credential, ok && ((l.credential.Revision >= users.TimedFrom && s.logins.renew(token, l, now, s.cfg.AuthTokenTTL)) || ctx.Value(keepAliveKey{}) != nil)
}

// endsWithToken reports whether the caller's streams end when its credential becomes invalid. That is so
// for a token, an access token, a session of another listener and a service account key. As in etcd, it
// is not so for a password login at this listener.
func (acc access) endsWithToken() bool {
	return acc.credential.Token != "" || acc.credential.Until != 0 || strings.HasPrefix(acc.credential.By, credentials.ByKey)
}

// errSigningKeyRotated ends the streams of a login at this listener. Its code makes clients reopen them,
// and log in again with their password to do so.
var errSigningKeyRotated = status.Error(codes.Unavailable, "a key rotation invalidated the token; authenticate again")

// checkToken returns an error if the caller's token has been revoked or has expired, or its signing key
// was rotated, since acc was resolved.
func (s *Door) checkToken(acc *access) error {
	if !acc.endsWithToken() && !acc.credential.IsSigned() {
		return nil
	}
	users := s.localAuth()
	if !users.Enabled {
		return nil
	}

	if acc.endsWithToken() {
		if _, ok := users.Again(acc.user, acc.credential, s.clock.Now()); !ok {
			return rpctypes.ErrGRPCInvalidAuthToken
		}
	}
	switch {
	case acc.credential.SessionKey == 0 || acc.credential.SessionKey == credentials.SessionKeyID(s.deps.SessionKey(users)):
		return nil
	case acc.credential.Until == 0:
		return errSigningKeyRotated
	}
	return rpctypes.ErrGRPCInvalidAuthToken
}

// accessCheckInterval is how often the caller of an idle stream or a waiting call is checked.
const accessCheckInterval = 500 * time.Millisecond

// cancelWhenDenied starts a goroutine that cancels a wait as soon as checkToken fails, or check does after
// a change of users or roles. The goroutine ends with ctx.
func (s *Door) cancelWhenDenied(ctx context.Context, acc access, cancel context.CancelCauseFunc, check func(access) error) {
	if acc.user == "" {
		return
	}

	go leader.Every(ctx, s.clock, accessCheckInterval, func() {
		err := s.checkToken(&acc)
		if users := s.localAuth(); err == nil && users.Revision != acc.authRevision {
			acc = acc.refreshed(users, s.clock.Now())
			err = check(acc)
		}
		if err != nil {
			cancel(err)
		}
	})
}
