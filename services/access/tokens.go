package access

import (
	"cmp"
	"context"
	"strings"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

// allowedOnAllUsers reports whether the caller may perform the action on every user.
func (s *Service) allowedOnAllUsers(ctx context.Context, a auth.Action) bool {
	p := auth.FromContext(ctx)
	return s.Allow(ctx, p, a, auth.Resource{Service: "auth", Kind: "users"}) == nil
}

// authorizeSelfService returns an error unless the caller may create and revoke its own user's tokens and sessions.
func (s *Service) authorizeSelfService(p *auth.Principal) error {
	perms, err := s.authorizer.permissionsOf(s.store.directory(), p)
	switch {
	case err != nil:
		return err
	case perms.Name == auth.Anonymous:
		return errs.New(errs.Unauthenticated, "an unauthenticated client cannot create or revoke tokens and sessions; log in first")
	case perms.Token != nil && len(perms.Token.Rules) > 0:
		return errs.New(errs.Forbidden, "a token that is restricted by rules cannot create tokens, or revoke other tokens or sessions")
	}
	return nil
}

func (s *Service) listTokens(ctx context.Context, _ *operation.Empty) (*api.TokenList, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}
	p := auth.FromContext(ctx)
	all := s.allowedOnAllUsers(ctx, auth.Read)
	if all {
		s.auditor.record(p, auth.Demand{Action: auth.Read, Resource: auth.Resource{Service: "auth", Kind: "tokens"}}, nil)
	} else if _, err := s.authorizer.permissionsOf(d, &p); err != nil {
		return nil, err
	}

	out := &api.TokenList{Tokens: []api.Token{}, Filtered: !all}
	for _, id := range d.TokenIDs() {
		if t, _ := d.Token(id); all || t.Name == p.Name {
			out.Tokens = append(out.Tokens, toAPIToken(t.Token))
		}
	}
	return out, nil
}

func toAPIToken(t *accesstable.Token) api.Token {
	out := api.Token{ID: t.ID, User: t.User, Name: t.Name, Rules: t.Rules, Created: time.Unix(0, t.Created).UTC(), Actor: t.Actor}
	if t.Expires != 0 {
		out.Expires = time.Unix(0, t.Expires).UTC()
	}
	return out
}

func (s *Service) createToken(ctx context.Context, req *api.CreateTokenRequest) (*api.NewToken, error) {
	p := auth.FromContext(ctx)
	user := req.User
	if user == "" {
		if err := s.authorizeSelfService(&p); err != nil {
			return nil, err
		}
		user = p.Name
	}
	if req.Rules != nil && len(req.Rules) == 0 { // a program that computes the list has found nothing to allow
		return nil, errs.Invalid("rules", "[]", "at least one rule, or no list for all permissions of the user")
	}
	rules, err := policy.ParseAll("rules", req.Rules)
	if err != nil {
		return nil, err
	}
	if err := s.checkDenyRules(ctx, "", rules); err != nil {
		return nil, err
	}
	if err := s.store.checkRuleVersion(ctx, rules); err != nil {
		return nil, err
	}
	if len(req.Name) > 256 {
		return nil, errs.Invalid("name", len(req.Name), "up to 256 bytes")
	}
	if req.TTL < 0 {
		return nil, errs.Invalid("ttl", time.Duration(req.TTL), "a positive duration; omit it for the longest lifetime")
	}

	text, id, hash := credentials.NewToken()
	t := accesstable.Token{ID: id, Hash: hash, User: user, Name: req.Name, Rules: req.Rules}
	if t.Expires, err = s.expiryAfter(ctx, user, time.Duration(req.TTL)); err != nil {
		return nil, err
	}
	if !auth.May(ctx, s, api.SetUser.Needs(&api.SetUserRequest{User: user})) {
		if err := limitOwnFilters(rules); err != nil {
			return nil, err
		}
		if err := s.limitOwnToken(&t, p.Shown); err != nil {
			return nil, err
		}
	}
	t.Creator = credentialOf(ctx)

	created, _, err := replica.SubmitFor[accesstable.Token](ctx, s.store.replica(), accesstable.KindTokenAdd, &t)
	if err != nil {
		return nil, err
	}
	if created.ID != id {
		return nil, errLostSecret(created.ID)
	}
	return &api.NewToken{Text: text, Token: toAPIToken(&created), Warnings: warningsOf(rules, s.knownAreas(ctx))}, nil
}

