package live

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/console/api"
	"nekoq/services/watch"
)

const (
	// maxNames and maxNameBytes limit the names in one message. Beyond them, readers get a Reset and the
	// feed pauses for pauseTime, during which a busy subject costs its writers nothing.
	maxNames     = 100
	maxNameBytes = 64 << 10
	pauseTime    = time.Second
	// defaultStateInterval is the polling interval for a subject that sets none. stateTimeout limits one poll.
	defaultStateInterval = time.Second
	stateTimeout         = 5 * time.Second
)

// feed is a watched subject, such as keys:app/, and is shared by all its readers. Stream.mu guards its fields.
type feed struct {
	stream  *Stream
	name    string
	key     string          // in Stream.feeds
	caller  *auth.Principal // for a filtered subject
	subject *console.Subject
	readers map[*Reader]struct{}

	// These fields are for a subject with events. While the feed is paused, follower is nil, and
	// pausedRevision is the revision up to which all changes were reported.
	events         console.Events
	follower       *watch.Follower
	pausedRevision uint64

	// These fields are for a subject with a state. state is the latest value, or nil before the first
	// poll. stop ends the polling.
	state json.RawMessage
	stop  context.CancelFunc
}

// start subscribes to the subject's events, or starts to poll its state.
func (f *feed) start() {
	if f.subject.State == nil {
		f.follower = watch.FollowNotify(f.stream.Events, f.events.Filter, 0, f.stream.scheduleFlush)
		return
	}
	ctx, stop := context.WithCancel(f.stream.ctx)
	f.stop = stop
	if f.caller != nil {
		ctx = auth.NewContext(ctx, *f.caller)
	}
	f.stream.wg.Go(func() { f.pollState(ctx) })
}

// removeReader removes a reader, and stops the feed if it was the last.
func (f *feed) removeReader(r *Reader) {
	delete(f.readers, r)
	if len(f.readers) > 0 {
		return
	}
	delete(f.stream.feeds, f.key)
	if f.follower != nil {
		f.follower.Close()
		f.follower = nil
	}
	if f.stop != nil {
		f.stop()
	}
}

func (f *feed) broadcast(m api.Message) {
	for r := range f.readers {
		r.enqueue(m)
	}
}

// collectChanges drains the pending events into a message that lists each name once. If there are too
// many or some were missed, it pauses the feed and returns a Reset. hasMessage is false if nothing
// changed.
func (f *feed) collectChanges() (m api.Message, hasMessage bool) {
	m = api.Message{Kind: api.Changed, Of: f.name}
	indexByName, size := map[string]int(nil), 0
	for {
		events, missed, err := f.follower.Poll()
		if missed || len(m.Changes) > maxNames || size > maxNameBytes {
			f.pause()
			return api.Message{Kind: api.Reset, Of: f.name}, true
		}
		if err != nil || len(events) == 0 {
			return m, len(m.Changes) > 0
		}

		if indexByName == nil {
			indexByName = map[string]int{}
		}
		for i := range events {
			c, ok := f.events.Change(&events[i])
			if !ok || len(m.Changes) > maxNames {
				continue
			}
			if n, known := indexByName[c.Name]; known {
				m.Changes[n] = c
				continue
			}
			indexByName[c.Name] = len(m.Changes)
			m.Changes = append(m.Changes, c)
			size += len(c.Name)
		}
	}
}

// pause unsubscribes for pauseTime. Afterwards it sends a Reset for the changes that were missed.
func (f *feed) pause() {
	f.follower.Close()
	f.follower, f.pausedRevision = nil, f.stream.revision
	time.AfterFunc(pauseTime, func() {
		f.stream.mu.Lock()
		defer f.stream.mu.Unlock()
		if len(f.readers) == 0 || f.stream.closed {
			return
		}

		// Subscribe before the readers read again, so that no change is missed.
		f.start()
		f.broadcast(api.Message{Kind: api.Reset, Of: f.name})
		f.stream.flush()
	})
}

// pollState polls the subject's state until ctx ends.
func (f *feed) pollState(ctx context.Context) {
	ticker := time.NewTicker(cmp.Or(f.subject.Interval, defaultStateInterval))
	defer ticker.Stop()
	for {
		pollCtx, cancel := context.WithTimeout(ctx, stateTimeout)
		state, err := marshalState(f.subject.State(pollCtx))
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			f.stream.Logger.Debug("failed to read a state for the change stream; watchers keep the previous one", "of", f.name, "error", err)
		default:
			f.setState(state)
		}

		if !wake.Wait(ctx, ticker.C) {
			return
		}
	}
}

func (f *feed) setState(state json.RawMessage) {
	f.stream.mu.Lock()
	defer f.stream.mu.Unlock()
	if bytes.Equal(state, f.state) {
		return
	}
	f.state = state
	f.broadcast(f.resyncMessage())
}

// resyncMessage returns a message that supersedes all earlier ones of the feed: its current state, or a Reset.
func (f *feed) resyncMessage() api.Message {
	if f.subject.State == nil {
		return api.Message{Kind: api.Reset, Of: f.name}
	}
	return api.Message{Kind: api.State, Of: f.name, Value: f.state}
}
