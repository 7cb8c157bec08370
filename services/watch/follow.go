package watch

import (
	"context"
	"errors"
)

// Follower is a subscription that resubscribes automatically after ErrLagged or ErrReset. It must be read
// by one goroutine.
type Follower struct {
	subscribe func() Subscription
	sub       Subscription
}

// Follow subscribes immediately, so it covers every event published after it returns. See
// Source.Subscribe for buffer.
func Follow(s Source, f Filter, buffer int) *Follower {
	return follow(func() Subscription { return s.Subscribe(f, buffer) })
}

// FollowNotify is Follow for a reader of many subscriptions: see Source.SubscribeNotify.
func FollowNotify(s Source, f Filter, buffer int, notify func()) *Follower {
	return follow(func() Subscription { return s.SubscribeNotify(f, buffer, notify) })
}

func follow(subscribe func() Subscription) *Follower {
	return &Follower{subscribe: subscribe, sub: subscribe()}
}

// Next blocks until events arrive. If missed is true, events were lost: the caller must re-read the
// state, which reflects them, and then continue with Next. The error is ErrClosed or the context's error.
func (f *Follower) Next(ctx context.Context) (events []Event, missed bool, err error) {
	return f.resubscribeIfMissed(f.sub.Next(ctx))
}

// Poll is like Next, but returns zero values instead of blocking.
func (f *Follower) Poll() (events []Event, missed bool, err error) {
	return f.resubscribeIfMissed(f.sub.Poll())
}

func (f *Follower) resubscribeIfMissed(events []Event, err error) ([]Event, bool, error) {
	if !errors.Is(err, ErrLagged) && !errors.Is(err, ErrReset) {
		return events, false, err
	}
	f.sub.Close()
	f.sub = f.subscribe()
	return nil, true, nil
}

// Close ends the subscription.
func (f *Follower) Close() { f.sub.Close() }
