package access

import (
	"context"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// streamSet holds the requests that are registered with Follow.
type streamSet struct {
	mu   sync.Mutex
	open map[*trackedStream]struct{}
}

// trackedStream is a long-lived request, such as a watch, with the permissions that it requires.
type trackedStream struct {
	principal auth.Principal
	demands   []auth.Demand
	expires   int64 // expiry of the credential in Unix nanoseconds; 0 for never
	cancel    context.CancelCauseFunc
}

// reauthorizeInterval limits how long a stream may outlive its caller's permissions.
const reauthorizeInterval = 400 * time.Millisecond

// Follow implements auth.Policy.
func (s *Service) Follow(ctx context.Context, demands []auth.Demand) (context.Context, func()) {
	stream := &trackedStream{principal: auth.FromContext(ctx), demands: demands}
	ctx, stream.cancel = context.WithCancelCause(ctx)
	if isInternal(stream.principal.Door) {
		return ctx, func() { stream.cancel(nil) }
	}

	stream.expires = stream.principal.Shown.Until
	if d := s.directory(); d != nil && stream.principal.Shown.Token != "" {
		if t, ok := d.Token(stream.principal.Shown.Token); ok {
			stream.expires = t.Token.Expires
		}
	}
	s.streams.mu.Lock()
	s.streams.open[stream] = struct{}{}
	s.streams.mu.Unlock()

	return ctx, sync.OnceFunc(func() {
		s.streams.mu.Lock()
		delete(s.streams.open, stream)
		s.streams.mu.Unlock()
		stream.cancel(nil)
	})
}

// Run does the service's periodic work until ctx ends. It cancels streams whose permissions were revoked
// or whose credentials expired, makes clients reconnect once authentication is enabled, polls for a
// recovery file, and signals OwnersChanged.
func (s *Service) Run(ctx context.Context) {
	var listing sync.WaitGroup
	listing.Go(func() { s.listLateSessions(ctx) })
	defer listing.Wait()

	var prevDirectory *accesstable.Directory
	var prevAreas Areas
	reconnectTicks := 0 // remaining ticks on which unchecked clients are asked to reconnect
	leader.Every(ctx, s.clock, reauthorizeInterval, func() {
		s.recordLeaderContact()
		if s.pollRecovery != nil {
			s.pollRecovery(ctx)
		}

		d := s.directory()
		s.announceOwnerChanges(ctx, d)
		if d == nil || !d.Enabled {
			prevDirectory = d
			return
		}

		if s.admittedUnchecked.Swap(false) {
			reconnectTicks = 10 // repeat, because some connections may still be opening
		}
		if reconnectTicks > 0 {
			reconnectTicks--
			s.onEnabled()
		}

		areas := Areas(nil)
		if s.areas != nil {
			areas = s.areas()
		}
		s.cancelUnauthorized(d, d != prevDirectory || areas != prevAreas)
		prevDirectory, prevAreas = d, areas
		s.makeAuthPermanentIfSecure(ctx, d)
	})
}

// recordLeaderContact records the time for checkPolicyAge if this node knows a leader, and so receives
// changes of users and roles.
func (s *Service) recordLeaderContact() {
	if r := s.replica.Load(); r != nil {
		if leader, _ := (*r).Leader(); leader != "" {
			s.lastLeaderContact.Store(s.clock.Now().UnixNano())
		}
	}
}

// cancelUnauthorized cancels the streams that are no longer authorized. It checks all streams if the
// policy changed, and otherwise only those whose credential has expired.
func (s *Service) cancelUnauthorized(d *accesstable.Directory, changed bool) {
	now := s.clock.Now().UnixNano()
	s.streams.mu.Lock()
	var due []*trackedStream
	for stream := range s.streams.open {
		if changed || stream.expires != 0 && now >= stream.expires {
			due = append(due, stream)
		}
	}
	s.streams.mu.Unlock()

	for _, stream := range due {
		if len(stream.demands) == 0 && stream.expires != 0 && now >= stream.expires {
			stream.cancel(errs.New(errs.Unauthenticated, "the token or session of %s has expired", stream.principal.Name))
		}
		if len(stream.demands) == 0 && stream.principal.Shown.IsSigned() {
			if _, err := s.permissionsOf(d, &stream.principal); err != nil {
				stream.cancel(err)
			}
		}
		for _, demand := range stream.demands {
			if err := s.authorize(d, &stream.principal, demand.Action, demand.Resource); err != nil {
				stream.cancel(err)
				break
			}
		}
	}
}
