// Package pattern matches events against the event patterns of Amazon EventBridge.
package pattern

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/internal/rawjson"
	"nekoq/pipelines/steps/internal/event"
)

// maxDepth limits the names in the path of a field.
const maxDepth = 64

// maxPathFactor limits the paths of all fields to a multiple of the pattern's size. Each path repeats the
// names above it, so their size could otherwise be quadratic.
const maxPathFactor = maxDepth

// Pattern holds the conditions on one object, all of which must be met.
type Pattern struct {
	fields []*field
	anyOf  [][]*Pattern // the alternatives of each $or
}

// field has either conditions on its own fields, or tests of which one must pass.
type field struct {
	path   string // names from the event down, joined with dots
	object *Pattern
	tests  *tests
}

// Compile parses a pattern. Its errors name the field at fault.
func Compile(text []byte) (*Pattern, error) {
	v, err := rawjson.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("the pattern is not valid JSON: %w", err)
	}
	if size, limit := pathBytes(v, 0), maxPathFactor*len(text); size > limit {
		return nil, fmt.Errorf("the full paths of the pattern's fields have %d bytes together, and the limit is %d: use shorter names, or nest fewer fields under them", size, limit)
	}

	p := &Pattern{}
	return p, p.add(v, "")
}

// pathBytes bounds the size of all paths below a value whose own path has prefix bytes.
func pathBytes(v rawjson.Value, prefix int) (total int) {
	for key, member := range v.Members() {
		if name := key.Text(); string(name) != "$or" {
			path := prefix + len(name) + 1
			total += min(1+bytes.Count(name, []byte(".")), maxDepth)*path + pathBytes(member, path)
			continue
		}
		for alternative := range member.Elements() {
			total += pathBytes(alternative, prefix)
		}
	}
	return total
}

// add adds the conditions of an object. The prefix is its path and a dot, or empty for the event.
func (p *Pattern) add(object rawjson.Value, prefix string) error {
	if object.Kind() != rawjson.Object || object.Size() == 1 {
		return invalid(strings.TrimSuffix(prefix, "."), object, `an object with at least one field, such as {"type": ["created"]}`)
	}

	for key, v := range object.Members() {
		var err error
		if name := string(key.Text()); name == "$or" {
			err = p.addAlternatives(v, prefix)
		} else {
			err = p.addField(name, v, prefix)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *Pattern) addAlternatives(list rawjson.Value, prefix string) error {
	var alternatives []*Pattern
	for v := range list.Elements() {
		alternative := &Pattern{}
		if err := alternative.add(v, prefix); err != nil {
			return err
		}
		alternatives = append(alternatives, alternative)
	}
	if len(alternatives) < 2 {
		return invalid(prefix+"$or", list, "a list of at least two patterns")
	}
	p.anyOf = append(p.anyOf, alternatives)
	return nil
}

// addField reads a name with dots as nested objects. As in EventBridge, the last list for a path counts.
func (p *Pattern) addField(name string, v rawjson.Value, prefix string) (err error) {
	if strings.Count(prefix, ".") >= maxDepth {
		return fmt.Errorf("a field is nested more than %d levels deep", maxDepth)
	}
	name, rest, dotted := strings.Cut(name, ".")
	path, nested := prefix+name, dotted || v.Kind() == rawjson.Object

	i := slices.IndexFunc(p.fields, func(f *field) bool { return f.path == path && nested == (f.object != nil) })
	if i < 0 {
		i, p.fields = len(p.fields), append(p.fields, &field{path: path})
	}
	f := p.fields[i]

	if !nested {
		f.tests, err = compileTests(path, v)
		return err
	}
	if f.object == nil {
		f.object = &Pattern{}
	}
	if dotted {
		return f.object.addField(rest, v, path+".")
	}
	return f.object.add(v, path+".")
}

func invalid(path string, v rawjson.Value, want string) error {
	if path != "" {
		path += ": "
	}
	return fmt.Errorf("%.200s%.200s is not valid: want %s", path, v.AppendCompact(nil), want)
}

// Match reports whether an event matches. The result is void if the event has an error afterwards.
func (p *Pattern) Match(e *event.Event) bool { return p.matchObject(e, rawjson.Value{}, 0) }

// matchObject matches an object whose members' names start at an offset in the paths of the fields.
// At offset 0 it is the event.
func (p *Pattern) matchObject(e *event.Event, object rawjson.Value, offset int) bool {
	for _, f := range p.fields {
		if !e.Spend(1+object.Size()) || !f.match(e, object, offset) {
			return false
		}
	}
	for _, alternatives := range p.anyOf {
		if !slices.ContainsFunc(alternatives, func(a *Pattern) bool { return a.matchObject(e, object, offset) }) {
			return false
		}
	}
	return true
}

func (f *field) match(e *event.Event, parent rawjson.Value, offset int) bool {
	var v rawjson.Value
	if offset == 0 {
		v = e.Member(f.path)
	} else {
		v = parent.Member(f.path[offset:])
	}

	switch {
	case f.tests != nil:
		return f.tests.match(e, v)
	case v.Kind() == rawjson.Missing:
		// The parent may have the nested fields as members with dots in their names.
		return f.object.matchObject(e, parent, offset)
	}
	return f.matchNested(e, v)
}

// matchNested requires one element of an array to meet all conditions.
func (f *field) matchNested(e *event.Event, v rawjson.Value) bool {
	if v.Kind() != rawjson.Array || v.Size() == 1 {
		return f.object.matchObject(e, v, len(f.path)+1)
	}
	for element := range v.Elements() {
		if f.matchNested(e, element) {
			return true
		}
	}
	return false
}
