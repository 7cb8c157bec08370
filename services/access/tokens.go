package access

import (
	"context"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// allowedOnAllUsers reports whether the caller may perform the action on every user.
func (s *Service) allowedOnAllUsers(ctx context.Context, a auth.Action) bool {
	p := auth.FromContext(ctx)
	return s.Allow(ctx, p, a, auth.Resource{Service: "auth", Kind: "users"}) == nil
}

// authorizeSelfService returns an error unless the caller may create and revoke its own user's tokens and sessions.
func (s *Service) authorizeSelfService(p *auth.Principal) error {
	perms, err := s.permissionsOf(s.directory(), p)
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
	d, err := s.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}
	p := auth.FromContext(ctx)
	all := s.allowedOnAllUsers(ctx, auth.Read)
	if all {
		s.Note(p, auth.Demand{Action: auth.Read, Resource: auth.Resource{Service: "auth", Kind: "tokens"}}, nil)
	} else if _, err := s.permissionsOf(d, &p); err != nil {
		return nil, err
	}

	out := &api.TokenList{Tokens: []api.Token{}}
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
	user := req.User
	if user == "" {
		p := auth.FromContext(ctx)
		if err := s.authorizeSelfService(&p); err != nil {
			return nil, err
		}
		user = p.Name
	}
	if len(req.Name) > 256 {
		return nil, errs.Invalid("name", len(req.Name), "up to 256 bytes")
	}
	if req.TTL < 0 {
		return nil, errs.Invalid("ttl", time.Duration(req.TTL), "a positive duration, or none for no expiry")
	}

	text, id, hash := credentials.NewToken()
	t := accesstable.Token{ID: id, Hash: hash, User: user, Name: req.Name, Rules: req.Rules}
	if req.TTL > 0 {
		t.Expires = s.clock.Now().Add(time.Duration(req.TTL)).UnixNano()
	}
	created, _, err := replica.SubmitFor[accesstable.Token](ctx, *s.replica.Load(), accesstable.KindTokenAdd, &t)
	if err != nil {
		return nil, err
	}
	if created.ID != id {
		return nil, errLostSecret(created.ID)
	}
	return &api.NewToken{Text: text, Token: toAPIToken(&created)}, nil
}

func (s *Service) deleteToken(ctx context.Context, req *api.TokenRequest) (*operation.Empty, error) {
	d, err := s.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}
	p := auth.FromContext(ctx)
	if !s.allowedOnAllUsers(ctx, auth.Admin) {
		if t, ok := d.Token(req.ID); !ok || t.Name != p.Name {
			return nil, errs.New(errs.NotFound, "id: you have no token %q", req.ID)
		}
		if err := s.authorizeSelfService(&p); err != nil && req.ID != p.Shown.Token {
			return nil, err
		}
	}

	payload := record.Encode(&accesstable.Name{Name: req.ID})
	_, err = replica.Submit(ctx, *s.replica.Load(), accesstable.KindTokenDelete, payload)
	return &operation.Empty{}, err
}
