package access

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// CookieName is where browsers keep their session.
const CookieName = "nekoq_session"

// Identify says who shows something: "Bearer TOKEN", "Basic …" with user and password, or a token
// alone, as in the header Authorization. A token is a session, a token of a user or an access token; a
// service account may show key and secret in place of user and password. Nothing shown is anonymous.
// While identities are off, everybody is.
func (s *Service) Identify(ctx context.Context, shown, addr string) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	d := s.directory()
	if d != nil && !d.Enabled {
		return s.admitUnchecked(p), nil
	}
	if shown == "" {
		return p, nil
	}
	if d == nil {
		return p, errs.New(errs.Unavailable, "the node is starting")
	}

	scheme, rest, _ := strings.Cut(shown, " ")
	if strings.EqualFold(scheme, "Basic") {
		plain, err := base64.StdEncoding.DecodeString(strings.TrimSpace(rest))
		user, password, ok := strings.Cut(string(plain), ":")
		if err != nil || !ok {
			return p, errs.New(errs.Unauthenticated, "Authorization: Basic requires base64-encoded user:password")
		}
		if _, _, isToken := credentials.SplitToken(password); isToken {
			return s.Identify(ctx, password, addr) // MQTT and some other clients have no other place for it
		}
		return s.identifyByPassword(ctx, user, password, addr)
	}
	if strings.EqualFold(scheme, "Bearer") {
		shown = strings.TrimSpace(rest)
	}

	rights, by, ok := d.Identify(shown, s.SessionKey(d), s.clock.Now())
	if !ok { // it may have been made a moment ago, on another node
		newest, err := s.newestForLogIn(ctx)
		if err != nil {
			return p, err
		}
		if newest.Enabled {
			rights, by, ok = newest.Identify(shown, s.SessionKey(newest), s.clock.Now())
		}
	}
	if !ok {
		err := errs.New(errs.Unauthenticated, "the token or session is not valid: it was revoked, has expired or belongs to another cluster")
		s.noteLogIn(ctx, "", addr, err)
		return p, err
	}
	p.Name, p.Shown = rights.Name, by
	return p, nil
}

