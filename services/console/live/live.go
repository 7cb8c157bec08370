// Package live implements the change stream, GET /v1/watch. It reports the names of changed resources of
// any service, and the values of states that have no revisions.
//
// Readers of the same subject share a feed, which has a single event subscription or poller, so fifty
// open portals cost little more than one. Changes are batched briefly. Memory is bounded: if a reader is
// too slow or a feed too busy, names are dropped and a Reset message asks the client to read again.
//
// A Stream is safe for concurrent use; a Reader is read by one goroutine. Only package server creates a Stream.
package live

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/console/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/watch"
)

const (
	// batchDelay is how long changes are collected before they are sent. busyBatchDelay applies while
	// changes keep arriving, because each batch costs a message for every reader.
	batchDelay        = 100 * time.Millisecond
	busyBatchDelay    = 400 * time.Millisecond
	keepAliveInterval = 10 * time.Second
	// maxSubjects limits the subjects of one reader.
	maxSubjects = 32
	// leaderTimeout limits the wait for the leader when a reader is ahead of this node.
	leaderTimeout = 2 * time.Second
)

// Deps holds the dependencies of a Stream.
type Deps struct {
	Events   watch.Source
	Subjects func() []console.Subject
	// Revision returns this node's store revision. With fresh the read is linearizable, so the revision
	// covers every acknowledged write in the cluster.
	Revision func(ctx context.Context, fresh bool) (uint64, error)
	Auth     auth.Authorizer
	Logger   *slog.Logger
}

// Stream delivers changes to any number of readers.
type Stream struct {
	Deps
	flushScheduled atomic.Bool
	lastFlush      atomic.Int64 // time of the last scheduled flush, in Unix milliseconds

	// These fields control the goroutines that poll states.
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu       sync.Mutex // guards the fields below, and all feeds and readers
	feeds    map[string]*feed
	readers  map[*Reader]struct{}
	revision uint64 // all feeds that are not paused have reported their changes up to here
	closed   bool
}

