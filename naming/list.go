package naming

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"nekoq/internal/longpoll"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// serviceList builds and caches the list of services, and keeps its index for each requested area. It is safe
// for concurrent use.
type serviceList struct {
	catalog  *catalog
	indexes  *indexGenerator
	changes  *atomic.Uint64 // counts the changes that queries can see
	notifier notifier

	mu     sync.Mutex
	byArea map[string]*cachedResponse // only index and hash are set

	// listings holds the lists by area, as of listedChanges and listedDirectory.
	listingsMu      sync.Mutex
	listings        map[string]*listing
	listedChanges   uint64
	listedDirectory *table.Directory
}

func newServiceList(c *catalog, indexes *indexGenerator, changes *atomic.Uint64) *serviceList {
	return &serviceList{catalog: c, indexes: indexes, changes: changes, byArea: map[string]*cachedResponse{}}
}

// listing is an immutable list of services, which pages and watchers share.
type listing struct {
	services  []api.Service
	index     uint64
	recounted func() *api.ServiceList // see recountHealthy
}

// maxAreas limits the size of serviceList.byArea.
const maxAreas = 1000

// allServices returns the services of an area, sorted by name and area, and the index of that list. An
// empty area selects all areas. The list is shared and must not be modified.
func (l *serviceList) allServices(area string) ([]api.Service, uint64) {
	list := l.listingOf(area)
	return list.services, list.index
}

// listingOf returns a listing that includes all changes before the call.
func (l *serviceList) listingOf(area string) *listing {
	changes := l.changes.Load() // before the lock, so that callers who wait for it share one build
	l.listingsMu.Lock()
	defer l.listingsMu.Unlock()

	d := l.catalog.directory()
	isStale := l.listedChanges < changes || l.listedDirectory != d
	if isStale || len(l.listings) > maxAreas {
		l.listings = map[string]*listing{}
		l.listedChanges = l.changes.Load()
		l.listedDirectory = d
	}

	if l.listings[area] == nil {
		l.listings[area] = l.buildListing(area, d)
	}
	return l.listings[area]
}

func (l *serviceList) buildListing(area string, d *table.Directory) *listing {
	services, index := l.buildServices(area, d)
	recount := func() *api.ServiceList {
		list := &api.ServiceList{Services: append([]api.Service{}, services...), Index: index}
		l.recountHealthy(list.Services)
		return list
	}
	return &listing{services: services, index: index, recounted: sync.OnceValue(recount)}
}

func (l *serviceList) buildServices(area string, d *table.Directory) ([]api.Service, uint64) {
	byName := map[[2]string]*api.Service{}
	add := func(inArea, lower, displayName string) *api.Service {
		key := [2]string{lower, inArea}
		if byName[key] == nil {
			byName[key] = &api.Service{Name: displayName, Area: inArea}
		}
		return byName[key]
	}

	for _, x := range l.catalog.registry.Summaries() {
		if area == "" || x.Area == area {
			svc := add(x.Area, strings.ToLower(x.DisplayName), x.DisplayName)
			svc.Instances = x.Instances
			svc.Healthy = x.Healthy
			svc.Offline = x.Offline
			svc.Tags = slices.Clone(x.Tags)
			svc.Digest = x.Digest
		}
	}
	d.AllInstances(func(inArea, lower string, x *table.Instance) {
		if area != "" && area != inArea {
			return
		}
		svc := add(inArea, lower, x.Service)
		svc.Instances++
		svc.Healthy++
		svc.Digest += registry.Mix(xxhash.Sum64String(x.ID), x.Revision)
		svc.Tags = append(svc.Tags, x.Tags...)
	})
	d.AllServices(func(inArea, lower string, x *table.Service) {
		if area == "" || area == inArea {
			svc := add(inArea, lower, x.Title)
			svc.ServiceSpec = apiSpec(&x.Spec)
			svc.Revision = x.Revision
		}
	})
	d.AllEdits(func(name table.Name, x *table.Edit) {
		if svc := byName[[2]string{name.Service, name.Area}]; svc != nil {
			svc.Digest += x.Revision
		}
	})

	// The index covers only names, areas and tags, because the instance counts change constantly.
	list := make([]api.Service, 0, len(byName))
	h := xxhash.New()
	for _, key := range slices.SortedFunc(maps.Keys(byName), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		svc := byName[key]
		slices.Sort(svc.Tags)
		svc.Tags = slices.Compact(svc.Tags)
		list = append(list, *svc)

		b, _ := json.Marshal([]any{key[0], svc.Area, svc.Tags})
		_, _ = h.Write(b)
	}
	return list, l.indexOf(area, h.Sum64())
}

func compareService(x api.Service, key [2]string) int {
	return cmp.Or(strings.Compare(strings.ToLower(x.Name), key[0]), strings.Compare(x.Area, key[1]))
}

func (l *serviceList) indexOf(area string, hash uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.byArea[area]
	if old != nil && old.hash == hash {
		return old.index
	}
	if len(l.byArea) >= maxAreas {
		for _, entry := range l.byArea {
			l.indexes.retire(entry.index)
		}
		clear(l.byArea)
	}
	entry := &cachedResponse{hash: hash, index: l.indexes.next(0, hash, old)}
	l.byArea[area] = entry
	return entry.index
}

