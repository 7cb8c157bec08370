package config

import (
	"fmt"
	"maps"
	"slices"

	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/referrers"
	"nekoq/warehouse/config/internal/table"
)

// referencesOf returns the references of each content that an item serves in a snapshot.
func (c *comparison) referencesOf(s *snapshot, row *table.Row) (all []references) {
	if !row.IsReferrer() {
		return nil
	}

	for content, key := range row.ServedContents {
		if content.Refs {
			all = append(all, c.checker.referencesIn(s, row.Address, content, key))
		}
	}
	return all
}

// referrersOf returns the items that may refer to one of the targets after the change.
func (c *comparison) referrersOf(targets []referrers.Target) map[api.Address]*table.Row {
	rows := c.checker.referrersIn(c.view).Of(targets)
	maps.Copy(rows, c.after.Rows) // the index has them as they were before
	return rows
}

// areaTargets returns the areas that the change creates or deletes.
func (c *comparison) areaTargets() (targets []referrers.Target) {
	for area := range c.addedOrRemoved {
		targets = append(targets, referrers.Target{Area: area})
	}
	return targets
}

// dependants returns the names with references whose value the change may alter, directly or through others.
func (c *comparison) dependants() []itemName {
	affected := map[itemName]bool{}
	for a := range c.changed {
		affected[nameOf(a)] = true
	}
	for area := range c.swappedAncestors() {
		indexOf(c.view).AscendIn(area, "", "", func(_ string, row *table.Row) bool {
			affected[nameOf(row.Address)] = true
			return true
		})
	}

	found := map[itemName]bool{}
	targets := c.areaTargets()
	for name := range affected {
		targets = append(targets, name.target())
		if slices.ContainsFunc(c.rowsAfter(name), (*table.Row).IsReferrer) {
			found[name] = true
		}
	}

	// Each round adds at least one level. What lies deeper than the limit is invalid with or without the change.
	for depth := 0; depth <= api.MaxRefDepth && len(targets) > 0; depth++ {
		candidates := c.referrersOf(targets)
		targets = nil
		for a, row := range candidates {
			if name := nameOf(a); !affected[name] && c.refersTo(row, affected) {
				found[name] = true
				affected[name] = true
				targets = append(targets, name.target())
			}
		}
	}
	return sortedNames(found)
}

// areasWith returns the areas that have an item of a name, before or after the change.
func (c *comparison) areasWith(name itemName) []string {
	areas := slices.Clone(c.unstoredAreas[name])
	for row := range indexOf(c.view).Named(name.group, name.key) {
		areas = append(areas, row.Area)
	}
	return areas
}

// rowsAfter returns the items of a name in all areas after the change.
func (c *comparison) rowsAfter(name itemName) (rows []*table.Row) {
	for _, area := range c.areasWith(name) {
		if row, exists := c.after.Item(name.in(area)); exists {
			rows = append(rows, row)
		}
	}
	return rows
}

// swappedAncestors returns the areas that a moved area inherits from in another way than before.
func (c *comparison) swappedAncestors() map[string]bool {
	swapped := map[string]bool{}
	for _, area := range c.moved {
		old, now := c.before.levels(area)[1:], c.after.levels(area)[1:]
		for len(old) > 0 && len(now) > 0 && old[len(old)-1] == now[len(now)-1] {
			old = old[:len(old)-1]
			now = now[:len(now)-1]
		}
		for _, ancestor := range slices.Concat(old, now) {
			swapped[ancestor] = true
		}
	}
	return swapped
}

// refersTo reports whether an item refers to one of the names, or to an area that is created or deleted.
func (c *comparison) refersTo(row *table.Row, names map[itemName]bool) bool {
	for _, refs := range c.referencesOf(c.after, row) {
		if slices.ContainsFunc(refs.names, func(name itemName) bool { return names[name] }) {
			return true
		}
		if slices.ContainsFunc(refs.areas, func(area string) bool { return c.addedOrRemoved[area] }) {
			return true
		}
	}
	return false
}

