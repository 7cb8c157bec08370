package access

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// CookieName is the name of the session cookie.
const CookieName = "nekoq_session"

// Identify authenticates the value of an Authorization header: "Bearer TOKEN", "Basic …", or a bare
// token. The token may be a session token, an API token or an access token. With Basic, a service account
// sends its key and secret as user and password.
//
// The caller is anonymous if credential is empty or authentication is disabled.
func (s *Service) Identify(ctx context.Context, credential, addr string) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	d := s.store.directory()
	if d != nil && !d.Enabled {
		return s.authenticator.admitUnchecked(p), nil
	}
	if credential == "" {
		return p, nil
	}
	if d == nil {
		return p, errs.New(errs.Unavailable, "the node is starting")
	}

	scheme, rest, _ := strings.Cut(credential, " ")
	if strings.EqualFold(scheme, "Basic") {
		plain, err := base64.StdEncoding.DecodeString(strings.TrimSpace(rest))
		user, password, ok := strings.Cut(string(plain), ":")
		if err != nil || !ok {
			return p, errs.New(errs.Unauthenticated, "Authorization: Basic requires base64-encoded user:password")
		}
		if _, _, isToken := credentials.SplitToken(password); isToken {
			return s.authenticator.identifyByTokenOrPassword(ctx, user, password, addr)
		}
		return s.authenticator.identifyByPassword(ctx, user, password, addr)
	}
	if strings.EqualFold(scheme, "Bearer") {
		credential = strings.TrimSpace(rest)
	}

	p, err := s.authenticator.identifyByToken(ctx, credential, addr)
	if errs.Has(err, errs.Unauthenticated) {
		s.auditor.recordFailedLogin(ctx, "", addr, err)
	}
	return p, err
}

// authenticator verifies tokens, passwords and service account keys.
type authenticator struct {
	store       *store
	clusterKeys *clusterKeys
	sessionKey  *sessionKey
	passwords   *credentials.Passwords
	auditor     *auditor
	clock       clock.Clock
	log         *slog.Logger

	cache             basicAuthCache
	inFlight          singleflight.Group // see checkPasswordOnce
	failureLog        rate.Sometimes     // a client may repeat a wrong secret without a pause
	admittedUnchecked atomic.Bool        // see admitUnchecked
}

// identifyByTokenOrPassword handles a password that is shaped like a token. It usually is one, because MQTT
// and some other clients can send a token in no other way.
func (a *authenticator) identifyByTokenOrPassword(ctx context.Context, user, password, addr string) (auth.Principal, error) {
	p, tokenErr := a.identifyByToken(ctx, password, addr)
	if !errs.Has(tokenErr, errs.Unauthenticated) {
		return p, tokenErr
	}
	if user == "" {
		a.auditor.recordFailedLogin(ctx, "", addr, tokenErr)
		return p, tokenErr
	}

	p, err := a.identifyByPassword(ctx, user, password, addr)
	if errs.Has(err, errs.Unauthenticated) || errs.Has(err, errs.TooManyRequests) {
		return p, tokenErr
	}
	return p, err
}

func (a *authenticator) identifyByToken(ctx context.Context, credential, addr string) (auth.Principal, error) {
	p, d := auth.Principal{Name: auth.Anonymous, Addr: addr}, a.store.directory()
	perms, verified, ok := d.Identify(credential, a.sessionKey.get(d), a.clock.Now())
	if !ok { // the token may be too new for this node's copy
		newest, err := a.store.directoryForLogin(ctx)
		if err != nil {
			return p, err
		}
		if newest.Enabled {
			perms, verified, ok = newest.Identify(credential, a.sessionKey.get(newest), a.clock.Now())
		}
	}
	if !ok {
		return p, errs.New(errs.Unauthenticated, "the token or session is not valid: it was revoked, has expired or belongs to another cluster")
	}
	p.Name, p.Shown = perms.Name, verified
	return p, nil
}