// List returns a page of services, sorted by name and area.
func (s *Service) List(ctx context.Context, req *api.ListRequest) (*api.ServiceList, error) {
	if err := s.Ready(ctx); err != nil {
		return nil, err
	}
	all, index := s.list.allServices(req.Area)
	resp := &api.ServiceList{Services: []api.Service{}, Index: index}
	if c := req.Cursor(); c != nil {
		lower, area, _ := strings.Cut(string(c), "\x00")
		at, _ := slices.BinarySearchFunc(all, [2]string{lower, area}, compareService)
		all = all[at:]
	}

	prefix := strings.ToLower(req.Prefix)
	search := strings.ToLower(req.Search)
	visible := auth.SightOf(ctx, "naming", "service")
	for i := range all {
		x := &all[i]
		lower := strings.ToLower(x.Name)
		if !strings.HasPrefix(lower, prefix) || !strings.Contains(lower, search) {
			continue
		}
		lacksTag := req.Tag != "" && !slices.Contains(x.Tags, req.Tag)
		if lacksTag || !visible.Shows(api.ResourceOf(x.Area, lower)) {
			continue
		}
		if operation.IsPageFull(&req.Page, resp.Services) {
			resp.GoOnAt([]byte(lower + "\x00" + x.Area))
			break
		}
		resp.Services = append(resp.Services, *x)
	}
	s.list.recountHealthy(resp.Services)
	return resp, nil
}

// recountHealthy corrects the counts of the services that have checks, overrides or persistent instances.
// allServices considers only registrations and heartbeats.
func (l *serviceList) recountHealthy(list []api.Service) {
	d := l.catalog.directory()
	for i := range list {
		x := &list[i]
		lower := strings.ToLower(x.Name)
		n := l.catalog.registry.Find(lower)
		if !l.needsRecount(x, n, d.Rows(lower)) {
			continue
		}

		counts := l.cachedCounts(n, lower, x.Area, d)
		x.Instances = counts.instances
		x.Healthy = counts.healthy
		x.Offline = counts.offline
	}
}

// needsRecount reports whether a service has checks, overrides or persistent instances. n and rows may be nil.
func (l *serviceList) needsRecount(x *api.Service, n *registry.Name, rows *table.Rows) bool {
	if x.Check != nil {
		return true
	}
	if rows != nil && rows.Instances+rows.Edits > 0 {
		return true
	}
	return n != nil && l.catalog.registry.HasChecks(n, x.Area)
}

// healthCounts counts the instances of a service in one area.
type healthCounts struct {
	version                     serviceVersion
	instances, healthy, offline int
}

// cachedCounts is countInstances with a cache. n is nil if the registry does not know the service.
func (l *serviceList) cachedCounts(n *registry.Name, lower, area string, d *table.Directory) healthCounts {
	if n == nil {
		return l.catalog.countInstances(nil, lower, area, d)
	}
	cache := cacheOf(n)
	cache.mu.Lock()
	defer cache.mu.Unlock()

	counts := cache.counts[area]
	if version := l.catalog.versionOf(n, d); counts.version != version {
		if cache.counts == nil || len(cache.counts) > maxAreas {
			cache.counts = map[string]healthCounts{}
		}
		counts = l.catalog.countInstances(n, lower, area, d)
		counts.version = version
		cache.counts[area] = counts
	}
	return counts
}

// listWatcher is the stream source of WatchList.
type listWatcher struct {
	s     *Service
	user  string
	area  string
	index uint64
	open  bool
}

// WatchList streams the list of services whenever its names, areas or tags change.
func (s *Service) WatchList(ctx context.Context, req *api.WatchListRequest) (operation.Source[api.ServiceList], error) {
	if err := s.Ready(ctx); err != nil {
		return nil, err
	}
	user := auth.FromContext(ctx).Name
	if err := s.acquireWatchSlot(ctx, user); err != nil {
		return nil, err
	}
	s.list.notifier.watchers.Add(1)
	return &listWatcher{s: s, user: user, area: req.Area, index: req.Index, open: true}, nil
}

// Next blocks until the list's index differs from the reader's.
func (w *listWatcher) Next(ctx context.Context) (*api.ServiceList, error) {
	if !w.open {
		return nil, errs.New(errs.Canceled, "the watch is closed")
	}
	return longpoll.Until(ctx, func(context.Context) (*api.ServiceList, longpoll.Wait, error) {
		changed := w.s.list.notifier.Next()
		list := w.s.list.listingOf(w.area)
		if list.index == w.index {
			wait, err := w.s.waitFor(changed)
			return nil, wait, err
		}
		w.index = list.index
		return list.recounted(), nil, nil
	})
}

// Present returns the current list, which is shared. It returns the same pointer until something changes.
func (w *listWatcher) Present() *api.ServiceList { return w.s.list.listingOf(w.area).recounted() }

// Close ends the watch.
func (w *listWatcher) Close() {
	if w.open {
		w.open = false
		w.s.list.notifier.watchers.Add(-1)
		w.s.watchers.Release(w.user, 1)
	}
}
