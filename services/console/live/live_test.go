package live

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/auth/authtest"
	"nekoq/services/console"
	"nekoq/services/console/api"
	"nekoq/services/errs"
	"nekoq/services/watch"
)

// world is a stream over a hub, with a subject things of topic 1 and a state health.
type world struct {
	*Stream
	t        *testing.T
	hub      *watch.Hub
	revision uint64
	health   atomic.Int64
	asked    atomic.Int64 // how often health was asked
	past     []console.NamedChange
	reaches  bool // the history reaches back far enough
}

func newWorld(t *testing.T, who auth.Authorizer) *world {
	w := &world{t: t, hub: watch.NewHub(watch.Options{}), reaches: true}
	demand := func(kind string) func(string) []auth.Demand {
		return func(name string) []auth.Demand {
			return []auth.Demand{{Action: auth.Watch, Resource: auth.Resource{Service: "test", Kind: kind, Name: name}}}
		}
	}
	things := console.Subject{Kind: "things", Needs: demand("things"), Events: func(prefix string) (console.Events, error) {
		if prefix == "bad" {
			return console.Events{}, errs.Invalid("of", prefix, "another one")
		}
		f := watch.Filter{Topic: 1}
		if prefix != "" {
			f.Start, f.End = []byte(prefix), []byte(prefix+"\xff")
		}
		return console.Events{
			Filter: f,
			Change: func(e *watch.Event) (console.NamedChange, bool) {
				return console.NamedChange{Name: string(e.Key)}, true
			},
			Since: func(context.Context, uint64, int) ([]console.NamedChange, bool, error) {
				return w.past, w.reaches, nil
			},
		}, nil
	}}
	health := console.Subject{Kind: "health", Needs: demand("health"), State: func(context.Context) (any, error) {
		w.asked.Add(1)
		return w.health.Load(), nil
	}}
	w.Stream = New(Deps{
		Events: w.hub, Auth: who, Logger: slog.New(slog.DiscardHandler),
		Subjects: func() []console.Subject { return []console.Subject{things, health} },
		Revision: func(context.Context, bool) (uint64, error) { return w.revision, nil },
	})
	return w
}

func (w *world) end() {
	w.Close()
	w.hub.Close()
}

func (w *world) change(names ...string) {
	for _, n := range names {
		w.revision++
		w.hub.Publish([]watch.Event{{Topic: 1, Revision: w.revision, Key: []byte(n)}})
		w.hub.Reached(w.revision)
	}
}

func (w *world) open(revision *uint64, of ...string) *Reader {
	r, err := w.Open(w.t.Context(), &api.WatchRequest{Of: of, Revision: revision})
	require.NoError(w.t, err)
	return r
}

// next returns the next message as text, with its revision.
func (w *world) next(r *Reader) string {
	m, err := r.Next(w.t.Context())
	require.NoError(w.t, err)
	text := m.Kind
	if m.Of != "" {
		text += " " + m.Of
	}
	for _, c := range m.Changes {
		text += " " + c.Name
	}
	if m.Value != nil {
		text += " " + string(m.Value.(json.RawMessage))
	}
	return fmt.Sprintf("%s @%d", text, m.Revision)
}

func inBubble(t *testing.T, who auth.Authorizer, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, who)
		defer w.end()
		test(w)
	})
}

func TestChangesAreBatchedAndDeduplicated(t *testing.T) {
	inBubble(t, auth.AllowAll{}, func(w *world) {
		w.change("a/0")
		all, below := w.open(nil, "things"), w.open(nil, "things:b")
		require.Equal(w.t, "alive @1", w.next(all))
		require.Equal(w.t, "alive @1", w.next(below))

		start := time.Now()
		w.change("a/1", "b/1", "a/1")
		require.Equal(w.t, "change things a/1 b/1 @4", w.next(all))
		require.Equal(w.t, batchDelay, time.Since(start))
		require.Equal(w.t, "change things:b b/1 @4", w.next(below))

		// Continuous changes are sent less often.
		start = time.Now()
		w.change("a/2")
		require.Equal(w.t, "change things a/2 @5", w.next(all))
		require.Equal(w.t, busyBatchDelay, time.Since(start))
	})
}

// Only the last message of a batch may carry its revision, because a client that resumed after the first
// would miss the others.
func TestRevisionCoversAllEarlierChanges(t *testing.T) {
	inBubble(t, auth.AllowAll{}, func(w *world) {
		r := w.open(nil, "things:a", "things:b", "things:a")
		w.next(r)
		w.change("a", "b")
		got := []string{w.next(r), w.next(r)}
		if got[0][len("change things:")] == 'b' {
			require.Equal(w.t, []string{"change things:b b @0", "change things:a a @2"}, got)
		} else {
			require.Equal(w.t, []string{"change things:a a @0", "change things:b b @2"}, got)
		}
	})
}

func TestKeepAliveCarriesTheRevision(t *testing.T) {
	inBubble(t, auth.AllowAll{}, func(w *world) {
		r := w.open(nil, "things:a")
		w.next(r)
		w.change("b", "c")
		start := time.Now()
		require.Equal(w.t, "alive @2", w.next(r))
		require.Equal(w.t, keepAliveInterval, time.Since(start))
	})
}

