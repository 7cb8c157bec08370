package access

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// limitsCredentialsOf reports whether a user's credentials last at most accesstable.MaxSingleSignOnLife, because
// the user logs in at the provider. Root is exempt: clusters depend on its tokens, also if a person is mapped to it.
func (sso *singleSignOn) limitsCredentialsOf(user string) bool {
	if strings.HasPrefix(user, accesstable.OIDCPrefix) {
		return true
	}
	return user != accesstable.Root && sso.provider != nil && sso.provider.MapsTo(user)
}

// CredentialLifetime returns the lifetime of a new API token or client certificate of a user. That is ttl, where 0
// means the default, unless the user logs in at the single sign-on provider.
func (s *Service) CredentialLifetime(ctx context.Context, user string, ttl time.Duration) (time.Duration, error) {
	end, err := s.expiryAfter(ctx, user, ttl)
	if err != nil || end == 0 {
		return 0, err
	}
	return max(time.Unix(0, end).Sub(s.clock.Now()), time.Second), nil
}

// expiryAfter is CredentialLifetime as a time in Unix nanoseconds, or 0 for the default.
func (s *Service) expiryAfter(ctx context.Context, user string, ttl time.Duration) (int64, error) {
	isLimited := s.sso.limitsCredentialsOf(user)
	switch {
	case isLimited && ttl > accesstable.MaxSingleSignOnLife:
		return 0, errs.Invalid("ttl", ttl,
			"up to 720h (30 days), because "+user+" logs in through single sign-on; for automation, use a service account")
	case isLimited:
		ttl = cmp.Or(ttl, accesstable.MaxSingleSignOnLife)
	case ttl == 0:
		return 0, nil
	}
	end := record.UnixNano(s.clock.Now().Add(ttl))

	caller := auth.FromContext(ctx)
	if !isLimited || !s.sso.limitsCredentialsOf(caller.Name) {
		return end, nil
	}

	// Without this, an administrator who has left could let each credential create its successor, for ever.
	if kind, _ := credentials.SplitBy(caller.Shown.By); kind == credentials.ByUser {
		return 0, errs.New(errs.Forbidden, "a client certificate of %s cannot create credentials for %s, who logs in through single sign-on; "+
			"log in at the provider first", caller.Name, user)
	}
	if limit := s.expiryOf(caller.Shown); limit != 0 {
		end = min(end, limit)
	}
	return end, nil
}

// shortenTokens gives an expiry to the tokens that an earlier release has stored, or whose user was mapped to the
// provider later. It reports whether some must wait for the upgrade of the cluster.
func (sso *singleSignOn) shortenTokens(ctx context.Context) (waiting bool, err error) {
	var p accesstable.Shorten
	now := sso.clock.Now().UnixNano()
	for _, t := range sso.store.directory().Tokens() {
		if t.OutlastsSingleSignOn(now) && sso.limitsCredentialsOf(t.User) {
			p.Tokens = append(p.Tokens, t.ID)
		}
	}
	if len(p.Tokens) == 0 {
		return false, nil
	}

	if upgraded, err := sso.store.hasVersion(ctx, replica.Stale, clusterversion.SingleSignOnTokens); !upgraded {
		return true, err
	}
	_, err = replica.Submit(ctx, sso.store.replica(), accesstable.KindTokenShorten, record.Encode(&p))
	return false, err
}

// judgeShortenedTokens reports the users whose tokens will end although their creators did not expect that.
func (sso *singleSignOn) judgeShortenedTokens(context.Context) (notices []console.Notice) {
	d := sso.store.directory()
	if d == nil || !d.Enabled {
		return nil
	}

	byUser := map[string][]*accesstable.Token{}
	now := sso.clock.Now().UnixNano()
	for _, t := range d.Tokens() {
		if t.Shortened && now < t.Expires {
			byUser[t.User] = append(byUser[t.User], t)
		}
	}

	for _, user := range slices.Sorted(maps.Keys(byUser)) {
		notices = append(notices, console.Notice{
			Code: "sso_token_ends", Severity: console.Warn, Subject: "user " + user,
			Text:   describeShortened(user, byUser[user]),
			Remedy: "Give the programs that use them a service account, apply their work again with it, and revoke the tokens",
			Link:   tokensLink(),
		})
	}
	return notices
}

// describeShortened names the token that expires first, and counts the others.
func describeShortened(user string, tokens []*accesstable.Token) string {
	first := slices.MinFunc(tokens, func(a, b *accesstable.Token) int { return cmp.Compare(a.Expires, b.Expires) })
	text := fmt.Sprintf("The API token %s now expires at %s, because its user %s logs in through single sign-on.",
		first.ID, time.Unix(0, first.Expires).UTC().Format(time.RFC3339), user)
	if len(tokens) > 1 {
		text += fmt.Sprintf(" In all, %d tokens of that user were given an expiry.", len(tokens))
	}
	return text
}