// audience identifies the clients of a canary release. It is empty for the clients that no canary selects.
type audience string

// audienceOf is the same for canaries with the same rule, because no client gets one without the other. That is how
// an item and its dependant are tried together. A percentage selects other clients for each canary.
func audienceOf(row *table.Row, g *api.Gray) audience {
	rule := fmt.Sprintf("%q %q", g.Rule.IPs, g.Rule.Labels)
	if g.Rule.Percent != 0 && g.Rule.Percent < 100 {
		rule += fmt.Sprintf(" %v of %s/%s", g.Rule.Percent, row.Path(), g.Name)
	}
	return audience(rule)
}

// family describes the items of one name, in all areas, before and after the change.
type family struct {
	refersTo      map[itemName]bool
	namedAreas    []string              // those that references name
	areas         []string              // those with an item
	affectedAreas []string              // those of them that inherit from an area with a change
	canaries      map[string][]audience // by area
}

func (c *comparison) familyOf(name itemName) *family {
	if f := c.families[name]; f != nil {
		return f
	}

	areas := c.areasWith(name)
	f := &family{refersTo: map[itemName]bool{}, areas: areas, canaries: map[string][]audience{}}
	for _, area := range areas {
		if c.isAffected(area) {
			f.affectedAreas = append(f.affectedAreas, area)
		}

		a := name.in(area)
		old, existed := c.before.Item(a)
		if existed {
			f.add(old, c.referencesOf(c.before, old))
		}
		if row, exists := c.after.Item(a); exists && row != old {
			f.add(row, c.referencesOf(c.after, row))
		}
	}
	c.families[name] = f
	return f
}

func (f *family) add(row *table.Row, all []references) {
	for _, refs := range all {
		f.namedAreas = append(f.namedAreas, refs.areas...)
		for _, name := range refs.names {
			f.refersTo[name] = true
		}
	}
	for i := range row.Gray {
		f.canaries[row.Area] = append(f.canaries[row.Area], audienceOf(row, &row.Gray[i]))
	}
}

// isAffected reports whether an area or one of its ancestors has a changed item or a new parent.
func (c *comparison) isAffected(area string) bool {
	return slices.ContainsFunc(c.after.levels(area), func(level string) bool { return c.changedAreas[level] })
}

// inputs holds the families that can contribute to the value of a name, including its own.
type inputs struct {
	names    map[itemName]bool
	families []*family
	pinned   bool // a reference names an area
}

// inputsOf follows the references of a name.
func (c *comparison) inputsOf(name itemName) *inputs {
	in := &inputs{names: map[itemName]bool{name: true}}
	for queue := []itemName{name}; len(queue) > 0; queue = queue[1:] {
		f := c.familyOf(queue[0])
		in.families = append(in.families, f)
		in.pinned = in.pinned || len(f.namedAreas) > 0
		for _, next := range sortedNames(f.refersTo) {
			if !in.names[next] {
				in.names[next] = true
				queue = append(queue, next)
			}
		}
	}
	return in
}

// areas returns the areas in which the value must be checked. Any other area has the value of one of them, or
// keeps its value.
func (in *inputs) areas(moved []string) []string {
	areas := slices.Clone(moved)
	for _, f := range in.families {
		if in.pinned {
			areas = append(areas, f.areas...)
		} else {
			areas = append(areas, f.affectedAreas...)
		}
	}
	slices.Sort(areas)
	return slices.Compact(areas)
}

// audiences returns the clients without a canary, and those of each canary that can contribute to the value in an
// area with the given levels.
func (in *inputs) audiences(levels []string) []audience {
	all := []audience{""}
	for _, f := range in.families {
		for area, canaries := range f.canaries {
			if in.pinned || slices.Contains(levels, area) {
				all = append(all, canaries...)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
