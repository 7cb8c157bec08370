package consul

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"uuid"

	"nekoq/internal/longpoll"
	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// respondInstances responds with the matching instances of the service in the path, in the form that
// convert returns. All routes use the same order, because some clients pair the items of two responses by
// position.
func respondInstances[T any](s *Door, r *request, convert func(list []entry) []T) error {
	if err := prepareFilter[T](r); err != nil {
		return err
	}
	if api.CheckService("service", r.pathArg) != nil {
		return s.respondEmptyList(r) // no service can have this name
	}

	req := api.QueryRequest{Service: r.pathArg, Subscriber: r.subscriberName(), Filter: api.Filter{Area: r.area}}
	var wait longpoll.Wait
	if r.number("index") > 0 {
		src, err := s.calls.watch(r.Context(), &api.WatchRequest{QueryRequest: req})
		if err != nil {
			return err
		}
		defer src.Close()
		wait = func(ctx context.Context) error {
			_, err := src.Next(ctx)
			return err
		}
		if err := wait(r.Context()); err != nil { // the first message is the present state
			return err
		}
	}

	// As in Consul, all views of a service share one index, except for the list of its checks.
	query, onlyChecks := r.area+" "+strings.ToLower(r.pathArg), strings.HasPrefix(r.URL.Path, "/v1/health/checks/")
	if onlyChecks {
		query = r.queryKey()
	}

	read := func() (catalogResult, error) {
		found, err := s.calls.query(r.Context(), &req)
		if err != nil {
			return catalogResult{}, err
		}

		all := make([]entry, len(found.Instances))
		res := catalogResult{content: all}
		for i := range all {
			all[i] = s.toEntry(&found.Instances[i])
			res.modified = max(res.modified, all[i].modifyIndex())
		}

		list := slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return !r.matchesEntry(&e) })
		sortByDistance(r, list, func(e entry) string { return e.Node.Node })
		res.body, err = applyFilter(r, convert(list))
		if onlyChecks {
			res.content, res.modified = res.body, 0
		}
		return res, err
	}

	return s.blockingCatalogRead(r, query, read, wait)
}

