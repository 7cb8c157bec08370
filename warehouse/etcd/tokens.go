package etcd

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
)

// In etcd a token expires some time after its last use, and some clients never log in again. Our token
// has a signed initial expiry, which every node honours. A node at which the token is used extends that
// expiry in its own memory.

// tokenExpiries holds the extended expiry of each token that was used at this node.
type tokenExpiries struct {
	mu         sync.Mutex
	expiry     map[string]time.Time
	lastPruned time.Time
}

// maxTokenExpiries bounds the memory of tokenExpiries. Further tokens keep their signed expiry.
const maxTokenExpiries = 100_000

// renew reports whether token is still valid and, if so, extends its expiry to now + ttl.
func (t *tokenExpiries) renew(token string, signedExpiry, now time.Time, ttl time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	expiry, known := t.expiry[token]
	if !now.Before(signedExpiry) && !now.Before(expiry) {
		return false
	}

	if now.Sub(t.lastPruned).Abs() > time.Minute {
		maps.DeleteFunc(t.expiry, func(_ string, expiry time.Time) bool { return expiry.Before(now) })
		t.lastPruned = now
	}
	if t.expiry == nil {
		t.expiry = map[string]time.Time{}
	}
	if known || len(t.expiry) < maxTokenExpiries {
		t.expiry[token] = now.Add(ttl)
	}
	return true
}

// keepAliveKey marks the context of a keep-alive stream. Such a stream accepts an expired etcd login
// token on any node, because Patroni does not log in again for keep-alives, and would demote its primary.
type keepAliveKey struct{}

// identifyToken is like Directory.Identify, but applies the sliding expiry to tokens that Authenticate issued.
func (s *Door) identifyToken(ctx context.Context, users *accesstable.Directory, token string) (*accesstable.Rights, auth.Shown, bool) {
	now := s.clock.Now()
	session, isSession := credentials.Open(s.sessionKey(users), credentials.ForDoors, token, time.Time{})
	loginMethod, _ := credentials.SplitBy(session.By)
	if !isSession || loginMethod != "" && loginMethod != credentials.ByKey {
		permissions, credential, ok := users.Identify(token, s.sessionKey(users), now)
		if loginMethod == credentials.ByUser { // this token only passes a certificate's user on from the gateway
			credential.Until, credential.SessionKey = 0, 0
		}
		return permissions, credential, ok
	}

	credential := auth.Shown{Revision: session.Revision, By: session.By, SessionKey: credentials.SessionKeyID(s.sessionKey(users))}
	permissions, ok := users.Again(session.User, credential, now)
	return permissions, credential, ok &&
		(s.tokenExpiries.renew(token, session.Until, now, s.cfg.AuthTokenTTL) || ctx.Value(keepAliveKey{}) != nil)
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
	case acc.credential.SessionKey == 0 || acc.credential.SessionKey == credentials.SessionKeyID(s.sessionKey(users)):
		return nil
	case acc.credential.Until == 0:
		return errSigningKeyRotated
	}
	return rpctypes.ErrGRPCInvalidAuthToken
}

// tokenCheckInterval is how often the token of an idle stream is checked.
const tokenCheckInterval = time.Second

// cancelOnInvalidToken starts a goroutine that cancels a stream as soon as checkToken fails. The
// goroutine ends with ctx.
func (s *Door) cancelOnInvalidToken(ctx context.Context, acc access, cancel context.CancelCauseFunc) {
	if !acc.endsWithToken() && !acc.credential.IsSigned() {
		return
	}

	tick := s.clock.NewTicker(tokenCheckInterval)
	go func() {
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C():
			}

			if err := s.checkToken(&acc); err != nil {
				cancel(err)
			}
		}
	}()
}

// sessionKey returns the key that signs login tokens.
func (s *Door) sessionKey(users *accesstable.Directory) []byte {
	if s.deps.SessionKey == nil {
		return users.Secret
	}
	return s.deps.SessionKey(users)
}
