package access

import (
	"context"
	"sync"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// followers are what goes on, such as watches, with what its reader must be allowed.
type followers struct {
	mu   sync.Mutex
	open map[*follower]struct{}
}

// follower is one thing that goes on.
type follower struct {
	principal auth.Principal
	demands   []auth.Demand
	until     int64 // end of what its reader has shown in Unix nanoseconds, 0 for none
	end       context.CancelCauseFunc
}

// judgeEvery is how long what goes on may outlive its reader's rights.
const judgeEvery = 400 * time.Millisecond

// Follow implements auth.Policy.
func (s *Service) Follow(ctx context.Context, demands []auth.Demand) (context.Context, func()) {
	f := &follower{principal: auth.FromContext(ctx), demands: demands}
	ctx, f.end = context.WithCancelCause(ctx)
	if isInternal(f.principal.Door) {
		return ctx, func() { f.end(nil) }
	}

	f.until = f.principal.Shown.Until
	if d := s.directory(); d != nil && f.principal.Shown.Token != "" {
		if t, ok := d.Token(f.principal.Shown.Token); ok {
			f.until = t.Token.Expires
		}
	}
	s.followers.mu.Lock()
	if s.followers.open == nil {
		s.followers.open = map[*follower]struct{}{}
	}
	s.followers.open[f] = struct{}{}
	s.followers.mu.Unlock()

	return ctx, sync.OnceFunc(func() {
		s.followers.mu.Lock()
		delete(s.followers.open, f)
		s.followers.mu.Unlock()
		f.end(nil)
	})
}

// Run judges what goes on anew when users, roles or tokens have changed, and ends it with the tokens
// and sessions of its readers, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	tick := s.clock.NewTicker(judgeEvery)
	defer tick.Stop()
	var judged *accesstable.Directory
	var areas Areas
	renew := 0 // looks at which connections from before are to be made anew
	for {
		select {
		case <-tick.C():
		case <-ctx.Done():
			return
		}
		s.hearLeader()
		if s.watch != nil {
			s.watch(ctx)
		}

		d := s.directory()
		s.announceOwnerChanges(ctx, d)
		if d == nil || !d.Enabled {
			judged = d
			continue
		}

		if s.admittedUnchecked.Swap(false) {
			renew = 10 // some were just being opened
		}
		if renew > 0 {
			renew--
			s.enabled()
		}

		now := Areas(nil)
		if s.areas != nil {
			now = s.areas()
		}
		s.endLost(d, d != judged || now != areas)
		judged, areas = d, now
		s.followSecurity(ctx, d)
	}
}

// hearLeader notes that this node knows a leader, and so what is new in users and roles.
func (s *Service) hearLeader() {
	if r := s.replica.Load(); r != nil {
		if leader, _ := (*r).Leader(); leader != "" {
			s.heard.Store(s.clock.Now().UnixNano())
		}
	}
}

// endLost ends what its reader may not go on with: all that is judged by other rules than before if
// changed, else what has come to its time.
func (s *Service) endLost(d *accesstable.Directory, changed bool) {
	now := s.clock.Now().UnixNano()
	s.followers.mu.Lock()
	var open []*follower
	for f := range s.followers.open {
		if changed || f.until != 0 && now >= f.until {
			open = append(open, f)
		}
	}
	s.followers.mu.Unlock()

	for _, f := range open {
		if len(f.demands) == 0 && f.until != 0 && now >= f.until {
			f.end(errs.New(errs.Unauthenticated, "the token or session of %s has expired", f.principal.Name))
		}
		if len(f.demands) == 0 && f.principal.Shown.IsSigned() {
			if _, err := s.rightsOf(d, &f.principal); err != nil {
				f.end(err)
			}
		}
		for _, demand := range f.demands {
			if err := s.judge(d, &f.principal, demand.Action, demand.Resource); err != nil {
				f.end(err)
				break
			}
		}
	}
}
