package live

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console/api"
	"nekoq/services/watch"
)

// maxQueue bounds the messages that wait for a reader. It is more than maxSubjects.
const maxQueue = 64

// Reader is one reader of the stream. Its members belong to the stream's mutex.
type Reader struct {
	stream *Stream
	feeds  []*feed
	queue  []api.Message
	fresh  bool      // the last message in the queue has yet to get its revision
	begun  bool      // it is known from where on the reader is told everything
	told   uint64    // up to which revision it knows everything after the queue
	alive  time.Time // of the next sign of life
	closed bool
	wake   chan struct{}
}

// begin puts what happened before now in front of what was told since.
func (r *Reader) begin(now uint64, past []api.Message) {
	r.stream.mu.Lock()
	defer r.stream.mu.Unlock()

	// States that are known already come at once, the others when they have been asked for.
	// A state that was queued meanwhile is the same or an older one.
	r.queue = slices.DeleteFunc(r.queue, func(m api.Message) bool { return m.Kind == api.State })
	for _, f := range r.feeds {
		if f.state != nil {
			past = append(past, f.present())
		}
	}
	r.begun, r.told = true, now
	r.queue = append(past, r.queue...)
	r.fresh = len(r.queue) > 0
	r.seal()
	r.wakeUp()
}

// add queues a message. A reader that is too slow gets the whole of each feed in place of
// what waits.
func (r *Reader) add(m api.Message) {
	if len(r.queue) >= maxQueue {
		r.queue = nil
		for _, f := range r.feeds {
			if f.subject.State == nil || f.state != nil {
				r.queue = append(r.queue, f.present())
			}
		}
	} else {
		r.queue = append(r.queue, m)
	}
	r.fresh = true
	r.wakeUp()
}

// seal gives the last message the revision up to which the reader knows everything when it
// has read it. Those before it have none: who resumes after one of them still lacks the others.
func (r *Reader) seal() {
	if !r.fresh || !r.begun {
		return
	}
	known := r.stream.revision
	for _, f := range r.feeds {
		if f.subject.State == nil && f.live == nil {
			known = min(known, f.from)
		}
	}
	r.told = max(r.told, known)
	r.queue[len(r.queue)-1].Revision = r.told
	r.fresh = false
}

func (r *Reader) wakeUp() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Next blocks for the next message. It may be called again when its context ended.
func (r *Reader) Next(ctx context.Context) (*api.Message, error) {
	return longpoll.Until(ctx, func(context.Context) (*api.Message, longpoll.Wait, error) {
		m, untilKeepAlive, err := r.poll()
		if m != nil || err != nil {
			return m, nil, err
		}
		return nil, longpoll.SignalOrAfter(r.wake, clock.System(), untilKeepAlive), nil
	})
}

// poll gives the next message, or the time until the next sign of life.
func (r *Reader) poll() (m *api.Message, wait time.Duration, err error) {
	r.stream.mu.Lock()
	defer r.stream.mu.Unlock()
	if r.stream.closed || r.closed {
		return nil, 0, watch.ErrClosed
	}

	// A sign of life comes after all that happened before it.
	if now := time.Now(); !now.Before(r.alive) {
		r.alive = now.Add(aliveTime)
		r.stream.tellChanges()
		r.add(api.Message{Kind: api.Alive})
		r.seal()
	}

	if len(r.queue) == 0 || !r.begun {
		return nil, time.Until(r.alive), nil
	}
	next := r.queue[0]
	r.queue = r.queue[1:]
	r.fresh = r.fresh && len(r.queue) > 0
	return &next, 0, nil
}

// Demands are the rights to what the reader follows. The gate ends the stream when one is lost.
func (r *Reader) Demands() (all []auth.Demand) {
	for _, f := range r.feeds {
		_, name, _ := strings.Cut(f.of, ":")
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
		f.leave(r)
	}
}
