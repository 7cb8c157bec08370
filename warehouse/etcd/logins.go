package etcd

import (
	"context"
	"maps"
	"sync"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
)

// etcd's token ends some time after its last use, and some clients never log in again. Ours has its
// first end signed into it, for all nodes, and a node at which it is used puts that end off.

// tokenEnds are the ends that this node has put off.
type tokenEnds struct {
	mu     sync.Mutex
	until  map[string]time.Time
	pruned time.Time
}

// maxTokenEnds bounds the memory. Further tokens keep their first end.
const maxTokenEnds = 100_000

// renew tells whether a token still counts, and has it count for ttl from now then.
func (t *tokenEnds) renew(token string, signed, now time.Time, ttl time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	until, known := t.until[token]
	if !now.Before(signed) && !now.Before(until) {
		return false
	}

	if now.Sub(t.pruned).Abs() > time.Minute {
		maps.DeleteFunc(t.until, func(_ string, until time.Time) bool { return until.Before(now) })
		t.pruned = now
	}
	if t.until == nil {
		t.until = map[string]time.Time{}
	}
	if known || len(t.until) < maxTokenEnds {
		t.until[token] = now.Add(ttl)
	}
	return true
}

// keepAliveKey marks the context of keep-alives. They take a token of this door after its end too,
// on any node: Patroni does not log in again for them, and would give up its primary.
type keepAliveKey struct{}

// identifyToken is Directory.Identify, but for the end of this door's own tokens.
func (s *Door) identifyToken(ctx context.Context, a *accesstable.Directory, token string) (*accesstable.Rights, auth.Shown, bool) {
	now := s.clock.Now()
	session, sealed := credentials.Open(s.sessionKey(a), credentials.ForDoors, token, time.Time{})
	if !sealed || session.By != "" {
		return a.Identify(token, s.sessionKey(a), now)
	}

	shown := auth.Shown{Revision: session.Revision}
	rights, ok := a.Again(session.User, shown, now)
	return rights, shown, ok && (s.tokenEnds.renew(token, session.Until, now, s.cfg.AuthTokenTTL) || ctx.Value(keepAliveKey{}) != nil)
}

func (s *Door) sessionKey(a *accesstable.Directory) []byte {
	if s.deps.SessionKey == nil {
		return a.Secret
	}
	return s.deps.SessionKey(a)
}
