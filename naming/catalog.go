package naming

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/naming/internal/mesh"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/replica"
)

// catalog presents the two stores as one: the registry, with the ephemeral instances and all check results,
// and the replicated directory. It caches nothing, checks no permissions, and is safe for concurrent use.
type catalog struct {
	registry *registry.Registry
	mesh     *mesh.Mesh // nil in LocalSwitch mode
	replica  replica.Replica
}

// ready returns an error while the registry may lack instances that other nodes know.
func (c *catalog) ready() error {
	if c.mesh == nil {
		return nil
	}
	return c.mesh.Ready()
}

// directory returns this node's current view of the replicated definitions, overrides and persistent instances.
func (c *catalog) directory() *table.Directory {
	return c.replica.Current(table.IndexName).(*table.Directory)
}

// catchUpTimeout is short, because discovery must work without a quorum.
const catchUpTimeout = 2 * time.Second

// tryCatchUp waits until the directory is current, if this node can reach a leader.
func (c *catalog) tryCatchUp(ctx context.Context) {
	if leader, _ := c.replica.Leader(); leader == "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if view, _, err := c.replica.View(ctx, replica.Linearizable); err == nil {
		view.Release()
	}
}

// serviceVersion changes whenever the instances of a service may have changed.
type serviceVersion struct {
	change, epoch uint64 // Name.Change and Registry.Epoch
	rows          *table.Rows
}

func (c *catalog) versionOf(n *registry.Name, d *table.Directory) serviceVersion {
	return serviceVersion{n.Change(), c.registry.Epoch(), d.Rows(n.Lower())}
}

// nearestArea returns the first of areas in which the service has ephemeral or persistent instances, or
// areas[0] if it has none.
func (c *catalog) nearestArea(n *registry.Name, areas []string, d *table.Directory) string {
	i := c.registry.NearestArea(n, areas)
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
func (c *catalog) collectInstances(name *registry.Name, lower, area string, d *table.Directory) (displayName string, list []candidate) {
	displayName = lower
	if name != nil {
		entries := c.registry.List(name, area)
		if entries.Len() > 0 {
			displayName = entries.DisplayName
		}
		list = make([]candidate, entries.Len())
		for i := range list {
			list[i].readEphemeral(entries, i)
		}
	}

	// A persistent instance shadows an ephemeral one with the same ID.
	ephemeral := len(list)
	d.Instances(area, lower, func(x *table.Instance) {
		in := c.readPersistent(area, lower, x)
		if at, ok := searchByID(list[:ephemeral], x.ID); ok {
			list[at] = in
			return
		}
		if len(list) == 0 {
			displayName = x.Service
		}
		list = append(list, in)
	})
	if ephemeral > 0 && len(list) > ephemeral {
		sortByID(list)
	}

	definition := d.Service(area, lower)
	for i := range list {
		list[i].Service = displayName
		c.evaluate(&list[i], lower, definition, d)
	}
	return displayName, list
}

// evaluate applies an instance's check results and override. definition may be nil.
func (c *catalog) evaluate(in *candidate, lower string, definition *table.Service, d *table.Directory) {
	if definition != nil && definition.Check != nil && len(in.Checks) == 0 {
		in.Checks = []api.Check{apiCheck(definition.Check)}
		addResults(&in.Instance, c.registry.Results(in.Area, lower, in.ID))
	}
	aggregateHealth(&in.Instance)
	in.applyOverride(in.Area, lower, d)
}

func (c *catalog) readPersistent(area, lower string, x *table.Instance) candidate {
	in := candidate{Instance: apiInstance(area, x), changed: time.Unix(0, x.Time).UTC()}
	addResults(&in.Instance, c.registry.Results(area, lower, x.ID))
	return in
}

// findInstance returns a persistent or ephemeral instance, without its override.
func (c *catalog) findInstance(area, lower, id string) (api.Instance, bool) {
	if x := c.directory().Instance(area, lower, id); x != nil {
		return c.readPersistent(area, lower, x).Instance, true
	}
	entries := c.registry.ListOne(area, lower, id)
	if entries.Len() == 0 {
		return api.Instance{}, false
	}
	var in candidate
	in.readEphemeral(entries, 0)
	return in.Instance, true
}

// hasInstance reports whether either store has an instance, even a hidden one. name.Service is in lower case.
func (c *catalog) hasInstance(name table.Name, d *table.Directory) bool {
	_, _, isEphemeral := c.registry.Liveness(name.Area, name.Service, name.ID)
	return isEphemeral || d.Instance(name.Area, name.Service, name.ID) != nil
}

func (c *catalog) countInstances(n *registry.Name, lower, area string, d *table.Directory) healthCounts {
	_, list := c.collectInstances(n, lower, area, d)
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
func (c *catalog) serviceChecks(area, lower string) []api.Check {
	if x := c.directory().Service(area, lower); x != nil && x.Check != nil {
		return []api.Check{apiCheck(x.Check)}
	}
	return nil
}

// eachCheckedService calls f once for each area and service that has checks.
func (c *catalog) eachCheckedService(d *table.Directory, f func(area, lower string)) {
	seen := map[[2]string]bool{}
	once := func(area, lower string) {
		if key := [2]string{area, lower}; !seen[key] {
			seen[key] = true
			f(area, lower)
		}
	}
	c.registry.EachChecked(once)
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
func (c *catalog) setResult(ctx context.Context, in *api.Instance, result registry.Result, initial registry.Status) {
	isKnown := func(r api.CheckResult) bool {
		return r.Name == result.Check && registry.StatusOf(r.Status) == result.Status && (r.Output == result.Output || len(in.Results) == 1)
	}
	if slices.ContainsFunc(in.Checks, isTTL) && !slices.ContainsFunc(in.Results, isKnown) {
		defer c.lockResults(ctx, in)()
	}
	c.registry.SetResult(in.Area, in.Service, in.ID, result, initial)
}

// isCritical reports whether the stored result of a check is critical.
func (c *catalog) isCritical(key checkKey) bool {
	return slices.ContainsFunc(c.registry.Results(key.area, key.service, key.id), func(r registry.Result) bool {
		return r.Check == key.check && r.Status == registry.Critical
	})
}

// canConcludeFailure reports whether a failure that this node finds by itself is conclusive. On the minority side
// of a partition it is not: the probe may have failed for the same cause, and the reports may go to the other side.
func (c *catalog) canConcludeFailure(ctx context.Context) bool {
	return c.mesh == nil || c.mesh.ReachesMajority(ctx)
}

// lockResults guards the one entry that has the results of all checks of an instance.
func (c *catalog) lockResults(ctx context.Context, in *api.Instance) (unlock func()) {
	return c.lock(ctx, registry.OwnClient(in.Area, strings.ToLower(in.Service), in.ID))
}

// lock takes a lock among the reachable nodes; see Service.LockInstances.
func (c *catalog) lock(ctx context.Context, key string) (unlock func()) {
	if c.mesh == nil {
		return func() {}
	}
	return c.mesh.Lock(ctx, key)
}

// deregisterEphemeral removes an instance of a client, or of any client if that is "".
func (c *catalog) deregisterEphemeral(ctx context.Context, client, area, lower, id string) (removed int) {
	chunk, removed := c.registry.DeregisterOwn(client, area, lower, id)
	c.pushTombstones(ctx, chunk)
	return removed
}

// pushTombstones sends a deregistration to the peers, and waits briefly for one of them to acknowledge it.
func (c *catalog) pushTombstones(ctx context.Context, chunk []byte) {
	if c.mesh != nil {
		c.mesh.Push(ctx, chunk)
	}
}
