package naming

import (
	"crypto/sha256"
	"encoding/json"
	"slices"

	"nekoq/naming/api"
	"nekoq/naming/internal/where"
	"nekoq/services/errs"
)

// compiledFilter is a validated filter with its expressions parsed.
type compiledFilter struct {
	*api.Filter
	versions api.Versions
	where    *where.Expression
}

func compileFilter(f *api.Filter) (c compiledFilter, err error) {
	c.Filter = f
	if f.Versions != "" {
		if c.versions, err = api.ParseVersions("versions", f.Versions); err != nil {
			return c, err
		}
	}
	if f.Where != "" {
		if c.where, err = where.Parse("where", f.Where); err != nil {
			return c, err
		}
	}
	if f.ZoneOnly && f.Zone == "" {
		return c, errs.Invalid("zone_only", true, "zone to be set as well")
	}
	return c, nil
}

// filterKey identifies a filter in the cache. It is small, although a filter can have hundreds of kilobytes.
type filterKey struct {
	area string
	rest [sha256.Size]byte // the hash of the other fields; zero if none is set
}

func keyOfFilter(f *api.Filter) filterKey {
	withoutArea := *f
	withoutArea.Area = ""
	if withoutArea.IsZero() {
		return filterKey{area: f.Area}
	}
	b, _ := json.Marshal(&withoutArea) // cannot fail for strings and booleans
	return filterKey{area: f.Area, rest: sha256.Sum256(b)}
}

// apply returns the matching instances, those in the preferred zone first.
func (c *compiledFilter) apply(list []candidate) []candidate {
	out := make([]candidate, 0, len(list))
	for i := range list {
		if c.matches(&list[i]) {
			out = append(out, list[i])
		}
	}
	if !c.Disabled {
		out = keepBestPriority(out)
	}
	if c.Zone == "" {
		return out
	}

	inZone := func(x candidate) bool { return x.Zone == c.Zone }
	if c.ZoneOnly && slices.ContainsFunc(out, func(x candidate) bool { return inZone(x) && x.isHealthy() }) {
		return slices.DeleteFunc(out, func(x candidate) bool { return !inZone(x) })
	}
	slices.SortStableFunc(out, func(a, b candidate) int {
		switch {
		case inZone(a) == inZone(b):
			return 0
		case inZone(a):
			return -1
		}
		return 1
	})
	return out
}

// keepBestPriority keeps the instances with the lowest priority number that any healthy instance has. If
// none is healthy, it keeps all.
func keepBestPriority(list []candidate) []candidate {
	if !slices.ContainsFunc(list, func(x candidate) bool { return x.priority != 0 }) {
		return list
	}
	best, found := 0, false
	for i := range list {
		if list[i].isHealthy() && (!found || list[i].priority < best) {
			best, found = list[i].priority, true
		}
	}
	if !found {
		return list
	}
	return slices.DeleteFunc(list, func(x candidate) bool { return x.priority != best })
}

func (c *compiledFilter) matches(x *candidate) bool {
	if (!c.Disabled && !x.acceptsTraffic()) || (c.Healthy && !x.isHealthy()) {
		return false
	}
	hasTag := func(tag string) bool { return slices.Contains(x.Tags, tag) }
	for _, tag := range c.Tags {
		if !hasTag(tag) {
			return false
		}
	}
	if (len(c.AnyTags) > 0 && !slices.ContainsFunc(c.AnyTags, hasTag)) || slices.ContainsFunc(c.NoTags, hasTag) {
		return false
	}
	return c.versions.Contains(x.Version) && (c.where == nil || c.where.Matches(&x.Instance))
}
