package access

import (
	"context"

	"nekoq/services/auth"
)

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
