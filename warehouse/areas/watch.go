package areas

import (
	"context"
	"strconv"

	"nekoq/internal/longpoll"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/watch"
	"nekoq/warehouse/areas/api"
	"nekoq/warehouse/areas/internal/table"
)

// watchBuffer is the number of events buffered for a slow reader. After an overflow, the reader gets the whole tree.
const watchBuffer = 256

// Watcher is one watch of the tree, read by one goroutine. A reader that falls
// behind gets the whole tree instead of the changes.
type Watcher struct {
	s             *Service
	user          string // holds the watch in Service.watchers
	live          *watch.Follower
	revision      uint64 // the tree revision that the reader has
	needsSnapshot bool   // the next update is the whole tree
	open          bool
}

// Watch starts a watch. The first message is the whole tree, unless req.Revision is the current revision.
func (s *Service) Watch(ctx context.Context, req *api.WatchRequest) (*Watcher, error) {
	user := auth.FromContext(ctx).Name
	if limit := s.watchLimit(); !s.watchers.Acquire(limit.Max, user, 1) {
		return nil, errs.New(errs.TooManyRequests,
			"too many area watches: %s (areas.max_watchers); close unused watches, or raise the limit", s.watchers.Usage(limit)).
			With(errs.Detail{Field: "areas.max_watchers", Limit: strconv.FormatInt(limit.Max, 10)})
	}

	// Subscribe before reading the tree, so that no change is missed in between.
	w := &Watcher{s: s, user: user, needsSnapshot: true, open: true, live: watch.Follow(s.events, watch.Filter{Topic: table.Topic}, watchBuffer)}
	t, err := s.Tree(ctx, false /* stale */)
	if err != nil {
		w.Close()
		return nil, err
	}
	if req.Revision == nil {
		return w, nil
	}

	w.revision = *req.Revision
	if w.revision > t.Revision() {
		w.Close()
		return nil, errs.New(errs.FutureRevision, "revision: %d is ahead of the area tree, which is at revision %d", w.revision, t.Revision()).
			With(errs.Detail{Field: "revision", Value: strconv.FormatUint(w.revision, 10), Limit: "at most " + strconv.FormatUint(t.Revision(), 10)})
	}
	w.needsSnapshot = w.revision != t.Revision()
	return w, nil
}

// Next blocks until the next update. It may be called again after a context error; any other error ends the watch.
func (w *Watcher) Next(ctx context.Context) (*api.Change, error) {
	if !w.open {
		return nil, errs.New(errs.Canceled, "the watch is closed")
	}

	var events []watch.Event
	receive := func(ctx context.Context) (err error) {
		events, w.needsSnapshot, err = w.live.Next(ctx)
		return err
	}
	return longpoll.Until(ctx, func(ctx context.Context) (*api.Change, longpoll.Wait, error) {
		if w.needsSnapshot {
			tree, err := w.snapshot(ctx)
			return tree, nil, err
		}
		if change := w.coalesce(events); change != nil {
			return change, nil, nil
		}
		return nil, receive, nil
	})
}

// snapshot returns an update with this node's whole tree.
func (w *Watcher) snapshot(ctx context.Context) (*api.Change, error) {
	t, err := w.s.Tree(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	change := &api.Change{Changed: true, Revision: t.Revision(), Full: true, Areas: All(t)}
	w.revision, w.needsSnapshot = change.Revision, false
	return change, nil
}

// coalesce merges events into one update, in which the last event of each area wins. It returns nil if
// the reader has already seen them all.
func (w *Watcher) coalesce(evs []watch.Event) *api.Change {
	change := &api.Change{Changed: true}
	last := map[string]int{}
	for i := range evs {
		if evs[i].Revision > w.revision {
			last[string(evs[i].Key)] = i
		}
	}

	for i := range evs {
		ev, ok := evs[i].Data.(table.Event)
		if !ok || evs[i].Revision <= w.revision || last[ev.Area.Name] != i {
			continue
		}
		if ev.Deleted {
			change.Deleted = append(change.Deleted, ev.Area.Name)
		} else {
			change.Areas = append(change.Areas, toAPI(ev.Area))
		}
		change.Revision = evs[i].Revision
	}

	if change.Revision == 0 {
		return nil
	}
	w.revision = change.Revision
	return change
}

// At returns the tree revision that the reader has.
func (w *Watcher) At() uint64 { return w.revision }

// Close ends the watch. It is called by the reader.
func (w *Watcher) Close() {
	if !w.open {
		return
	}
	w.open = false
	w.s.watchers.Release(w.user, 1)
	w.live.Close()
}
