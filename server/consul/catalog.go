package consul

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// answerService responds with what convert makes of the instances of a service that the request wants.
// The order is the same for all routes: some clients pair two responses by it.
func answerService[T any](s *Door, r *request, convert func(list []entry) []T) error {
	if err := prepareFilter[T](r); err != nil {
		return err
	}
	if api.CheckService("service", r.pathArg) != nil {
		return s.respondEmptyList(r) // no service can have this name
	}
	found, err := s.findInstances(r, &api.QueryRequest{Service: r.pathArg, Subscriber: r.program(), Filter: api.Filter{Area: r.area}})
	if err != nil {
		return err
	}

	list := make([]entry, 0, len(found.Instances))
	for i := range found.Instances {
		if e := s.toEntry(&found.Instances[i]); r.wants(&e) {
			list = append(list, e)
		}
	}
	sortByDistance(r, list, func(e entry) string { return e.Node.Node })

	out, err := applyFilter(r, convert(list))
	if err != nil {
		return err
	}
	return r.respond(found.Index, out)
}

// sortByDistance follows the parameter near. There are no network coordinates: what is on that machine
// comes first.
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

// program names who asks, for people who want to know who uses a service. Go's usual header says
// nothing.
func (r *request) program() string {
	name := r.UserAgent()
	if strings.HasPrefix(name, "Go-http-client") || len(name) > 200 {
		return ""
	}
	return name
}

// wants judges the parameters tag and node-meta. Several mean all of them.
func (r *request) wants(e *entry) bool {
	for _, tag := range r.query["tag"] {
		if !slices.ContainsFunc(e.Service.Tags, func(t string) bool { return strings.EqualFold(t, tag) }) {
			return false
		}
	}
	return r.wantsNode(e.Node)
}

func (r *request) wantsNode(n *node) bool {
	for _, pair := range r.query["node-meta"] {
		name, value, _ := strings.Cut(pair, ":")
		if have, ok := n.Meta[name]; !ok || have != value {
			return false
		}
	}
	return true
}

func (s *Door) getService(r *request) error {
	return answerService(s, r, func(list []entry) []catalogService {
		flat := make([]catalogService, len(list))
		for i := range list {
			flat[i] = flatten(&list[i])
		}
		return flat
	})
}

func (s *Door) getHealth(r *request) error {
	return answerService(s, r, func(list []entry) []entry {
		if !r.flag("passing") {
			return list
		}
		return slices.DeleteFunc(list, func(e entry) bool { return worstOf(e.Checks) != api.Passing })
	})
}

// worstOf gives the status of a list of checks.
func worstOf(list []check) string {
	worst := api.Passing
	for i := range list {
		if isWorse(list[i].Status, worst) {
			worst = list[i].Status
		}
	}
	return worst
}

func (s *Door) listServiceChecks(r *request) error {
	return answerService(s, r, func(list []entry) []check {
		checks := []check{}
		for i := range list {
			checks = append(checks, list[i].serviceChecks()...)
		}
		return checks
	})
}

// listServices gives the names of all services with their tags.
func (s *Door) listServices(r *request) error {
	area := cmp.Or(r.area, defaultArea)
	if r.has("filter") || r.has("node-meta") {
		return s.respondComputed(r, func(ctx context.Context) (any, error) { return s.filterServices(ctx, r, area) })
	}

	index, limit := s.blockingParams(r)
	src, err := s.calls.watchList(r.Context(), &api.WatchListRequest{Area: area, Index: index})
	if errs.Has(err, errs.Forbidden) { // who may not follow all services gets those that it may see
		return s.respondComputed(r, func(ctx context.Context) (any, error) { return s.filterServices(ctx, r, area) })
	}
	if err != nil {
		return err
	}
	defer src.Close()
	ctx, cancel := r.Context(), func() {}
	if index > 0 {
		ctx, cancel = s.waitContext(r, limit)
	}
	defer cancel()

	list, err := src.Next(ctx)
	if present, ok := src.(interface{ Present() *api.ServiceList }); ok && err != nil && ctx.Err() != nil {
		list, err = present.Present(), nil // nothing new in time
	}
	if err != nil {
		return err
	}
	return r.respond(list.Index, tagsByName(list.Services))
}

func tagsByName(list []api.Service) map[string][]string {
	out := make(map[string][]string, len(list))
	for i := range list {
		if x := &list[i]; x.Instances > 0 {
			out[x.Name] = append([]string{}, x.Tags...)
		}
	}
	return out
}

