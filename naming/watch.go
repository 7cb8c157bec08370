package naming

import (
	"context"
	"strings"

	"nekoq/internal/longpoll"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// watcher is the stream source of Watch. It is read by one goroutine.
type watcher struct {
	s           *Service
	name        *registry.Name
	user        string
	filter      api.Filter
	index       uint64 // the index of the reader's last response
	unsubscribe func()
}

// Watch streams the instances of a service. It sends the first list as soon as the index differs from req.Index.
func (s *Service) Watch(ctx context.Context, req *api.WatchRequest) (operation.Source[api.Instances], error) {
	if err := s.Ready(ctx); err != nil {
		return nil, err
	}
	if err := api.CheckService("service", req.Service); err != nil {
		return nil, err
	}
	if _, err := compileFilter(&req.Filter); err != nil {
		return nil, err
	}
	user := auth.FromContext(ctx).Name
	if err := s.acquireWatchSlot(ctx, user); err != nil {
		return nil, err
	}

	w := &watcher{s: s, user: user, name: s.registry.Hold(strings.ToLower(req.Service)), filter: req.Filter, index: req.Index}
	cacheOf(w.name).notifier.watchers.Add(1)
	w.unsubscribe = s.subscribers.addWatch(ctx, s, &req.QueryRequest)
	return w, nil
}

func (s *Service) acquireWatchSlot(ctx context.Context, user string) error {
	if !s.watchers.Acquire(int64(s.cfg.Load().MaxWatchers), user, 1) {
		return errTooMany(errs.TooManyRequests, "service watches", "naming.max_watchers", s.watcherUsage(ctx), "close some")
	}
	return nil
}

// Next blocks until the list's index differs from the reader's.
func (w *watcher) Next(ctx context.Context) (*api.Instances, error) {
	return longpoll.Until(ctx, func(context.Context) (*api.Instances, longpoll.Wait, error) {
		changed := cacheOf(w.name).notifier.Next()
		resp, err := w.s.cache.responseFor(w.name, &w.filter)
		if err != nil {
			return nil, nil, err
		}
		if resp.Index == w.index {
			wait, err := w.s.waitFor(changed)
			return nil, wait, err
		}
		w.index = resp.Index
		return resp, nil, nil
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

// Present returns the current list, for a long poll that times out.
func (w *watcher) Present() *api.Instances {
	resp, err := w.s.cache.responseFor(w.name, &w.filter)
	if err != nil {
		return nil
	}
	return resp
}

// Close ends the watch.
func (w *watcher) Close() {
	if w.name == nil {
		return
	}
	w.unsubscribe()
	cacheOf(w.name).notifier.watchers.Add(-1)
	w.s.registry.Release(w.name)
	w.s.watchers.Release(w.user, 1)
	w.name = nil
}
