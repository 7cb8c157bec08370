package access

import (
	"context"
	"errors"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/replica"
)

// leaderRetryDelay is the delay after a failure, and between checks of something that changes without an event.
const leaderRetryDelay = 5 * time.Second

// Lead is the leader's loop. It corrects the credentials that were stored by an earlier release, or under other
// settings: the session key, and the tokens of users who log in at the single sign-on provider.
func (s *Service) Lead(ctx context.Context, _ uint64) {
	ctx = replica.AsNode(ctx, "auth")
	loop := leader.Loop{Clock: s.clock, Changed: s.OwnersChanged} // that includes every change of the directory
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		awaitsKey, keyErr := s.sessionKey.protect(ctx)
		awaitsUpgrade, tokensErr := s.sso.shortenTokens(ctx)

		if err := errors.Join(keyErr, tokensErr); err != nil && ctx.Err() == nil {
			s.log.Warn("cannot update the stored credentials; retrying", "error", err)
			return leader.Sleep(leaderRetryDelay)
		}
		if awaitsKey || awaitsUpgrade {
			return leader.WaitAtMost(leaderRetryDelay)
		}
		return leader.Wait()
	})
}