// IdentifyRequest is Identify for an HTTP request. An invalid session cookie is ignored, so that the
// browser can log in again.
func (s *Service) IdentifyRequest(r *http.Request) (auth.Principal, error) {
	credential := cmp.Or(r.Header.Get("Authorization"), r.Header.Get("X-Token"))
	if credential == "" {
		credential = TokenInQuery(r.URL)
	}
	if credential != "" {
		return s.Identify(r.Context(), credential, r.RemoteAddr)
	}

	cookie, err := r.Cookie(CookieName)
	if err != nil || cookie.Value == "" {
		return auth.Principal{Name: auth.Anonymous, Addr: r.RemoteAddr}, nil
	}
	p, err := s.Identify(r.Context(), cookie.Value, r.RemoteAddr)
	if errs.Has(err, errs.Unauthenticated) {
		return auth.Principal{Name: auth.Anonymous, Addr: r.RemoteAddr}, nil
	}
	return p, err
}

// QueryToken is the query parameter that carries the token of a client that cannot set headers (RFC 6750,
// section 2.3).
const QueryToken = "access_token"

// TokenInQuery returns the token in u's query, or "". It removes the token from u, so that later handlers
// cannot see or log it.
func TokenInQuery(u *url.URL) string {
	if !strings.Contains(u.RawQuery, QueryToken+"=") {
		return ""
	}
	token, rest := "", []string(nil)
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		if value, ok := strings.CutPrefix(pair, QueryToken+"="); ok {
			token, _ = url.QueryUnescape(value)
			continue
		}
		rest = append(rest, pair)
	}
	u.RawQuery = strings.Join(rest, "&")
	return token
}

// basicAuthCache caches successful password checks for basicAuthTTL. Applications send their password
// with each request, and a check costs 75 ms.
type basicAuthCache struct {
	mu      sync.Mutex
	entries map[basicAuthKey]time.Time // when each expires
}

const (
	basicAuthTTL        = time.Minute
	maxBasicAuthEntries = 10_000
)

// basicAuthKey identifies a password check. It covers the stored hash, so a password change invalidates the entry.
type basicAuthKey [sha256.Size]byte

func newBasicAuthKey(user string, hash []byte, password string) basicAuthKey {
	return sha256.Sum256([]byte(user + "\x00" + string(hash) + "\x00" + password))
}

func (c *basicAuthCache) has(key basicAuthKey, now time.Time) bool {
	c.mu.Lock()
	expires, cached := c.entries[key]
	c.mu.Unlock()
	return cached && now.Before(expires)
}

// add records a successful check. It empties a full cache first.
func (c *basicAuthCache) add(key basicAuthKey, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || len(c.entries) >= maxBasicAuthEntries {
		c.entries = map[basicAuthKey]time.Time{}
	}
	c.entries[key] = now.Add(basicAuthTTL)
}

func (a *authenticator) identifyByPassword(ctx context.Context, user, password, addr string) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	if strings.HasPrefix(user, credentials.KeyPrefix) {
		key, err := a.checkKey(ctx, user, password, nil, addr)
		if err != nil {
			return p, err
		}
		p.Name = key.Account
		p.Shown = auth.Shown{Revision: math.MaxUint64, By: credentials.ByKey + "/" + key.ID}
		return p, nil
	}

	d := a.store.directory()
	now := a.clock.Now()
	u, known := d.Who(user, "" /* token */, now)
	if known {
		key := newBasicAuthKey(user, u.Hash, password)

		// A paused address must not go on guessing against the cache.
		if a.cache.has(key, now) && u.MayComeFrom(addr) && a.passwords.Guesses.Check(user, addr, now) == nil {
			p.Name = user
			p.Shown = auth.Shown{Revision: d.Revision}
			return p, nil
		}
		defer func() {
			if p.Name == user {
				a.cache.add(key, now)
			}
		}()
	}

	revision, err := a.checkPasswordOnce(ctx, d.Revision, user, password, addr)
	if err != nil {
		return p, err
	}
	p.Name = user
	p.Shown = auth.Shown{Revision: revision}
	return p, nil
}