// sortByDistance implements the parameter near. There are no network coordinates, so it only moves the
// items of the named node to the front.
func sortByDistance[T any](r *request, list []T, nodeOf func(T) string) {
	near := r.get("near")
	if near == "" {
		return
	}
	if near == "_agent" || near == "_ip" {
		near = r.agent.name
	}

	distance := func(x T) int {
		if nodeOf(x) == near {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(list, func(a, b T) int { return cmp.Compare(distance(a), distance(b)) })
}

// subscriberName returns the User-Agent, under which the caller is listed as a subscriber of a service.
// It returns "" for Go's default, which identifies no program, and for overlong values.
func (r *request) subscriberName() string {
	name := r.UserAgent()
	if strings.HasPrefix(name, "Go-http-client") || len(name) > 200 {
		return ""
	}
	return name
}

// matchesEntry reports whether e matches all tag and node-meta parameters.
func (r *request) matchesEntry(e *entry) bool {
	for _, tag := range r.query["tag"] {
		if !slices.ContainsFunc(e.Service.Tags, func(t string) bool { return strings.EqualFold(t, tag) }) {
			return false
		}
	}
	return r.matchesNode(e.Node)
}

func (r *request) matchesNode(n *node) bool {
	for _, pair := range r.query["node-meta"] {
		name, value, _ := strings.Cut(pair, ":")
		if actual, ok := n.Meta[name]; !ok || actual != value {
			return false
		}
	}
	return true
}

func (s *Door) getService(r *request) error {
	return respondInstances(s, r, func(list []entry) []catalogService {
		flat := make([]catalogService, len(list))
		for i := range list {
			flat[i] = toCatalogService(&list[i])
		}
		return flat
	})
}

func (s *Door) getHealth(r *request) error {
	return respondInstances(s, r, func(list []entry) []entry {
		if !r.flag("passing") {
			return list
		}
		return slices.DeleteFunc(list, func(e entry) bool { return worstStatus(e.Checks) != api.Passing })
	})
}

// worstStatus returns the worst status among the checks.
func worstStatus(list []check) string {
	worst := api.Passing
	for i := range list {
		if isWorse(list[i].Status, worst) {
			worst = list[i].Status
		}
	}
	return worst
}

func (s *Door) listServiceChecks(r *request) error {
	return respondInstances(s, r, func(list []entry) []check {
		checks := []check{}
		for i := range list {
			checks = append(checks, list[i].serviceChecks()...)
		}
		return checks
	})
}

// listServices responds with the names and tags of all services.
func (s *Door) listServices(r *request) error {
	area := cmp.Or(r.area, defaultArea)
	if r.has("filter") || r.has("node-meta") {
		return s.respondComputed(r, func(ctx context.Context) (any, error) { return s.filterServices(ctx, r, area) })
	}

	src, err := s.calls.watchList(r.Context(), &api.WatchListRequest{Area: area})
	if errs.Has(err, errs.Forbidden) { // without permission to watch all services, poll the visible ones
		return s.respondComputed(r, func(ctx context.Context) (any, error) { return s.filterServices(ctx, r, area) })
	}
	if err != nil {
		return err
	}
	defer src.Close()

	state, ok := src.(interface{ Present() *api.ServiceList })
	if !ok {
		return errs.New(errs.Internal, "the watch of the service list has no present state")
	}

	// As in Consul, every change of an instance raises the index. The watch reports only names and tags, so
	// the rest is polled.
	var list *api.ServiceList
	wait := func(ctx context.Context) error {
		for ctx.Err() == nil {
			poll, cancel := context.WithTimeout(ctx, pollInterval)
			_, err := src.Next(poll)
			timedOut := poll.Err() != nil
			cancel()

			if !timedOut {
				return err
			}
			if state.Present() != list {
				break
			}
		}
		return nil
	}
	read := func() (catalogResult, error) {
		list = state.Present()
		tags := tagsByName(list.Services)
		return catalogResult{body: tags, content: []any{tags, s.digestInstances(r.Context(), area, list.Services)}}, nil
	}
	return s.blockingCatalogRead(r, r.queryKey(), read, wait)
}

// digestInstances hashes the instances of an area's services without their checks. It reads only the services
// that have changed since its last call.
func (s *Door) digestInstances(ctx context.Context, area string, services []api.Service) (sum uint64) {
	known := s.catalog.digests.get(area)
	digests := make(map[digestKey]uint64, len(services))

	for i := range services {
		key := digestKey{services[i].Name, services[i].Digest}
		digest, ok := known[key]
		if !ok && key.service != nodeService {
			found, err := s.calls.query(ctx, &api.QueryRequest{Service: key.service, Filter: api.Filter{Area: area, Exact: true}})
			if err != nil { // such as a caller who may not read them; then the definitions of checks count too
				sum += key.version
				continue
			}
			for j := range found.Instances {
				e := s.toEntry(&found.Instances[j])
				digest += digestOf([]any{e.Service, e.Node.Node, e.Node.Address})
			}
		}
		digests[key], sum = digest, sum+digest
	}
	s.catalog.digests.put(area, digests)
	return sum
}

func tagsByName(list []api.Service) map[string][]string {
	out := make(map[string][]string, len(list))
	for i := range list {
		if x := &list[i]; x.Instances > 0 && x.Name != nodeService {
			out[x.Name] = append([]string{}, x.Tags...)
		}
	}
	return out
}

// filterServices returns the names and tags of the services with an instance that matches the request's
// filter and node-meta parameters.
func (s *Door) filterServices(ctx context.Context, r *request, area string) (any, error) {
	all, _, err := s.allEntries(ctx)
	if err != nil {
		return nil, err
	}
	var flat []catalogService
	for i := range all {
		if e := &all[i]; !e.isNode() && e.Service.Datacenter == s.datacenter(area) && r.matchesNode(e.Node) {
			flat = append(flat, toCatalogService(e))
		}
	}
	if flat, err = applyFilter(r, flat); err != nil {
		return nil, err
	}

	out := map[string][]string{}
	for i := range flat {
		tags := out[flat[i].ServiceName]
		if tags == nil {
			tags = []string{}
		}
		for _, tag := range flat[i].ServiceTags {
			if !slices.Contains(tags, tag) {
				tags = append(tags, tag)
			}
		}
		out[flat[i].ServiceName] = tags
	}
	return catalogResult{body: out, content: flat}, nil
}

// catalogCache briefly holds the last result of allEntries. The routes that need all instances are rarely called.
type catalogCache struct {
	mu        clock.Mutex
	list      []entry
	byNode    map[string][]entry // by node name in lower case
	principal auth.Principal     // the caller whose permissions the list reflects
	expiry    time.Time

	writes        atomic.Uint64 // counts the changes that came through this listener
	writesAtBuild uint64        // the value of writes when the list was built

	digests digestCache
}

// expire discards the list, whatever its size.
func (c *catalogCache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expiry = time.Time{}
}

// maxFreshEntries is the size up to which a write through this listener invalidates the cache. A larger
// list is kept until it expires.
const maxFreshEntries = 1000

// maxCatalogEntries limits the instances for routes that span all services.
const maxCatalogEntries = 100_000

// allEntries returns the instances of all services that the caller may list. The result is cached for
// minCacheTTL, or for a hundred times as long as it took to build if that is longer. The caller must not
// modify it.
func (s *Door) allEntries(ctx context.Context) (list []entry, byNode map[string][]entry, err error) {
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	start, principal := s.clock.Now(), s.cachePrincipal(ctx)
	writes := s.catalog.writes.Load()
	if start.Before(s.catalog.expiry) && s.catalog.principal == principal &&
		(s.catalog.writesAtBuild == writes || len(s.catalog.list) > maxFreshEntries) {
		return s.catalog.list, s.catalog.byNode, nil
	}

	var out []entry
	for page := (api.ListRequest{}); ; {
		services, err := s.calls.list(ctx, &page)
		if err != nil {
			return nil, nil, err
		}
		for _, x := range services.Services {
			if err := ctx.Err(); err != nil {
				return nil, nil, errs.From(err)
			}
			if len(out)+x.Instances > maxCatalogEntries {
				return nil, nil, errs.New(errs.Unimplemented,
					"more than %d instances, too many for an endpoint that covers all services; query each service at health/service/NAME",
					maxCatalogEntries)
			}
			filter := api.Filter{Area: x.Area, Exact: true, Disabled: x.Name == nodeService}
			found, err := s.calls.query(ctx, &api.QueryRequest{Service: x.Name, Filter: filter})
			if err != nil {
				return nil, nil, err
			}
			for i := range found.Instances {
				e := s.toEntry(&found.Instances[i])
				e.Service.Datacenter = e.Node.Datacenter
				out = append(out, e)
			}
		}
		if services.NextPageToken == "" {
			break
		}
		page = api.ListRequest{}
		page.PageToken = services.NextPageToken
	}

	s.catalog.byNode = indexByNodeName(out)
	elapsed := s.clock.Now().Sub(start)
	s.catalog.list, s.catalog.principal, s.catalog.writesAtBuild, s.catalog.expiry = out, principal, writes, start.Add(max(minCacheTTL, 100*elapsed))
	return out, s.catalog.byNode, nil
}

func indexByNodeName(list []entry) map[string][]entry {
	byNode := map[string][]entry{}
	for _, e := range list {
		name := strings.ToLower(e.Node.Node)
		byNode[name] = append(byNode[name], e)
	}
	return byNode
}

// cachePrincipal returns the principal for which the catalog is cached. With authentication disabled, all
// callers share the zero principal. Otherwise its guard makes it differ after each change of the rules.
func (s *Door) cachePrincipal(ctx context.Context) auth.Principal {
	if auth.AllowsAll(s.deps.Auth) {
		return auth.Principal{}
	}
	p := auth.FromContext(ctx)
	if policy, ok := s.deps.Auth.(auth.Policy); ok {
		p.Guard = policy.Guard()
	}
	return p
}

// minCacheTTL is the shortest expiry of the catalog cache.
const minCacheTTL = 500 * time.Millisecond

// entriesByNode returns the instances in the request's datacenter, grouped by catalog node and sorted by
// node name. It applies the parameters node-meta and near.
func (s *Door) entriesByNode(ctx context.Context, r *request) ([][]entry, error) {
	all, _, err := s.allEntries(ctx)
	return s.groupByNode(r, all), err
}

func (s *Door) groupByNode(r *request, all []entry) [][]entry {
	indexByNode, out := map[string]int{}, [][]entry{}
	for _, e := range all {
		if e.Node.Datacenter != s.datacenter(r.area) || !r.matchesNode(e.Node) {
			continue
		}

		name := strings.ToLower(e.Node.Node)
		i, ok := indexByNode[name]
		if !ok {
			i = len(out)
			indexByNode[name] = i
			out = append(out, nil)
		}
		out[i] = append(out[i], e)
	}
	for _, entries := range out { // the first entry describes the node
		slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.nodeSource, b.nodeSource) })
	}

	slices.SortFunc(out, func(a, b []entry) int { return strings.Compare(a[0].Node.Node, b[0].Node.Node) })
	sortByDistance(r, out, func(entries []entry) string { return entries[0].Node.Node })
	return out
}

