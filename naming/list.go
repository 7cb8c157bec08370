package naming

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"nekoq/internal/longpoll"
	"nekoq/naming/api"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// serviceList gives the list of services its indexes, one for each area that is asked for.
type serviceList struct {
	follow follow

	mu sync.Mutex
	of map[string]*answer // by area
}

func (l *serviceList) init() { l.of = map[string]*answer{} }

// maxAreas is for how many areas the index of the list is remembered.
const maxAreas = 1000

// allServices gives the services of an area, or of all for "", in the order of names and areas,
// with their index.
func (s *Service) allServices(area string) ([]api.Service, uint64) {
	d := s.directory()
	var list []api.Service
	for _, x := range s.registry.Summaries() {
		if area == "" || x.Area == area {
			list = append(list, api.Service{Name: x.Title, Area: x.Area, Instances: x.Instances, Healthy: x.Healthy, Tags: x.Tags})
		}
	}

	add := func(in, lower, title string) *api.Service {
		at, ok := slices.BinarySearchFunc(list, [2]string{lower, in}, compareService)
		if !ok {
			list = slices.Insert(list, at, api.Service{Name: title, Area: in})
		}
		return &list[at]
	}
	d.AllInstances(func(in, lower string, x *table.Instance) {
		if area != "" && area != in {
			return
		}
		svc := add(in, lower, x.Service)
		svc.Instances++
		svc.Healthy++
		svc.Tags = slices.Clone(svc.Tags) // those of the registry are shared
		for _, tag := range x.Tags {
			if i, have := slices.BinarySearch(svc.Tags, tag); !have {
				svc.Tags = slices.Insert(svc.Tags, i, tag)
			}
		}
	})
	d.AllServices(func(in, lower string, x *table.Service) {
		if area == "" || area == in {
			add(in, lower, x.Title).ServiceSpec = shownSpec(&x.Spec)
		}
	})

	// Only names, areas and tags count: the figures change all the time.
	h := xxhash.New()
	for i := range list {
		b, _ := json.Marshal([]any{strings.ToLower(list[i].Name), list[i].Area, list[i].Tags})
		_, _ = h.Write(b)
	}
	return list, s.list.indexOf(s, area, h.Sum64()&(1<<hashBits-1))
}

func compareService(x api.Service, key [2]string) int {
	return cmp.Or(strings.Compare(strings.ToLower(x.Name), key[0]), strings.Compare(x.Area, key[1]))
}

func (l *serviceList) indexOf(s *Service, area string, hash uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.of[area]
	if old != nil && old.hash == hash {
		return old.index
	}
	if len(l.of) >= maxAreas {
		for _, a := range l.of {
			raise(&s.floor, a.index)
		}
		clear(l.of)
	}
	a := &answer{hash: hash, index: s.indexOf(0, hash, old)}
	l.of[area] = a
	return a.index
}

// List gives services in the order of their names and areas.
func (s *Service) List(ctx context.Context, r *api.ListRequest) (*api.ServiceList, error) {
	if err := s.Ready(ctx); err != nil {
		return nil, err
	}
	all, index := s.allServices(r.Area)
	out := &api.ServiceList{Services: []api.Service{}, Index: index}
	if c := r.Cursor(); c != nil {
		lower, area, _ := strings.Cut(string(c), "\x00")
		at, _ := slices.BinarySearchFunc(all, [2]string{lower, area}, compareService)
		all = all[at:]
	}

	prefix, search, sight := strings.ToLower(r.Prefix), strings.ToLower(r.Search), auth.SightOf(ctx, "naming", "service")
	for i := range all {
		x := &all[i]
		lower := strings.ToLower(x.Name)
		if !strings.HasPrefix(lower, prefix) || !strings.Contains(lower, search) || r.Tag != "" && !slices.Contains(x.Tags, r.Tag) || !sight.Shows(api.ResourceOf(x.Area, lower)) {
			continue
		}
		if operation.IsPageFull(&r.Page, out.Services) {
			out.GoOnAt([]byte(lower + "\x00" + x.Area))
			break
		}
		out.Services = append(out.Services, *x)
	}
	s.judgeChecks(out.Services)
	return out, nil
}

// judgeChecks counts the healthy instances of services that are checked: the list only knows whose
// client is heard.
func (s *Service) judgeChecks(list []api.Service) {
	d, checked := s.directory(), map[[2]string]bool{}
	s.registry.EachChecked(func(area, lower string) { checked[[2]string{area, lower}] = true })
	for i := range list {
		x := &list[i]
		lower := strings.ToLower(x.Name)
		judge := x.Check != nil || checked[[2]string{x.Area, lower}]
		d.Instances(x.Area, lower, func(one *table.Instance) { judge = judge || len(one.Checks) > 0 })
		if !judge {
			continue
		}

		_, instances := s.gather(s.registry.Find(lower), lower, x.Area, d)
		x.Healthy = 0
		for j := range instances {
			if instances[j].isHealthy() {
				x.Healthy++
			}
		}
	}
}

// listWatcher follows the list of services.
type listWatcher struct {
	s     *Service
	area  string
	index uint64
	open  bool
}

// WatchList follows the list of services.
func (s *Service) WatchList(ctx context.Context, r *api.WatchListRequest) (operation.Source[api.ServiceList], error) {
	if err := s.Ready(ctx); err != nil {
		return nil, err
	}
	if err := s.enterWatcher(); err != nil {
		return nil, err
	}
	s.list.follow.waiting.Add(1)
	return &listWatcher{s: s, area: r.Area, index: r.Index, open: true}, nil
}

// Next blocks until the list is another one than the reader has.
func (w *listWatcher) Next(ctx context.Context) (*api.ServiceList, error) {
	if !w.open {
		return nil, errs.New(errs.Canceled, "the watch is closed")
	}
	return longpoll.Until(ctx, func(context.Context) (*api.ServiceList, longpoll.Wait, error) {
		changed := w.s.list.follow.next()
		list := w.Present()
		if list.Index == w.index {
			wait, err := w.s.waitFor(changed)
			return nil, wait, err
		}
		w.index = list.Index
		return list, nil, nil
	})
}

// Present is the list as it is.
func (w *listWatcher) Present() *api.ServiceList {
	list, index := w.s.allServices(w.area)
	if list == nil {
		list = []api.Service{}
	}
	return &api.ServiceList{Services: list, Index: index}
}

// Close ends the watch.
func (w *listWatcher) Close() {
	if w.open {
		w.open = false
		w.s.list.follow.waiting.Add(-1)
		w.s.watchers.Add(-1)
	}
}