func TestResume(t *testing.T) {
	inBubble(t, auth.AllowAll{}, func(w *world) {
		w.change("a", "b", "c")
		w.past = []console.NamedChange{{Name: "c"}}
		at := func(n uint64) *uint64 { return &n }

		require.Equal(w.t, "change things c @3", w.next(w.open(at(2), "things")))

		w.reaches = false
		require.Equal(w.t, "reset things @3", w.next(w.open(at(1), "things")))

		// Nothing was missed: the next message is of what happens now.
		r := w.open(at(3), "things")
		w.change("d")
		require.Equal(w.t, "change things d @4", w.next(r))

		// The state was replaced by an older one.
		w.reaches = true
		require.Equal(w.t, "reset things @4", w.next(w.open(at(9), "things")))
	})
}

func TestBusyFeedPauses(t *testing.T) {
	inBubble(t, auth.AllowAll{}, func(w *world) {
		r := w.open(nil, "things")
		w.next(r)
		for i := range 2 * maxNames {
			w.change(fmt.Sprint(i))
		}
		require.Equal(w.t, "reset things @0", w.next(r), "who resumes must not miss what the pause hides")

		w.change("hidden")
		start := time.Now()
		require.Equal(w.t, fmt.Sprintf("reset things @%d", 2*maxNames+1), w.next(r))
		require.Equal(w.t, pauseTime, time.Since(start))

		w.change("seen")
		require.Equal(w.t, fmt.Sprintf("change things seen @%d", 2*maxNames+2), w.next(r))
	})
}

func TestSlowReaderHasABoundedQueue(t *testing.T) {
	inBubble(t, auth.AllowAll{}, func(w *world) {
		r := w.open(nil, "things", "health")
		for i := range 3 * maxQueue {
			w.change(fmt.Sprint(i))
			time.Sleep(2 * batchDelay)
		}
		synctest.Wait()
		require.LessOrEqual(w.t, len(r.queue), maxQueue)
		require.Equal(w.t, "reset things @0", w.next(r))
		require.Regexp(w.t, "^state health 0 @[1-9]", w.next(r), "all before it is in the reset")
	})
}

func TestOneStateForAllReaders(t *testing.T) {
	inBubble(t, auth.AllowAll{}, func(w *world) {
		readers := []*Reader{}
		for range 50 {
			r := w.open(nil, "health")
			require.Equal(w.t, "alive @0", w.next(r))
			require.Equal(w.t, "state health 0 @0", w.next(r))
			readers = append(readers, r)
		}
		require.EqualValues(w.t, 1, w.asked.Load())

		time.Sleep(5*defaultStateInterval + defaultStateInterval/2) // no change, so no message
		w.health.Store(7)
		for _, r := range readers {
			require.Equal(w.t, "state health 7 @0", w.next(r))
		}
		require.EqualValues(w.t, 7, w.asked.Load())

		// Without readers the state is not polled.
		for _, r := range readers {
			r.Close()
		}
		time.Sleep(5 * defaultStateInterval)
		require.EqualValues(w.t, 7, w.asked.Load())
		require.Empty(w.t, w.feeds)
	})
}

func TestAStateThatChangesDuringOpenIsSentOnce(t *testing.T) {
	inBubble(t, auth.AllowAll{}, func(w *world) {
		w.Revision = func(context.Context, bool) (uint64, error) {
			synctest.Wait()
			w.health.Store(7)
			time.Sleep(defaultStateInterval + defaultStateInterval/2)
			return 0, nil
		}
		r := w.open(nil, "health")
		require.Equal(w.t, "alive @0", w.next(r))
		require.Equal(w.t, "state health 7 @0", w.next(r))
		require.Equal(w.t, "alive @0", w.next(r))
	})
}

func TestInvalidSubjectsAreRejected(t *testing.T) {
	deny := &authtest.Recorder{Answer: func(a authtest.Ask) error {
		if a.Resource.Name == "secret" {
			return errs.New(errs.Forbidden, "no")
		}
		return nil
	}}
	inBubble(t, deny, func(w *world) {
		for of, code := range map[string]errs.Code{"nothing:a": errs.InvalidArgument, "things:bad": errs.InvalidArgument, "things:secret": errs.Forbidden} {
			_, err := w.Open(w.t.Context(), &api.WatchRequest{Of: []string{"things", of}})
			require.True(w.t, errs.Has(err, code), "%s: %v", of, err)
		}
		_, err := w.Open(w.t.Context(), &api.WatchRequest{})
		require.True(w.t, errs.Has(err, errs.InvalidArgument))
		require.Empty(w.t, w.feeds)
	})
}

func TestCloseEndsReaders(t *testing.T) {
	inBubble(t, auth.AllowAll{}, func(w *world) {
		r := w.open(nil, "things")
		w.next(r)
		time.AfterFunc(time.Second, w.Close)
		_, err := r.Next(w.t.Context())
		require.True(w.t, errs.Has(err, errs.ShuttingDown), "%v", err)
	})
}
