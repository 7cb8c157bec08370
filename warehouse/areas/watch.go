package areas

import (
	"context"
	"strconv"

	"nekoq/internal/longpoll"
	"nekoq/services/errs"
	"nekoq/services/watch"
	"nekoq/warehouse/areas/api"
	"nekoq/warehouse/areas/internal/table"
)

// watchBuffer is the most events kept for a slow reader, who then gets the whole
// tree.
const watchBuffer = 256

// Watcher is one watch of the tree, read by one goroutine. A reader that falls
// behind gets the whole tree instead of the changes.
type Watcher struct {
	s    *Service
	live *watch.Follower
	at   uint64 // revision of the tree that the reader has
	full bool   // the next update is the whole tree
	open bool
}

// Watch begins a watch. The first message is the whole tree, unless the caller has the
// present one.
func (s *Service) Watch(ctx context.Context, r *api.WatchRequest) (*Watcher, error) {
	if n := s.watchers.Add(1); n > int64(s.cfg.Load().MaxWatchers) {
		s.watchers.Add(-1)
		return nil, errs.New(errs.TooManyRequests, "too many area watches: the limit is areas.max_watchers = %d", s.cfg.Load().MaxWatchers).
			With(errs.Detail{Field: "areas.max_watchers", Limit: strconv.Itoa(s.cfg.Load().MaxWatchers)})
	}

	// Following begins before the view is taken, so that no change falls between the two.
	w := &Watcher{s: s, full: true, open: true, live: watch.Follow(s.events, watch.Filter{Topic: table.Topic}, watchBuffer)}
	t, err := s.Tree(ctx, false)
	if err != nil {
		w.Close()
		return nil, err
	}
	if r.Revision == nil {
		return w, nil
	}

	w.at = *r.Revision
	if w.at > t.Revision() {
		w.Close()
		return nil, errs.New(errs.FutureRevision, "revision: %d is ahead of the area tree, which is at revision %d", w.at, t.Revision()).
			With(errs.Detail{Field: "revision", Value: strconv.FormatUint(w.at, 10), Limit: "at most " + strconv.FormatUint(t.Revision(), 10)})
	}
	w.full = w.at != t.Revision()
	return w, nil
}

// Next blocks for the next update. It may be called again when its context ended;
// any other error ends the watch.
func (w *Watcher) Next(ctx context.Context) (*api.Change, error) {
	if !w.open {
		return nil, errs.New(errs.Canceled, "the watch is closed")
	}

	var events []watch.Event
	receive := func(ctx context.Context) (err error) {
		events, w.full, err = w.live.Next(ctx)
		return err
	}
	return longpoll.Until(ctx, func(ctx context.Context) (*api.Change, longpoll.Wait, error) {
		if w.full {
			tree, err := w.whole(ctx)
			return tree, nil, err
		}
		if change := w.changes(events); change != nil {
			return change, nil, nil
		}
		return nil, receive, nil
	})
}

// whole gives the tree as this node has it.
func (w *Watcher) whole(ctx context.Context) (*api.Change, error) {
	t, err := w.s.Tree(ctx, true)
	if err != nil {
		return nil, err
	}
	u := &api.Change{Changed: true, Revision: t.Revision(), Full: true, Areas: All(t)}
	w.at, w.full = u.Revision, false
	return u, nil
}

// changes folds events into one update: an area that was deleted and made anew
// stands in Areas, one that was made and deleted in Deleted. Nil is no change.
func (w *Watcher) changes(evs []watch.Event) *api.Change {
	u := &api.Change{Changed: true}
	last := map[string]int{}
	for i := range evs {
		if evs[i].Revision > w.at {
			last[string(evs[i].Key)] = i
		}
	}

	for i := range evs {
		ev, ok := evs[i].Data.(table.Event)
		if !ok || evs[i].Revision <= w.at || last[ev.Area.Name] != i {
			continue
		}
		if ev.Deleted {
			u.Deleted = append(u.Deleted, ev.Area.Name)
		} else {
			u.Areas = append(u.Areas, shown(ev.Area))
		}
		u.Revision = evs[i].Revision
	}

	if u.Revision == 0 {
		return nil
	}
	w.at = u.Revision
	return u
}

// At is the revision of the tree that the reader has.
func (w *Watcher) At() uint64 { return w.at }

// Close ends the watch. It is called by the reader.
func (w *Watcher) Close() {
	if !w.open {
		return
	}
	w.open = false
	w.s.watchers.Add(-1)
	w.live.Close()
}