// credentialOf returns the API token or key behind the caller's login, as token/ID or key/ID. It is "" for
// other logins.
func credentialOf(ctx context.Context) string {
	shown := auth.FromContext(ctx).Shown
	if shown.Token != "" {
		shown.By = accesstable.TokenSource(shown.Token)
	}
	if kind, _ := credentials.SplitBy(shown.By); kind != credentials.ByToken && kind != credentials.ByKey {
		return ""
	}
	return shown.By
}

// The share of a user without admin permission in the tokens, which every node keeps in memory.
const maxOwnTokens, maxOwnRuleBytes = accesstable.MaxTokens / 4, 1 << 20

// limitOwnToken keeps a token that users create for themselves within their share and their credential's lifetime.
func (s *Service) limitOwnToken(t *accesstable.Token, shown auth.Shown) error {
	if limit := s.expiryOf(shown); limit != 0 {
		t.Expires = min(cmp.Or(t.Expires, limit), limit)
	}

	d := s.store.directory()
	count := 1
	size := len(strings.Join(t.Rules, ""))
	for _, id := range d.TokenIDs() {
		if own, valid := d.Who(t.User, id, s.clock.Now()); valid {
			count++
			size += len(strings.Join(own.Token.Rules, ""))
		}
	}
	if count > maxOwnTokens || size > maxOwnRuleBytes {
		return errs.New(errs.Exhausted, "%s would have %d tokens with %d bytes of rules, and the limits are %d and %d; revoke some, or ask an administrator",
			t.User, count, size, maxOwnTokens, maxOwnRuleBytes)
	}
	return nil
}

// expiryOf returns when the caller's API token or key expires, or 0.
func (s *Service) expiryOf(shown auth.Shown) int64 {
	_, id := credentials.SplitBy(shown.By)
	if t, ok := s.store.directory().Token(cmp.Or(shown.Token, id)); ok {
		return t.Token.Expires
	}
	if k, ok := s.store.directory().AccountKey(id, beforeAnyExpiry); ok {
		return k.Expires
	}
	return 0
}

func (s *Service) deleteToken(ctx context.Context, req *api.TokenRequest) (*operation.Empty, error) {
	_, err := s.revokeToken(ctx, req)
	return &operation.Empty{}, err
}

func (s *Service) revokeToken(ctx context.Context, req *api.TokenRequest) (*api.Revocation, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}
	p := auth.FromContext(ctx)
	onlyUser := ""
	if !s.allowedOnAllUsers(ctx, auth.Admin) {
		if t, ok := d.Token(req.ID); (ok && t.Name != p.Name) || (!ok && !req.Cascade) {
			return nil, errs.New(errs.NotFound, "id: you have no token %q", req.ID)
		}
		if err := s.authorizeSelfService(&p); err != nil && req.ID != p.Shown.Token {
			return nil, err
		}
		onlyUser = p.Name
	}

	revoke := accesstable.Revoke{Token: req.ID}
	revoke.Aftermath, err = s.aftermathOf(ctx, accesstable.TokenSource(req.ID), onlyUser, req.Cascade, req.KeepCreated)
	if err != nil {
		return nil, err
	}

	out := &api.Revocation{Cascade: req.Cascade, Created: []api.Credential{}}
	descendants, _, err := replica.SubmitFor[accesstable.Descendants](ctx, s.store.replica(), accesstable.KindTokenRevoke, &revoke)
	for _, c := range descendants {
		kind, id := credentials.SplitBy(c.Source)
		out.Created = append(out.Created, api.Credential{Kind: kind, ID: id, User: c.User, Name: c.Name})
	}
	return out, err
}

// aftermathOf returns what becomes of the credentials that source has created, for the command that removes it.
// onlyUser is as in accesstable.Aftermath.
func (s *Service) aftermathOf(ctx context.Context, source, onlyUser string, cascade, keep bool) (a accesstable.Aftermath, err error) {
	switch {
	case cascade && keep:
		return a, errs.Invalid("keep_created", keep, "either cascade or keep_created")
	case cascade || keep:
		return accesstable.Aftermath{Cascade: cascade, User: onlyUser}, nil
	}

	a = accesstable.Aftermath{Undecided: true, User: onlyUser}
	a.Caller = credentialOf(ctx)
	view, _, err := s.store.replica().View(ctx, replica.Linearizable)
	if err != nil {
		return a, err
	}
	defer view.Release()
	if view.ClusterVersion() >= clusterversion.CreatedCredentials {
		return a, nil
	}

	// The appliers of older nodes cannot check. This check misses a credential that is created right after it.
	if accesstable.IsRevoked(view, source) {
		return accesstable.Aftermath{User: onlyUser}, nil // the applier reports that it is gone
	}
	return accesstable.Aftermath{User: onlyUser}, a.Check(view, source, s.clock.Now().UnixNano())
}
