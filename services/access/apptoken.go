package access

import (
	"context"
	"time"

	"nekoq/services/access/accesstoken"
	"nekoq/services/errs"
)

// IssueAppToken returns an access token with the subject app:APP, with which an app calls a service.
// NekoQ itself never accepts it. The token is empty while authentication is disabled.
func (s *Service) IssueAppToken(ctx context.Context, app, service string) (token string, ttl time.Duration, err error) {
	if !s.store.directory().Enabled {
		return "", 0, nil
	}
	if service == "" || service == accesstoken.Here {
		return "", 0, errs.Invalid("service", service, "a service other than "+accesstoken.Here+", which apps call with credentials of their own")
	}

	id, key, err := s.signingKeys.active(ctx)
	if err != nil {
		return "", 0, err
	}
	token, err = accesstoken.New("app:"+app, service, s.clock.Now(), s.cfg.TokenTTL).Sign(id, key)
	if err != nil {
		return "", 0, errs.New(errs.Internal, "the access token could not be signed").Wrap(err)
	}
	return token, s.cfg.TokenTTL, nil
}
