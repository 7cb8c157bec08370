package policy

import (
	"slices"
	"strings"
)

// Areas is a snapshot of the area tree. Implementations must be comparable, and equal values must
// describe the same tree.
type Areas interface {
	// Below returns all descendants of an area.
	Below(area string) []string
}

// areaSeparators maps each resource kind whose names begin with an area to the separator that follows the
// area. An empty separator means that the whole name is an area.
var areaSeparators = map[string]string{
	"config": "/", "secret": "/", "service": "/", "job": "/", "host": "/", "app": "/", "package": "/", "area": "", "worker": "/",
}

// HasAreas reports whether the names of a resource kind begin with an area.
func HasAreas(kind string) bool {
	_, ok := areaSeparators[kind]
	return ok
}

// InAreas implements inheritance: it returns the rules plus, for each rule that names an area, a copy for
// every descendant of that area. Copies keep the text of the original.
func InAreas(rules []Rule, areas Areas) []Rule {
	out := slices.Clone(rules)
	for i := range rules {
		r := &rules[i]
		area, separator, ok := r.area()
		if !ok {
			continue
		}
		for _, descendant := range areas.Below(area) {
			inherited := *r
			inherited.Names = Span{From: descendant + separator + r.Names.From[len(area)+len(separator):]}
			inherited.Names.To = descendant + r.Names.To[len(area):]
			out = append(out, inherited)
		}
	}
	return out
}

// NamesArea reports whether the rule names an area, so that it also applies to the areas below it.
func (r *Rule) NamesArea(name string) bool { return name != "" && r.Area() == name }

// Area returns the area that the rule names, or "".
func (r *Rule) Area() string {
	if area, _, ok := r.area(); ok {
		return area
	}
	return ""
}

// area returns the area that contains all of the rule's names, if there is one, and the separator that follows it.
func (r *Rule) area() (area, separator string, ok bool) {
	separator, ok = areaSeparators[r.Kind]
	switch {
	case !ok:
		return "", "", false
	case separator == "":
		return r.Names.From, "", r.Names.From != "" && r.Names == NameSpan(r.Names.From)
	}

	area, _, ok = strings.Cut(r.Names.From, separator)
	return area, separator, ok && area != "" && PrefixSpan(area+separator).contains(r.Names)
}
