package naming

import (
	"context"
	"strings"

	"nekoq/internal/longpoll"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// watcher follows the instances of one service. It is read by one goroutine.
type watcher struct {
	s      *Service
	name   *registry.Name
	filter api.Filter
	index  uint64 // of the answer that the reader has
	leave  func()
}

// Watch follows the instances of a service. The first list comes when it is another one than the
// caller has.
func (s *Service) Watch(ctx context.Context, r *api.WatchRequest) (operation.Source[api.Instances], error) {
	if err := s.Ready(ctx); err != nil {
		return nil, err
	}
	if err := api.CheckService("service", r.Service); err != nil {
		return nil, err
	}
	if _, err := newChooser(&r.Filter); err != nil {
		return nil, err
	}
	if err := s.enterWatcher(); err != nil {
		return nil, err
	}

	w := &watcher{s: s, name: s.registry.Hold(strings.ToLower(r.Service)), filter: r.Filter, index: r.Index}
	answersOf(w.name).follow.waiting.Add(1)
	w.leave = s.subscribers.enter(ctx, s, &r.QueryRequest)
	return w, nil
}

func (s *Service) enterWatcher() error {
	if n := s.watchers.Add(1); n > int64(s.cfg.Load().MaxWatchers) {
		s.watchers.Add(-1)
		return tooMany(errs.TooManyRequests, "service watches", "naming.max_watchers", s.cfg.Load().MaxWatchers)
	}
	return nil
}

// Next blocks until the list is another one than the reader has.
func (w *watcher) Next(ctx context.Context) (*api.Instances, error) {
	return longpoll.Until(ctx, func(context.Context) (*api.Instances, longpoll.Wait, error) {
		changed := answersOf(w.name).follow.next()
		a, err := w.s.answer(w.name, &w.filter)
		if err != nil {
			return nil, nil, err
		}
		if a.Index == w.index {
			wait, err := w.s.waitFor(changed)
			return nil, wait, err
		}
		w.index = a.Index
		return a, nil, nil
	})
}

// waitFor returns the wait for a change, or an error once the node is stopping. It avoids
// Wait.Unless, which would cost each of the many watches a context for every change.
func (s *Service) waitFor(changed <-chan struct{}) (longpoll.Wait, error) {
	if s.ctx.Err() != nil {
		return nil, errs.New(errs.ShuttingDown, "the server is stopping; watch on another node")
	}
	return longpoll.Either(changed, s.ctx.Done()), nil
}

// Present is the list as it is, for a long poll that ends without news.
func (w *watcher) Present() *api.Instances {
	a, err := w.s.answer(w.name, &w.filter)
	if err != nil {
		return nil
	}
	return a
}

// Close ends the watch.
func (w *watcher) Close() {
	if w.name == nil {
		return
	}
	w.leave()
	answersOf(w.name).follow.waiting.Add(-1)
	w.s.registry.Release(w.name)
	w.s.watchers.Add(-1)
	w.name = nil
}