func (s *Door) listNodes(r *request) error {
	return s.respondComputed(r, func(ctx context.Context) (any, error) {
		nodeGroups, err := s.entriesByNode(ctx, r)
		if err != nil {
			return nil, err
		}
		nodes := make([]*node, len(nodeGroups))
		for i := range nodeGroups {
			nodes[i] = nodeGroups[i][0].Node
		}
		return applyFilter(r, nodes)
	})
}

// nodeEntries returns the instances of the catalog node whose name or ID is in the path.
func (s *Door) nodeEntries(ctx context.Context, r *request) ([]entry, error) {
	list, byNode, err := s.allEntries(ctx)
	if _, err := uuid.Parse(r.pathArg); err != nil { // it cannot be an ID
		list = byNode[strings.ToLower(r.pathArg)]
	}

	for _, m := range s.groupByNode(r, list) {
		if n := m[0].Node; strings.EqualFold(n.Node, r.pathArg) || n.ID == r.pathArg {
			return m, nil
		}
	}
	return nil, err
}

// nodeServices returns the catalog node in the path, or nil if it is unknown, and its services that match the filter.
func (s *Door) nodeServices(ctx context.Context, r *request) (*node, []*service, error) {
	entries, err := s.nodeEntries(ctx, r)
	if err != nil {
		return nil, nil, err
	}

	services := make([]*service, 0, len(entries))
	for i := range entries {
		if !entries[i].isNode() {
			services = append(services, entries[i].Service)
		}
	}
	if services, err = applyFilter(r, services); err != nil || entries == nil {
		return nil, services, err
	}
	return entries[0].Node, services, nil
}

