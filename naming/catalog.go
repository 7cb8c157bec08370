package naming

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
)

// directory returns this node's current view of the replicated definitions, overrides and persistent instances.
func (s *Service) directory() *table.Directory {
	return s.deps.Replica.Current(table.IndexName).(*table.Directory)
}

// serviceVersion changes whenever the instances of a service may have changed.
type serviceVersion struct {
	change, epoch uint64 // Name.Change and Registry.Epoch
	rows          *table.Rows
}

func (s *Service) versionOf(n *registry.Name, d *table.Directory) serviceVersion {
	return serviceVersion{n.Change(), s.registry.Epoch(), d.Rows(n.Lower())}
}

// nearestArea returns the first of areas in which the service has ephemeral or persistent instances, or
// areas[0] if it has none.
func (s *Service) nearestArea(n *registry.Name, areas []string, d *table.Directory) string {
	i := s.registry.NearestArea(n, areas)
	for j, area := range areas {
		if i >= 0 && j >= i {
			break
		}
		has := false
		d.Instances(area, n.Lower(), func(*table.Instance) { has = true })
		if has {
			return area
		}
	}
	return areas[max(i, 0)]
}

// collectInstances returns the ephemeral and persistent instances of a service in an area, sorted by ID,
// with check results and overrides applied. name is nil if the registry does not know the service.
func (s *Service) collectInstances(name *registry.Name, lower, area string, d *table.Directory) (displayName string, list []candidate) {
	displayName = lower
	if name != nil {
		entries := s.registry.List(name, area)
		if entries.Len() > 0 {
			displayName = entries.DisplayName
		}
		list = make([]candidate, entries.Len())
		for i := range list {
			s.readEphemeral(entries, i, &list[i])
		}
	}

	// A persistent instance shadows an ephemeral one with the same ID.
	ephemeral := len(list)
	d.Instances(area, lower, func(x *table.Instance) {
		c := s.readPersistent(area, lower, x)
		if at, ok := searchByID(list[:ephemeral], x.ID); ok {
			list[at] = c
			return
		}
		if len(list) == 0 {
			displayName = x.Service
		}
		list = append(list, c)
	})
	if ephemeral > 0 && len(list) > ephemeral {
		sortByID(list)
	}

	definition := d.Service(area, lower)
	for i := range list {
		list[i].Service = displayName
		s.evaluate(&list[i], lower, definition, d)
	}
	return displayName, list
}

// evaluate applies an instance's check results and override. definition may be nil.
func (s *Service) evaluate(c *candidate, lower string, definition *table.Service, d *table.Directory) {
	if definition != nil && definition.Check != nil && len(c.Checks) == 0 {
		c.Checks = []api.Check{apiCheck(definition.Check)}
		addResults(&c.Instance, s.registry.Results(c.Area, lower, c.ID))
	}
	aggregateHealth(&c.Instance)
	s.applyOverride(c, c.Area, lower, d)
}

func (s *Service) readPersistent(area, lower string, x *table.Instance) candidate {
	c := candidate{Instance: apiInstance(area, x), changed: time.Unix(0, x.Time).UTC()}
	addResults(&c.Instance, s.registry.Results(area, lower, x.ID))
	return c
}

// findInstance returns a persistent or ephemeral instance, without its override.
func (s *Service) findInstance(area, lower, id string) (api.Instance, bool) {
	if x := s.directory().Instance(area, lower, id); x != nil {
		return s.readPersistent(area, lower, x).Instance, true
	}
	entries := s.registry.ListOne(area, lower, id)
	if entries.Len() == 0 {
		return api.Instance{}, false
	}
	var c candidate
	s.readEphemeral(entries, 0, &c)
	return c.Instance, true
}

func (s *Service) countInstances(n *registry.Name, lower, area string, d *table.Directory) healthCounts {
	_, list := s.collectInstances(n, lower, area, d)
	counts := healthCounts{instances: len(list)}
	for i := range list {
		if !list[i].acceptsTraffic() {
			counts.offline++
		} else if list[i].isHealthy() {
			counts.healthy++
		}
	}
	return counts
}

// serviceChecks returns the check of a service's definition, if it has one.
func (s *Service) serviceChecks(area, lower string) []api.Check {
	if x := s.directory().Service(area, lower); x != nil && x.Check != nil {
		return []api.Check{apiCheck(x.Check)}
	}
	return nil
}

// eachCheckedService calls f once for each area and service that has checks.
func (s *Service) eachCheckedService(d *table.Directory, f func(area, lower string)) {
	seen := map[[2]string]bool{}
	once := func(area, lower string) {
		if key := [2]string{area, lower}; !seen[key] {
			seen[key] = true
			f(area, lower)
		}
	}
	s.registry.EachChecked(once)
	d.AllInstances(func(area, lower string, x *table.Instance) {
		if len(x.Checks) > 0 {
			once(area, lower)
		}
	})
	d.AllServices(func(area, lower string, x *table.Service) {
		if x.Check != nil {
			once(area, lower)
		}
	})
}

// setResult stores the result of a check. A node stores only what differs from its copy, so the others must learn
// of a new status at once.
func (s *Service) setResult(ctx context.Context, in *api.Instance, result registry.Result, initial registry.Status) {
	isKnown := func(r api.CheckResult) bool {
		return r.Name == result.Check && registry.StatusOf(r.Status) == result.Status && (r.Output == result.Output || len(in.Results) == 1)
	}
	if slices.ContainsFunc(in.Checks, isTTL) && !slices.ContainsFunc(in.Results, isKnown) {
		defer s.lockResults(ctx, in)()
	}
	s.registry.SetResult(in.Area, in.Service, in.ID, result, initial)
}

// lockResults guards the one entry that has the results of all checks of an instance.
func (s *Service) lockResults(ctx context.Context, in *api.Instance) (unlock func()) {
	return s.LockInstances(ctx, registry.OwnClient(in.Area, strings.ToLower(in.Service), in.ID))
}

func (s *Service) deregisterEphemeral(ctx context.Context, area, lower, id string) (removed int) {
	chunk, removed := s.registry.Deregister(area, lower, id)
	s.pushTombstones(ctx, chunk)
	return removed
}

// pushTombstones sends a deregistration to the peers, and waits briefly for one of them to acknowledge it.
func (s *Service) pushTombstones(ctx context.Context, chunk []byte) {
	if s.mesh != nil {
		s.mesh.Push(ctx, chunk)
	}
}