// CheckKey verifies a key's secret and returns the name of its service account. It is for listeners with
// their own login protocol.
func (s *Service) CheckKey(ctx context.Context, id, secret, addr string) (account string, err error) {
	key, err := s.authenticator.checkKey(ctx, id, secret, nil, addr)
	if err != nil {
		return "", err
	}
	return key.Account, nil
}

// checkPasswordOnce shares one check among identical concurrent logins from one host, as when an
// application opens many connections. Callers that saw different auth revisions do not share, because the
// password may have changed. It returns the auth revision at which the password was valid.
func (a *authenticator) checkPasswordOnce(ctx context.Context, seenRevision uint64, user, password, addr string) (uint64, error) {
	check := func() (any, error) {
		d, _, err := a.checkPassword(ctx, user, password, addr)
		if err != nil {
			return uint64(0), err
		}
		return d.Revision, nil
	}

	revision, err, shared := a.inFlight.Do(fmt.Sprintf("%d %q %q %s", seenRevision, user, password, policy.AddressOf(addr)), check)
	if shared && ctx.Err() == nil && (errs.Has(err, errs.Canceled) || errs.Has(err, errs.DeadlineExceeded)) {
		revision, err = check() // the caller that ran the shared check was canceled
	}
	return revision.(uint64), err
}

// electionWait is how long a login waits for a leader. Clients consider a server dead if its handshake
// takes more than 2 s.
const electionWait = time.Second

// directoryForLogin is linearizableDirectory, but gives up after electionWait if this node knows no leader.
func (st *store) directoryForLogin(ctx context.Context) (*accesstable.Directory, error) {
	if !st.hasLeader() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, electionWait)
		defer cancel()
	}
	return st.linearizableDirectory(ctx)
}

// checkPassword verifies a password, with throttling, and returns the directory that it used and the
// user. If the leader is unreachable, it falls back to this node's copy, which can confirm a password
// but may be too old to reject one.
func (a *authenticator) checkPassword(ctx context.Context, user, password, addr string) (*accesstable.Directory, *accesstable.Rights, error) {
	if err := a.passwords.Guesses.Check(user, addr, a.clock.Now()); err != nil {
		return nil, nil, err // avoid the round trip to the leader
	}
	d, unconfirmed := a.store.directoryForLogin(ctx)
	if unconfirmed != nil {
		if d = a.store.directory(); d == nil || !errs.From(unconfirmed).Retryable() {
			return nil, nil, unconfirmed
		}
	}

	u, ok := d.Who(user, "" /* token */, a.clock.Now())
	attempt := credentials.Attempt{User: user, Addr: addr, Password: password}
	if ok && u.MayComeFrom(addr) {
		attempt.Hash = u.Hash
	}
	renew, err := a.passwords.LogIn(ctx, attempt, a.clock.Now())
	if err != nil {
		if !ok {
			user = "" // do not log an unknown name: it may be a password typed into the wrong field
		}
		a.failureLog.Do(func() { a.log.Info("login failed", "user", user, "from", addr, "error", err) })
		if errs.Has(err, errs.Unauthenticated) {
			a.auditor.recordFailedLogin(ctx, user, addr, err)
			err = cmp.Or(unconfirmed, err)
		}
		return nil, nil, err
	}
	if renew {
		a.upgradeHash(ctx, u, password)
	}
	return d, u, nil
}

// admitUnchecked marks a caller whose credentials are ignored because authentication is disabled, or
// because a joining node has no state yet. Run asks it to reconnect once authentication is enabled.
func (a *authenticator) admitUnchecked(p auth.Principal) auth.Principal {
	if !a.admittedUnchecked.Load() {
		a.admittedUnchecked.Store(true)
	}
	p.Shown.Unasked = true
	return p
}
