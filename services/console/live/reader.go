package live

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/longpoll"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/console/api"
	"nekoq/services/watch"
)

// maxQueue limits a reader's queued messages. It must exceed maxSubjects, so that one message per feed fits.
const maxQueue = 64

// Reader is one client's subscription to the stream. Stream.mu guards its fields.
type Reader struct {
	stream        *Stream
	caller        auth.Principal
	feeds         []*feed
	queue         []api.Message
	unstamped     bool   // the last queued message has no revision yet
	started       bool   // the starting revision is known
	revision      uint64 // all changes up to here are delivered or queued
	nextKeepAlive time.Time
	closed        bool
	wake          leader.Signal
}

// start sets the starting revision, and puts the catch-up messages in past before those queued since the
// reader was added.
func (r *Reader) start(current uint64, past []api.Message) {
	r.stream.mu.Lock()
	defer r.stream.mu.Unlock()

	// Send the known states now; the others follow after their first poll. Drop queued states, which are
	// the same or older.
	r.queue = slices.DeleteFunc(r.queue, func(m api.Message) bool { return m.Kind == api.State })
	for _, f := range r.feeds {
		if f.state != nil {
			past = append(past, f.resyncMessage())
		}
	}
	r.started, r.revision = true, current
	r.queue = append(past, r.queue...)
	r.unstamped = len(r.queue) > 0
	r.stampRevision()
	r.wake.Notify()
}

// enqueue queues a message. If the queue is full, it replaces the whole queue with each feed's resyncMessage instead.
func (r *Reader) enqueue(m api.Message) {
	if len(r.queue) >= maxQueue {
		r.queue = nil
		for _, f := range r.feeds {
			if f.subject.State == nil || f.state != nil {
				r.queue = append(r.queue, f.resyncMessage())
			}
		}
	} else {
		r.queue = append(r.queue, m)
	}
	r.unstamped = true
	r.wake.Notify()
}

// stampRevision sets the last queued message's revision, up to which the client has all changes once it
// has read that message. Earlier messages of the batch get none, because a client that resumed after one
// of them would miss the rest.
func (r *Reader) stampRevision() {
	if !r.unstamped || !r.started {
		return
	}
	complete := r.stream.revision
	for _, f := range r.feeds {
		if f.subject.State == nil && f.follower == nil {
			complete = min(complete, f.pausedRevision)
		}
	}
	r.revision = max(r.revision, complete)
	r.queue[len(r.queue)-1].Revision = r.revision
	r.unstamped = false
}

// Next blocks until the next message. After a context error it may be called again.
func (r *Reader) Next(ctx context.Context) (*api.Message, error) {
	return longpoll.Until(ctx, func(context.Context) (*api.Message, longpoll.Wait, error) {
		m, untilKeepAlive, err := r.poll()
		if m != nil {
			r.redact(ctx, m)
		}
		if m != nil || err != nil {
			return m, nil, err
		}
		return nil, longpoll.SignalOrAfter(r.wake, clock.System(), untilKeepAlive), nil
	})
}

// redact turns a message into a Reset if it has a name that this reader may not see.
func (r *Reader) redact(ctx context.Context, m *api.Message) {
	i := slices.IndexFunc(r.feeds, func(f *feed) bool { return f.name == m.Of })
	if i < 0 || r.feeds[i].subject.ChangeNeeds == nil {
		return
	}

	ctx = auth.Unconfirmed(auth.NewContext(ctx, r.caller))
	hidden := func(c console.NamedChange) bool {
		return !auth.May(ctx, r.stream.Auth, r.feeds[i].subject.ChangeNeeds(c.Name))
	}
	if slices.ContainsFunc(m.Changes, hidden) {
		m.Kind, m.Changes = api.Reset, nil
	}
}

// poll returns the next message, or else the time until the next keep-alive.
func (r *Reader) poll() (m *api.Message, wait time.Duration, err error) {
	r.stream.mu.Lock()
	defer r.stream.mu.Unlock()
	if r.stream.closed || r.closed {
		return nil, 0, watch.ErrClosed
	}

	// Flush first, so that a keep-alive follows all earlier changes.
	if now := time.Now(); !now.Before(r.nextKeepAlive) {
		r.nextKeepAlive = now.Add(keepAliveInterval)
		r.stream.flush()
		r.enqueue(api.Message{Kind: api.Alive})
		r.stampRevision()
	}

	if len(r.queue) == 0 || !r.started {
		return nil, time.Until(r.nextKeepAlive), nil
	}
	next := r.queue[0]
	r.queue = r.queue[1:]
	r.unstamped = r.unstamped && len(r.queue) > 0
	return &next, 0, nil
}

// Demands returns the permissions that the reader's subjects require. The gate ends the stream when the
// caller loses one.
func (r *Reader) Demands() (all []auth.Demand) {
	for _, f := range r.feeds {
		_, name, _ := strings.Cut(f.name, ":")
		all = append(all, f.subject.Needs(name)...)
	}
	return all
}

// Close ends the reader.
func (r *Reader) Close() {
	r.stream.mu.Lock()
	defer r.stream.mu.Unlock()
	if r.closed {
		return
	}
	r.closed = true
	delete(r.stream.readers, r)
	for _, f := range r.feeds {
		f.removeReader(r)
	}
}