// filterServices gives the services that have instances which the request wants.
func (s *Door) filterServices(ctx context.Context, r *request, area string) (any, error) {
	all, err := s.everything(ctx)
	if err != nil {
		return nil, err
	}
	var flat []catalogService
	for i := range all {
		if e := &all[i]; e.Service.Datacenter == s.datacenter(area) && r.wantsNode(e.Node) {
			flat = append(flat, flatten(e))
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
	return out, nil
}

// snapshot holds all instances for a short while: routes that want them all are asked seldom.
type snapshot struct {
	mu    clock.Mutex
	list  []entry
	who   auth.Principal // who may see it
	until time.Time

	writes atomic.Uint64 // counts the changes that came through this listener
	seen   uint64        // writes, when the list was made
}

// maxFreshEntries is the size up to which a snapshot is made again after each write.
const maxFreshEntries = 1000

// mostEntries is how many instances the routes serve that go over all services.
const mostEntries = 100_000

// everything gives the instances of all services. It is a second old at most, or a hundred times
// what it takes to gather them. It must not be changed.
func (s *Door) everything(ctx context.Context) ([]entry, error) {
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	began, who := s.clock.Now(), s.reader(ctx)
	writes := s.catalog.writes.Load()
	if began.Before(s.catalog.until) && s.catalog.who == who && (s.catalog.seen == writes || len(s.catalog.list) > maxFreshEntries) {
		return s.catalog.list, nil
	}

	var out []entry
	for page := (api.ListRequest{}); ; {
		services, err := s.calls.list(ctx, &page)
		if err != nil {
			return nil, err
		}
		for _, x := range services.Services {
			if err := ctx.Err(); err != nil {
				return nil, errs.From(err)
			}
			if len(out)+x.Instances > mostEntries {
				return nil, errs.New(errs.Unimplemented, "more than %d instances, too many for an endpoint that covers all services; query each service at health/service/NAME", mostEntries)
			}
			found, err := s.calls.query(ctx, &api.QueryRequest{Service: x.Name, Filter: api.Filter{Area: x.Area, Exact: true}})
			if err != nil {
				return nil, err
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
	took := s.clock.Now().Sub(began)
	s.catalog.list, s.catalog.who, s.catalog.seen, s.catalog.until = out, who, writes, began.Add(max(snapshotTime, 100*took))
	return out, nil
}

// reader says for whom something is read, where that makes a difference.
func (s *Door) reader(ctx context.Context) auth.Principal {
	if rules, ok := s.deps.Auth.(auth.Policy); s.deps.Auth == nil || ok && rules.IsOff() {
		return auth.Principal{}
	}
	return auth.FromContext(ctx)
}

// snapshotTime is how old such a list may be.
const snapshotTime = 500 * time.Millisecond

// machines gives the machines of a data centre with what is on them, in the order of their names.
func (s *Door) machines(ctx context.Context, r *request) ([][]entry, error) {
	all, err := s.everything(ctx)
	if err != nil {
		return nil, err
	}

	at, out := map[string]int{}, [][]entry{}
	for _, e := range all {
		if e.Node.Datacenter != s.datacenter(r.area) || !r.wantsNode(e.Node) {
			continue
		}

		i, ok := at[e.Node.Node]
		if !ok {
			i = len(out)
			at[e.Node.Node] = i
			out = append(out, nil)
		}
		out[i] = append(out[i], e)
	}

	slices.SortFunc(out, func(a, b []entry) int { return strings.Compare(a[0].Node.Node, b[0].Node.Node) })
	sortByDistance(r, out, func(on []entry) string { return on[0].Node.Node })
	return out, nil
}

func (s *Door) listNodes(r *request) error {
	return s.respondComputed(r, func(ctx context.Context) (any, error) {
		machines, err := s.machines(ctx, r)
		if err != nil {
			return nil, err
		}
		nodes := make([]*node, len(machines))
		for i := range machines {
			nodes[i] = machines[i][0].Node
		}
		return applyFilter(r, nodes)
	})
}

// machine gives what is on the machine that the path names, by its name or id.
func (s *Door) machine(ctx context.Context, r *request) ([]entry, error) {
	machines, err := s.machines(ctx, r)
	for _, m := range machines {
		if n := m[0].Node; strings.EqualFold(n.Node, r.pathArg) || n.ID == r.pathArg {
			return m, nil
		}
	}
	return nil, err
}

// nodeServices returns the machine that the path names, nil for an unknown one, and its wanted services.
func (s *Door) nodeServices(ctx context.Context, r *request) (*node, []*service, error) {
	on, err := s.machine(ctx, r)
	if err != nil {
		return nil, nil, err
	}

	services := make([]*service, len(on))
	for i := range on {
		services[i] = on[i].Service
	}
	if services, err = applyFilter(r, services); err != nil || on == nil {
		return nil, services, err
	}
	return on[0].Node, services, nil
}

func (s *Door) getNode(r *request) error {
	return s.respondComputed(r, func(ctx context.Context) (any, error) {
		n, list, err := s.nodeServices(ctx, r)
		if n == nil {
			return nil, err // null is what clients know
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
		on, err := s.machine(ctx, r)
		if err != nil {
			return nil, err
		}
		return applyFilter(r, checksOf(on))
	})
}

// checksOf gives the checks of entries, that of each machine once.
func checksOf(list []entry) []check {
	out, known := []check{}, map[[2]string]bool{}
	for i := range list {
		for _, c := range list[i].Checks {
			if c.ServiceID == "" {
				key := [2]string{c.Node, c.CheckID}
				if known[key] {
					continue
				}
				known[key] = true
			}
			out = append(out, c)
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
		machines, err := s.machines(ctx, r)
		if err != nil {
			return nil, err
		}
		checks := checksOf(slices.Concat(machines...))
		checks = slices.DeleteFunc(checks, func(c check) bool { return r.pathArg != "any" && c.Status != r.pathArg })
		return applyFilter(r, checks)
	})
}

// listDatacenters gives the areas that have instances.
func (s *Door) listDatacenters(r *request) error {
	src, err := s.calls.watchList(r.Context(), &api.WatchListRequest{})
	if errs.Has(err, errs.Forbidden) {
		return r.respond(1, []string{s.cfg.Datacenter})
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
	return r.respond(list.Index, out)
}