// IdentifyRequest is Identify for an HTTP request. The session of a browser that has ended counts as
// nothing shown, so that it can log in.
func (s *Service) IdentifyRequest(r *http.Request) (auth.Principal, error) {
	shown := r.Header.Get("Authorization")
	if shown == "" {
		shown = r.Header.Get("X-Token")
	}
	if shown == "" {
		shown = TokenInQuery(r.URL)
	}
	if shown != "" {
		return s.Identify(r.Context(), shown, r.RemoteAddr)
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

// QueryToken is the query parameter that has a token, for who can set no header (RFC 6750, 2.3).
const QueryToken = "access_token"

// TokenInQuery takes the token out of a request's query, so that nothing behind it sees one or logs
// it; "" where there is none.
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

// basicLogins remembers for a minute whose password was right: programs send it with each request,
// and a check costs 75 ms.
type basicLogins struct {
	mu       sync.Mutex
	known    map[[sha256.Size]byte]time.Time
	checking singleflight.Group
}

const (
	rememberBasic = time.Minute
	maxBasic      = 10_000
)

func (s *Service) identifyByPassword(ctx context.Context, user, password, addr string) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	if strings.HasPrefix(user, credentials.KeyPrefix) {
		key, err := s.checkKey(ctx, user, password, nil, addr)
		if err == nil {
			p.Name, p.Shown = key.Account, auth.Shown{Revision: math.MaxUint64, By: credentials.ByKey + "/" + key.ID}
		}
		return p, err
	}

	d, now := s.directory(), s.clock.Now()
	u, known := d.Who(user, "", now)
	if known {
		// The hash is part of it: another password ends what is remembered.
		key := sha256.Sum256([]byte(user + "\x00" + string(u.Hash) + "\x00" + password))
		s.basic.mu.Lock()
		until, right := s.basic.known[key]
		s.basic.mu.Unlock()
		if right && now.Before(until) && u.MayComeFrom(addr) {
			p.Name, p.Shown = user, auth.Shown{Revision: d.Revision}
			return p, nil
		}
		defer func() {
			if p.Name != user {
				return
			}
			s.basic.mu.Lock()
			defer s.basic.mu.Unlock()
			if s.basic.known == nil || len(s.basic.known) >= maxBasic {
				s.basic.known = map[[sha256.Size]byte]time.Time{}
			}
			s.basic.known[key] = now.Add(rememberBasic)
		}()
	}

	revision, err := s.checkPasswordOnce(ctx, d.Revision, user, password, addr)
	if err != nil {
		return p, err
	}
	p.Name, p.Shown = user, auth.Shown{Revision: revision}
	return p, nil
}

// CheckKey gives the service account of a key whose secret is right, for a door with log-ins of its own.
func (s *Service) CheckKey(ctx context.Context, id, secret, addr string) (account string, err error) {
	key, err := s.checkKey(ctx, id, secret, nil, addr)
	if err != nil {
		return "", err
	}
	return key.Account, nil
}

// checkPasswordOnce has equal log-ins from one host share a check, as when a program opens many
// connections. Who has seen a later auth revision does not share it: the password may have changed.
// It gives the revision at which the password was right.
func (s *Service) checkPasswordOnce(ctx context.Context, seen uint64, user, password, addr string) (uint64, error) {
	check := func() (any, error) {
		d, _, err := s.checkPassword(ctx, user, password, addr)
		if err != nil {
			return uint64(0), err
		}
		return d.Revision, nil
	}

	revision, err, shared := s.basic.checking.Do(fmt.Sprintf("%d %q %q %s", seen, user, password, policy.AddressOf(addr)), check)
	if shared && ctx.Err() == nil && (errs.Has(err, errs.Canceled) || errs.Has(err, errs.DeadlineExceeded)) {
		revision, err = check() // the first one has left
	}
	return revision.(uint64), err
}

// electionWait is how long a log-in waits for a leader. Clients give a server 2 s to greet them, and
// take it for dead after that.
const electionWait = time.Second

// newestForLogIn is newest, but gives up early while this node knows no leader.
func (s *Service) newestForLogIn(ctx context.Context) (*accesstable.Directory, error) {
	if r := s.replica.Load(); r != nil {
		if leader, _ := (*r).Leader(); leader == "" {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, electionWait)
			defer cancel()
		}
	}
	return s.newest(ctx)
}

// checkPassword refuses a wrong password, and one that comes too often.
func (s *Service) checkPassword(ctx context.Context, user, password, addr string) (*accesstable.Directory, *accesstable.Rights, error) {
	if err := s.passwords.Guesses.Check(user, addr, s.clock.Now()); err != nil {
		return nil, nil, err // before a read that costs a round
	}
	d, err := s.newestForLogIn(ctx)
	if err != nil {
		if d = s.directory(); d == nil || !errs.From(err).Retryable() {
			return nil, nil, err
		}
	}

	u, ok := d.Who(user, "", s.clock.Now())
	attempt := credentials.Attempt{User: user, Addr: addr, Password: password}
	if ok && u.MayComeFrom(addr) {
		attempt.Hash = u.Hash
	}
	renew, err := s.passwords.LogIn(ctx, attempt, s.clock.Now())
	if err != nil {
		if !ok {
			user = "" // people mistake the fields, and no password is to be kept
		}
		s.log.Info("login failed", "user", user, "from", addr, "error", err)
		if errs.Has(err, errs.Unauthenticated) {
			s.noteLogIn(ctx, user, addr, err)
		}
		return nil, nil, err
	}
	if renew {
		s.renewHash(ctx, u, password)
	}
	return d, u, nil
}

// admitUnchecked marks a caller whose credentials are ignored because authentication is disabled, or
// because a joining node has no state yet. Run asks it to reconnect once authentication is enabled.
func (s *Service) admitUnchecked(p auth.Principal) auth.Principal {
	if !s.admittedUnchecked.Load() {
		s.admittedUnchecked.Store(true)
	}
	p.Shown.Unasked = true
	return p
}
