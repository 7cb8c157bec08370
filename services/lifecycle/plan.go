package lifecycle

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"nekoq/services/errs"
)

// Planned is one component's entry in the start order.
type Planned struct {
	Name  string   `json:"name"`
	Needs []string `json:"needs"`
	Off   string   `json:"off_reason,omitempty"`
}

// Plan returns the start order. Each component follows its dependencies, and ties are broken by name.
// Disabled components come last, sorted by name. The error joins all problems: empty or duplicate names,
// unknown or disabled dependencies, and a cycle.
func (g *Graph) Plan() ([]Planned, error) {
	p := planner{byName: make(map[string]*Component, len(g.components))}
	for i := range g.components {
		c := &g.components[i]
		switch {
		case c.Name == "":
			p.addError("a component has no name")
		case p.byName[c.Name] != nil:
			p.addError("duplicate component %s", c.Name)
		default:
			p.byName[c.Name] = c
		}
	}

	for _, c := range p.sorted() {
		for _, need := range c.Needs {
			if p.byName[need] == nil {
				p.addError("%s needs %s, which does not exist", c.Name, need)
			}
		}
	}

	order := p.order()
	p.reportDisabledNeeds()
	if len(p.errors) > 0 {
		return nil, errors.Join(p.errors...)
	}

	plan := make([]Planned, 0, len(order))
	for _, c := range order {
		if c.Off == "" {
			plan = append(plan, planned(c))
		}
	}
	for _, c := range p.sorted() {
		if c.Off != "" {
			plan = append(plan, planned(c))
		}
	}
	return plan, nil
}

func planned(c *Component) Planned {
	needs := append([]string{}, c.Needs...)
	slices.Sort(needs)
	return Planned{Name: c.Name, Needs: slices.Compact(needs), Off: c.Off}
}

// planner sorts and validates components, and collects the errors.
type planner struct {
	byName map[string]*Component
	errors []error
}

func (p *planner) addError(format string, args ...any) {
	p.errors = append(p.errors, errs.New(errs.InvalidArgument, format, args...))
}

func (p *planner) sorted() []*Component {
	return slices.SortedFunc(maps.Values(p.byName), func(a, b *Component) int { return cmp.Compare(a.Name, b.Name) })
}

// order returns the topological order, with ties broken by name (Kahn's algorithm). Any components that
// remain are on a cycle or depend on one, which it reports.
func (p *planner) order() []*Component {
	remaining := p.sorted()
	done := make(map[string]bool, len(remaining))
	isPending := func(name string) bool { return p.byName[name] != nil && !done[name] }

	var order []*Component
	for len(remaining) > 0 {
		i := slices.IndexFunc(remaining, func(c *Component) bool { return !slices.ContainsFunc(c.Needs, isPending) })
		if i < 0 {
			p.reportCycle(remaining[0].Name, isPending)
			return order
		}
		done[remaining[i].Name] = true
		order = append(order, remaining[i])
		remaining = slices.Delete(remaining, i, i+1)
	}
	return order
}

// reportCycle follows pending dependencies from name until one repeats, and reports that cycle starting with its
// smallest name. Every pending component must have a pending dependency.
func (p *planner) reportCycle(name string, isPending func(name string) bool) {
	var path []string
	for !slices.Contains(path, name) {
		path = append(path, name)
		needs := p.byName[name].Needs
		name = needs[slices.IndexFunc(needs, isPending)]
	}

	cycle := path[slices.Index(path, name):]
	first := slices.Index(cycle, slices.Min(cycle))
	names := slices.Concat(cycle[first:], cycle[:first+1])
	p.addError("dependency cycle: %s", strings.Join(names, " needs "))
}

// reportDisabledNeeds reports the shortest dependency chain from each enabled component to a disabled one.
func (p *planner) reportDisabledNeeds() {
	chains := make(map[string][]string) // by enabled component
	satisfied := make(map[string]bool)  // components that depend on no disabled component
	var find func(c *Component, seen map[string]bool) []string
	find = func(c *Component, seen map[string]bool) []string {
		if c == nil || seen[c.Name] || satisfied[c.Name] {
			return nil
		}
		if c.Off != "" {
			return []string{c.Name}
		}
		seen[c.Name] = true
		defer delete(seen, c.Name)

		var best []string
		for _, n := range planned(c).Needs {
			chain := find(p.byName[n], seen)
			if chain != nil && (best == nil || len(chain) < len(best)) {
				best = chain
			}
		}
		if best == nil {
			return nil
		}
		return append([]string{c.Name}, best...)
	}

	for _, c := range p.sorted() {
		if c.Off == "" {
			if chain := find(c, make(map[string]bool)); chain != nil {
				chains[c.Name] = chain
			} else {
				satisfied[c.Name] = true
			}
		}
	}

	// Omit a chain that is already reported as part of a longer one.
	for _, c := range p.sorted() {
		chain := chains[c.Name]
		if chain == nil || isSuffixOfAnother(chain, chains) {
			continue
		}
		last := p.byName[chain[len(chain)-1]]
		p.addError("%s, which is disabled by %s", strings.Join(chain, " needs "), last.Off)
	}
}

func isSuffixOfAnother(chain []string, chains map[string][]string) bool {
	for _, o := range chains {
		if len(o) > len(chain) && slices.Equal(o[len(o)-len(chain):], chain) {
			return true
		}
	}
	return false
}
