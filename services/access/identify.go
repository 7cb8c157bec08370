package access

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"

	"nekoq/services/access/credentials"
	"nekoq/services/auth"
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
		return s.IdentifyByPassword(ctx, user, password, addr)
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

// IdentifyByPassword is Identify for a protocol that sends the user name and the password apart. Joined as
// Basic credentials, a name such as a MAC address would be cut at its first colon.
func (s *Service) IdentifyByPassword(ctx context.Context, user, password, addr string) (auth.Principal, error) {
	p := auth.Principal{Name: auth.Anonymous, Addr: addr}
	switch d := s.store.directory(); {
	case d == nil:
		return p, errs.New(errs.Unavailable, "the node is starting")
	case !d.Enabled:
		return s.authenticator.admitUnchecked(p), nil
	}

	if _, _, isToken := credentials.SplitToken(password); isToken {
		return s.authenticator.identifyByTokenOrPassword(ctx, user, password, addr)
	}
	return s.authenticator.identifyByPassword(ctx, user, password, addr)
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
	token := ""
	var rest []string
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

// CheckKey verifies a key's secret and returns the name of its service account. It is for listeners with
// their own login protocol.
func (s *Service) CheckKey(ctx context.Context, id, secret, addr string) (account string, err error) {
	key, err := s.authenticator.checkKey(ctx, id, secret, nil, addr)
	if err != nil {
		return "", err
	}
	return key.Account, nil
}

// Authenticate implements auth.Authenticator. Listeners verify credentials when they identify a
// caller, so only a caller without any is left to reject.
func (s *Service) Authenticate(ctx context.Context) error {
	d := s.store.directory()
	if d == nil || (!d.Enabled && !s.authorizer.isAuthRequired()) {
		return nil
	}
	p := auth.FromContext(ctx)
	switch {
	case isInternal(p.Door):
		return nil
	case !d.Enabled:
		return s.authorizer.authorizeWhileDisabled(p)
	case p.Name != "" && p.Name != auth.Anonymous:
		return nil
	}
	anonymous := p // copy, so that p does not escape to the heap on the paths above
	_, err := s.authorizer.permissionsOf(d, &anonymous)
	return err
}
