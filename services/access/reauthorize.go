package access

import (
	"context"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/access/accesstable"
	"nekoq/services/auth"
	"nekoq/services/clock"
)

// streamSet holds the requests that are registered with Follow, and cancels those that lose their permissions.
type streamSet struct {
	store      *store
	authorizer *authorizer
	clock      clock.Clock

	mu   sync.Mutex
	open map[caller]*callerStreams
}

// caller is what decides whether a stream is still authenticated. The streams of a client share one, so an
// idle check costs the same for any number of them.
type caller struct {
	user  string
	shown auth.Shown
}

type callerStreams struct {
	streams map[*trackedStream]struct{}
	hasNew  bool // some stream has not been checked yet
}

// trackedStream is a long-lived request, such as a watch, with the permissions that it requires.
type trackedStream struct {
	principal auth.Principal
	demands   []auth.Demand
	cancel    context.CancelCauseFunc
	// checked is set by the first check. That needs no change of the policy, which may have come between
	// the request's authorization and Follow.
	checked bool
}

// reauthorizeInterval limits how long a stream may outlive its caller's permissions.
const reauthorizeInterval = 400 * time.Millisecond

// Follow implements auth.Policy.
func (s *Service) Follow(ctx context.Context, demands []auth.Demand) (context.Context, func()) {
	return s.streams.follow(ctx, demands)
}

// follow returns a context that cancelUnauthorized may cancel, and a function that ends the tracking.
func (set *streamSet) follow(ctx context.Context, demands []auth.Demand) (context.Context, func()) {
	stream := &trackedStream{principal: auth.FromContext(ctx), demands: demands}
	ctx, stream.cancel = context.WithCancelCause(ctx)
	if isInternal(stream.principal.Door) {
		return ctx, func() { stream.cancel(nil) }
	}

	set.add(stream)
	return ctx, sync.OnceFunc(func() {
		set.remove(stream)
		stream.cancel(nil)
	})
}

func (t *trackedStream) caller() caller {
	return caller{user: t.principal.Name, shown: t.principal.Shown}
}

func (set *streamSet) add(stream *trackedStream) {
	set.mu.Lock()
	defer set.mu.Unlock()
	group := set.open[stream.caller()]
	if group == nil {
		group = &callerStreams{streams: map[*trackedStream]struct{}{}}
		set.open[stream.caller()] = group
	}
	group.streams[stream] = struct{}{}
	group.hasNew = true
}

func (set *streamSet) remove(stream *trackedStream) {
	set.mu.Lock()
	defer set.mu.Unlock()
	group := set.open[stream.caller()]
	delete(group.streams, stream)
	if len(group.streams) == 0 {
		delete(set.open, stream.caller())
	}
}

// takeDue returns the streams that need a check, and marks them as checked.
func (set *streamSet) takeDue(d *accesstable.Directory, changed bool) (due []*trackedStream) {
	now := set.clock.Now()
	set.mu.Lock()
	defer set.mu.Unlock()

	for c, group := range set.open {
		_, valid := d.Again(c.user, c.shown, now)
		if valid && !changed && !group.hasNew {
			continue
		}

		group.hasNew = false
		for stream := range group.streams {
			if changed || !stream.checked || (!valid && !set.authorizer.isHost(&stream.principal)) {
				stream.checked = true
				due = append(due, stream)
			}
		}
	}
	return due
}

// cancelUnauthorized cancels the streams that are no longer authorized. It checks all streams if the
// policy changed, and otherwise only the new ones and those whose credential has expired.
func (set *streamSet) cancelUnauthorized(d *accesstable.Directory, changed bool) {
	due := set.takeDue(d, changed)

	d = set.store.directory() // no older than the one that admitted a new stream
	for _, stream := range due {
		demands := append(stream.principal.Granted.Demands(), stream.demands...)
		if name := stream.principal.Name; len(demands) == 0 && name != "" && name != auth.Anonymous {
			demands = append(demands, auth.LoggedIn())
		}
		for _, demand := range demands {
			if err := set.authorizer.authorize(d, &stream.principal, demand.Action, demand.Resource); err != nil {
				stream.cancel(err)
				break
			}
		}
	}
}

// Run does the service's periodic work until ctx ends. It cancels streams whose permissions were revoked
// or whose credentials expired, makes clients reconnect once authentication is enabled, polls for a
// recovery file, and signals OwnersChanged.
func (s *Service) Run(ctx context.Context) {
	var listing sync.WaitGroup
	listing.Go(func() { s.sessions.retryUnlisted(ctx) })
	defer listing.Wait()

	var prevDirectory *accesstable.Directory
	var prevAreas Areas
	reconnectTicks := 0 // remaining ticks on which unchecked clients are asked to reconnect
	leader.Every(ctx, s.clock, reauthorizeInterval, func() {
		s.policyAge.recordLeaderContact()
		if s.recovery != nil {
			s.recovery.poll(ctx)
		}

		d := s.store.directory()
		s.announceOwnerChanges(d)
		if d != nil && d != prevDirectory {
			s.passwords.Known.Forget(d.HasEpochEnded)
		}
		if d == nil || !d.Enabled {
			prevDirectory = d
			return
		}

		if s.authenticator.admittedUnchecked.Swap(false) {
			reconnectTicks = 10 // repeat, because some connections may still be opening
		}
		if reconnectTicks > 0 {
			reconnectTicks--
			s.onEnabled()
		}

		areas := s.authorizer.currentAreas()
		s.streams.cancelUnauthorized(d, d != prevDirectory || areas != prevAreas)
		prevDirectory = d
		prevAreas = areas
		s.makeAuthPermanentIfSecure(ctx, d)
	})
}