func (s *Door) getNode(r *request) error {
	return s.respondComputed(r, func(ctx context.Context) (any, error) {
		n, list, err := s.nodeServices(ctx, r)
		if n == nil {
			return nil, err // clients expect null for an unknown node
		}
		services := map[string]*service{}
		for _, v := range list {
			services[v.ID] = v
		}
		return map[string]any{"Node": n, "Services": services}, nil
	})
}

func (s *Door) getNodeServices(r *request) error {
	return s.respondComputed(r, func(ctx context.Context) (any, error) {
		n, list, err := s.nodeServices(ctx, r)
		return map[string]any{"Node": n, "Services": list}, err
	})
}

func (s *Door) listNodeChecks(r *request) error {
	return s.respondComputed(r, func(ctx context.Context) (any, error) {
		entries, err := s.nodeEntries(ctx, r)
		if err != nil {
			return nil, err
		}
		return applyFilter(r, checksOf(entries))
	})
}

// checksOf returns the checks of the nodes, as groupByNode returns them. Whoever may write a service can
// put a node-level check into its entry, so one counts only if all entries of the best source have it.
func checksOf(nodes ...[]entry) []check {
	out := []check{}
	for _, list := range nodes {
		for i := range list {
			for _, c := range list[i].Checks {
				disputes := func(e entry) bool {
					return e.nodeSource == list[0].nodeSource && !slices.ContainsFunc(e.Checks, func(x check) bool { return x.CheckID == c.CheckID })
				}
				if c.ServiceID != "" || (i == 0 && !slices.ContainsFunc(list, disputes)) {
					out = append(out, c)
				}
			}
		}
	}
	return out
}

func (s *Door) listChecksByState(r *request) error {
	switch r.pathArg {
	case "any", "unknown", api.Passing, api.Warning, api.Critical:
	default:
		return errs.Invalid("state", r.pathArg, "any, passing, warning or critical")
	}
	return s.respondComputed(r, func(ctx context.Context) (any, error) {
		nodeGroups, err := s.entriesByNode(ctx, r)
		if err != nil {
			return nil, err
		}
		checks := checksOf(nodeGroups...)
		checks = slices.DeleteFunc(checks, func(c check) bool { return r.pathArg != "any" && c.Status != r.pathArg })
		return applyFilter(r, checks)
	})
}

// listDatacenters responds with the default datacenter, followed by the areas that have instances.
func (s *Door) listDatacenters(r *request) error {
	src, err := s.calls.watchList(r.Context(), &api.WatchListRequest{})
	if errs.Has(err, errs.Forbidden) {
		return r.respond(noIndex, []string{s.cfg.Datacenter})
	}
	if err != nil {
		return err
	}
	defer src.Close()

	list, err := src.Next(r.Context())
	if err != nil {
		return err
	}

	out := []string{s.cfg.Datacenter}
	for i := range list.Services {
		if dc := s.datacenter(list.Services[i].Area); !slices.Contains(out, dc) {
			out = append(out, dc)
		}
	}
	slices.Sort(out[1:])
	return r.respond(noIndex, out)
}
