package naming

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
)

// candidate is an instance with its health and override applied, before filtering.
type candidate struct {
	api.Instance
	priority int
	changed  time.Time // the latest change to its registration, check status or override; the same on all nodes
}

func sortByID(list []candidate) {
	slices.SortFunc(list, func(a, b candidate) int { return strings.Compare(a.ID, b.ID) })
}

func searchByID(sorted []candidate, id string) (at int, found bool) {
	return sort.Find(len(sorted), func(i int) int { return strings.Compare(id, sorted[i].ID) })
}

// readEphemeral fills c with entry i of a listing, and with its check results.
func (c *candidate) readEphemeral(entries *registry.Listing, i int) {
	entries.Read(i, &c.Instance)
	c.changed = c.Registered
	if entries.Status(i) == registry.Critical {
		c.Status, c.Reason = api.Critical, "no heartbeat from its client"
	}
	results := entries.Results(i)
	addResults(&c.Instance, results)
	for _, r := range results {
		c.changed = later(c.changed, r.Since)
	}
}

// initialStatus returns the status that a check has before its first result.
func initialStatus(c *api.Check, persistent bool) string {
	switch {
	case c.Initial != "":
		return c.Initial
	case c.Type == "ttl" || persistent:
		return api.Passing
	}
	return api.Critical
}

// addResults sets in.Results to the latest result of each check, or to its initial status if it has none.
func addResults(in *api.Instance, list []registry.Result) {
	in.Results = nil
	for i := range in.Checks {
		c := api.CheckResult{Check: in.Checks[i], Status: initialStatus(&in.Checks[i], in.Persistent)}
		if at := slices.IndexFunc(list, func(r registry.Result) bool { return r.Check == c.Name }); at >= 0 && !isStatic(c.Check) {
			r := &list[at]
			c.Status, c.Output, c.Since, c.Node = r.Status.String(), r.Output, r.Since, r.Node
		}
		if c.Type == "ttl" && in.Status == api.Critical {
			c.Status, c.Output = api.Critical, "TTL expired without a report"
		}
		in.Results = append(in.Results, c)
	}
}

// aggregateHealth sets an instance's status to the worst of its heartbeat status and its check results.
func aggregateHealth(in *api.Instance) {
	in.Status = cmp.Or(in.Status, api.Passing)
	for i := range in.Results {
		if r := &in.Results[i]; registry.StatusOf(r.Status) > registry.StatusOf(in.Status) {
			in.Status, in.Reason = r.Status, "check "+r.Name
			switch {
			case isConsulMaintenance(r.Name):
				in.Reason = "in Consul maintenance mode"
			case r.Output != "":
				in.Reason += ": " + r.Output
			case r.Since.IsZero() && !isStatic(r.Check):
				in.Reason += " has no result yet"
			}
		}
	}
	in.Checks = nil // in.Results includes the checks
}

// isConsulMaintenance reports whether a check was added by "consul maint". Such a check never gets a result.
func isConsulMaintenance(check string) bool {
	return check == "_node_maintenance" || strings.HasPrefix(check, "_service_maintenance:")
}

// applyOverride applies the operator's override of an instance, if any. An override by ID takes
// precedence over one by address and port.
func (c *candidate) applyOverride(area, lower string, d *table.Directory) {
	if !d.HasEdits() {
		return
	}
	id := c.ID
	e := d.Edit(area, lower, id)
	if e == nil {
		id = hostPort(&c.InstanceSpec)
		e = d.Edit(area, lower, id)
	}
	if e == nil {
		return
	}

	c.Edited = apiEdit(area, c.Service, id, e)
	c.changed = later(c.changed, time.Unix(0, e.Time).UTC())
	c.Weight = cmp.Or(e.Weight, c.Weight)
	if e.Offline != nil {
		c.Disabled = *e.Offline
	}
	if e.Drain != nil {
		c.Draining = *e.Drain
	}
	if e.Priority != nil {
		c.priority = int(*e.Priority)
	}
	if len(e.Metadata) == 0 {
		return
	}
	c.Metadata = maps.Clone(c.Metadata)
	for name, value := range e.Metadata {
		if value == "" {
			delete(c.Metadata, name)
			continue
		}
		if c.Metadata == nil {
			c.Metadata = map[string]string{}
		}
		c.Metadata[name] = value
	}
}

// acceptsTraffic reports whether the instance is enabled, not draining and has a positive weight. It ignores health.
func (c *candidate) acceptsTraffic() bool {
	return !c.Disabled && !c.Draining && (c.Weight == nil || *c.Weight > 0)
}

func (c *candidate) isHealthy() bool { return c.Status != api.Critical }
