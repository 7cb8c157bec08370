// Package live is the one stream of changes, GET /v1/watch: names of what changed in any
// service, and states that have no revisions.
//
// Readers that follow the same thing share one feed. It has one subscription to the event
// hub, or asks for one state, so that fifty open portals cost little more than one. Names
// are gathered for a moment and told together. A reader that is too slow, and a feed in
// which too much changes, lose names and never memory: they are told to read anew.
//
// A Stream is safe for concurrent use, a Reader is read by one goroutine. Only
// package server makes a Stream.
package live

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/console/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/watch"
)

const (
	// gatherTime is how long names are gathered before they are told, and busyTime what it is
	// while changes go on and on, which costs many readers a message each time.
	gatherTime = 100 * time.Millisecond
	busyTime   = 400 * time.Millisecond
	// aliveTime is the time between two signs of life.
	aliveTime = 10 * time.Second
	// maxSubjects bounds what one reader follows.
	maxSubjects = 32
	// freshTime bounds the wait for the leader when a reader knows more than this node.
	freshTime = 2 * time.Second
)

// Deps is what a Stream is made of.
type Deps struct {
	Events   watch.Source
	Subjects func() []console.Subject
	// Revision gives the store revision of this node's state, or with fresh one that is not
	// older than anything that was acknowledged in the cluster.
	Revision func(ctx context.Context, fresh bool) (uint64, error)
	Auth     auth.Authorizer
	Logger   *slog.Logger
}

// Stream tells any number of readers what changes.
type Stream struct {
	Deps
	scheduled atomic.Bool  // tellChanges is about to run
	told      atomic.Int64 // when it last ran for an event, in Unix milliseconds

	// The context of the goroutines that ask for states.
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu       sync.Mutex // of all below, and of all feeds and readers
	feeds    map[string]*feed
	readers  map[*Reader]struct{}
	revision uint64 // up to which all feeds have told everything, but for those that pause
	closed   bool
}

// New makes a Stream.
func New(d Deps) *Stream {
	s := &Stream{Deps: d, feeds: map[string]*feed{}, readers: map[*Reader]struct{}{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close ends all readers and what runs for them.
func (s *Stream) Close() {
	s.mu.Lock()
	s.closed = true
	for r := range s.readers {
		r.wakeUp()
	}
	s.mu.Unlock()

	s.cancel()
	s.wg.Wait()
}

// Open begins a reader. Its first message says from where on it is told everything, if the
// request does not say so.
func (s *Stream) Open(ctx context.Context, q *api.WatchRequest) (*Reader, error) {
	if len(q.Of) == 0 || len(q.Of) > maxSubjects {
		return nil, errs.Invalid("of", len(q.Of), "1 to "+strconv.Itoa(maxSubjects)+" subjects")
	}
	feeds, err := s.findFeeds(ctx, q.Of)
	if err != nil {
		return nil, err
	}

	// The reader is there before the revision is asked, so that no change falls between the two.
	r, err := s.addReader(feeds)
	if err != nil {
		return nil, err
	}
	now, err := s.Revision(ctx, false)
	if err == nil && q.Revision != nil && *q.Revision > now {
		now = s.freshRevision(ctx, now)
	}
	if err != nil {
		r.Close()
		return nil, err
	}

	if q.Revision == nil {
		r.begin(now, []api.Message{{Kind: api.Alive}})
		return r, nil
	}
	r.begin(now, s.tellPast(ctx, r.feeds, *q.Revision, now))
	return r, nil
}

// freshRevision asks the leader: a reader that comes from another node may know more than
// this one has applied. Without a leader it stays at this node's own.
func (s *Stream) freshRevision(ctx context.Context, own uint64) uint64 {
	ctx, cancel := context.WithTimeout(ctx, freshTime)
	defer cancel()
	now, err := s.Revision(ctx, true)
	if err != nil {
		return own
	}
	return now
}

// tellPast makes the messages for what happened between two revisions. A reader that is
// ahead has seen a state that was replaced by an older one.
func (s *Stream) tellPast(ctx context.Context, feeds []*feed, from, now uint64) (out []api.Message) {
	if from == now {
		return nil
	}

	for _, f := range feeds {
		if f.subject.State != nil {
			continue // comes whole anyway
		}

		if from < now && f.events.Since != nil {
			changes, ok, err := f.events.Since(ctx, from, maxNames)
			if err == nil && ok {
				if len(changes) > 0 {
					out = append(out, api.Message{Kind: api.Changed, Of: f.of, Changes: changes})
				}
				continue
			}
		}
		out = append(out, api.Message{Kind: api.Reset, Of: f.of})
	}
	return out
}

// findFeeds makes a feed, not yet in use, for each thing that is asked for, and asks
// whether the caller may follow it.
func (s *Stream) findFeeds(ctx context.Context, of []string) ([]*feed, error) {
	subjects := s.Subjects()
	var out []*feed
	for _, text := range of {
		if slices.ContainsFunc(out, func(f *feed) bool { return f.of == text }) {
			continue
		}
		kind, name, _ := strings.Cut(text, ":")
		i := slices.IndexFunc(subjects, func(x console.Subject) bool { return x.Kind == kind })
		if i < 0 {
			return nil, errs.Invalid("of", text, "one of "+strings.Join(kindsOf(subjects), ", ")+", followed by :NAME if the subject has names")
		}

		f := &feed{stream: s, of: text, subject: &subjects[i], readers: map[*Reader]struct{}{}}
		if err := auth.Ask(ctx, s.Auth, f.subject.Needs(name)); err != nil {
			return nil, err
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

// addReader makes a reader of feeds: of those that others read already, else of these.
func (s *Stream) addReader(feeds []*feed) (*Reader, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, watch.ErrClosed
	}

	r := &Reader{stream: s, wake: make(chan struct{}, 1), alive: time.Now().Add(aliveTime)}
	for _, f := range feeds {
		if shared := s.feeds[f.of]; shared != nil {
			f = shared
		} else {
			s.feeds[f.of] = f
			f.start()
		}
		f.readers[r] = struct{}{}
		r.feeds = append(r.feeds, f)
	}
	s.readers[r] = struct{}{}
	return r, nil
}

// noteEvent is called by the hub when a feed may have events. It must not wait.
func (s *Stream) noteEvent() {
	if !s.scheduled.CompareAndSwap(false, true) {
		return
	}
	wait := gatherTime
	if time.Now().UnixMilli()-s.told.Load() < busyTime.Milliseconds() {
		wait = busyTime
	}
	time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.told.Store(time.Now().UnixMilli())
		s.tellChanges()
	})
}

// tellChanges gives the readers what has come in. The caller holds mu.
func (s *Stream) tellChanges() {
	s.scheduled.Store(false) // before the look, so that a later event schedules the next
	revision := s.Events.Dispatched()
	for _, f := range s.feeds {
		if f.live == nil {
			continue
		}
		if m, any := f.collectChanges(); any {
			f.tell(m)
		}
	}

	s.revision = max(s.revision, revision)
	for r := range s.readers {
		r.seal()
	}
}

// marshalState gives the JSON of a state.
func marshalState(v any, err error) (json.RawMessage, error) {
	if err != nil {
		return nil, err
	}
	return operation.ResponseJSON(v)
}