// New returns a Stream.
func New(d Deps) *Stream {
	s := &Stream{Deps: d, feeds: map[string]*feed{}, readers: map[*Reader]struct{}{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close ends all readers, and waits for the polling goroutines to stop.
func (s *Stream) Close() {
	s.mu.Lock()
	s.closed = true
	for r := range s.readers {
		r.wake.Notify()
	}
	s.mu.Unlock()

	s.cancel()
	s.wg.Wait()
}

// Open returns a reader. If the request has a revision, the reader first gets the changes since then.
// Otherwise it starts at the current revision, with a keep-alive.
func (s *Stream) Open(ctx context.Context, req *api.WatchRequest) (*Reader, error) {
	if len(req.Of) == 0 || len(req.Of) > maxSubjects {
		return nil, errs.Invalid("of", len(req.Of), "1 to "+strconv.Itoa(maxSubjects)+" subjects")
	}
	feeds, err := s.newFeeds(ctx, req.Of)
	if err != nil {
		return nil, err
	}

	// Add the reader before reading the revision, so that no change between the two is missed.
	r, err := s.addReader(feeds)
	if err != nil {
		return nil, err
	}
	r.caller = auth.FromContext(ctx)
	current, err := s.Revision(ctx, false /* fresh */)
	if err == nil && req.Revision != nil && *req.Revision > current {
		current = s.freshRevision(ctx, current)
	}
	if err != nil {
		r.Close()
		return nil, err
	}

	if req.Revision == nil {
		r.start(current, []api.Message{{Kind: api.Alive}})
		return r, nil
	}
	r.start(current, s.catchUpMessages(ctx, r.feeds, *req.Revision, current))
	return r, nil
}

// freshRevision returns the revision of a linearizable read, because a client that comes from another
// node may be ahead of this one. Without a leader it returns local.
func (s *Stream) freshRevision(ctx context.Context, local uint64) uint64 {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	current, err := s.Revision(ctx, true /* fresh */)
	if err != nil {
		return local
	}
	return current
}

// catchUpMessages returns the changes between two revisions, or a Reset for each feed that cannot list
// them. A client that is ahead of current also gets Resets, because the state that it saw was replaced by
// an older one.
func (s *Stream) catchUpMessages(ctx context.Context, feeds []*feed, from, current uint64) (out []api.Message) {
	if from == current {
		return nil
	}

	for _, f := range feeds {
		if f.subject.State != nil {
			continue // states are always sent in full
		}

		if from < current && f.events.Since != nil {
			changes, ok, err := f.events.Since(ctx, from, maxNames)
			if err == nil && ok {
				if len(changes) > 0 {
					out = append(out, api.Message{Kind: api.Changed, Of: f.name, Changes: changes})
				}
				continue
			}
		}
		out = append(out, api.Message{Kind: api.Reset, Of: f.name})
	}
	return out
}

// newFeeds validates and authorizes the requested subjects, and returns a feed for each. The feeds are not started.
func (s *Stream) newFeeds(ctx context.Context, names []string) ([]*feed, error) {
	subjects := s.Subjects()
	var out []*feed
	for _, text := range names {
		if slices.ContainsFunc(out, func(f *feed) bool { return f.name == text }) {
			continue
		}
		kind, name, _ := strings.Cut(text, ":")
		i := slices.IndexFunc(subjects, func(x console.Subject) bool { return x.Kind == kind })
		if i < 0 {
			return nil, errs.Invalid("of", text, "one of "+strings.Join(kindsOf(subjects), ", ")+", followed by :NAME if the subject has names")
		}

		f := &feed{stream: s, name: text, key: text, subject: &subjects[i], readers: map[*Reader]struct{}{}}
		if err := auth.Ask(ctx, s.Auth, f.subject.Needs(name)); err != nil {
			return nil, err
		}
		if f.subject.Filtered {
			p := auth.FromContext(ctx)
			f.caller = &auth.Principal{Name: p.Name, Door: p.Door, Addr: p.Addr, Shown: p.Shown}
			f.key = fmt.Sprintf("%q %q %q %v", text, p.Actor(), p.Host(), p.Shown)
		}
		if f.subject.Events != nil {
			var err error
			if f.events, err = f.subject.Events(name); err != nil {
				return nil, err
			}
		}
		out = append(out, f)
	}
	return out, nil
}

func kindsOf(subjects []console.Subject) (kinds []string) {
	for i := range subjects {
		kinds = append(kinds, subjects[i].Kind)
	}
	slices.Sort(kinds)
	return kinds
}

// addReader creates a reader of feeds. It shares a running feed with the same key if there is one, and
// starts the others.
func (s *Stream) addReader(feeds []*feed) (*Reader, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, watch.ErrClosed
	}

	r := &Reader{stream: s, wake: leader.NewSignal(), nextKeepAlive: time.Now().Add(keepAliveInterval)}
	for _, f := range feeds {
		if shared := s.feeds[f.key]; shared != nil {
			f = shared
		} else {
			s.feeds[f.key] = f
			f.start()
		}
		f.readers[r] = struct{}{}
		r.feeds = append(r.feeds, f)
	}
	s.readers[r] = struct{}{}
	return r, nil
}

// scheduleFlush is called by the event hub when a feed may have events. It must not block.
func (s *Stream) scheduleFlush() {
	if !s.flushScheduled.CompareAndSwap(false, true) {
		return
	}
	wait := batchDelay
	if time.Now().UnixMilli()-s.lastFlush.Load() < busyBatchDelay.Milliseconds() {
		wait = busyBatchDelay
	}
	time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.lastFlush.Store(time.Now().UnixMilli())
		s.flush()
	})
}

// flush queues the pending changes of all feeds for their readers. The caller holds mu.
func (s *Stream) flush() {
	s.flushScheduled.Store(false) // before polling, so that a later event schedules another flush
	revision := s.Events.Dispatched()
	for _, f := range s.feeds {
		if f.follower == nil {
			continue
		}
		if m, ok := f.collectChanges(); ok {
			f.broadcast(m)
		}
	}

	s.revision = max(s.revision, revision)
	for r := range s.readers {
		r.stampRevision()
	}
}

// marshalState encodes the result of Subject.State as JSON, or passes on its error.
func marshalState(v any, err error) (json.RawMessage, error) {
	if err != nil {
		return nil, err
	}
	return operation.ResponseJSON(v)
}
