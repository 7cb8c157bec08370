package access

import (
	"context"

	"nekoq/services/access/api"
	"nekoq/services/auth"
)

// canFromCaller is can, with the caller's address as the default for a question about the caller. Without it, a
// rule with "from" would not count, and the portal would hide what its user may do.
func (s *Service) canFromCaller(ctx context.Context, req *api.CanRequest) (*api.Verdict, error) {
	if req.User == "" && req.From == "" {
		req.From = auth.FromContext(ctx).Host()
	}
	return s.can(ctx, req)
}
