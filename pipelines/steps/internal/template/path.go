package template

import (
	"fmt"
	"slices"

	"github.com/theory/jsonpath"
	"github.com/theory/jsonpath/spec"

	"nekoq/pipelines/internal/rawjson"
	"nekoq/pipelines/steps/internal/event"
)

// maxSelected limits the values that each segment of a path may select.
const maxSelected = 100_000

// path is a JSONPath query (RFC 9535). The library parses it and evaluates its filter expressions. The
// other selectors are applied to the text, because decoded objects lose their order.
type path struct {
	text     string
	member   string // of the event, if the query starts with one name
	segments []*spec.Segment
	singular bool // it selects at most one value
	filters  bool
}

// mayFilter also counts a stray backslash, after which the parser might see other quotes than this does.
func mayFilter(path string) bool { return indexUnquoted(path, `?\`) >= 0 }

func parsePath(text string) (*path, error) {
	parsed, err := jsonpath.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%.200q is not a JSONPath such as $.data.id (write $$ for a literal $): %w", text, err)
	}
	p := &path{text: text, segments: parsed.Query().Segments(), singular: parsed.Query().Singular() != nil}

	for _, segment := range p.segments {
		for _, selector := range segment.Selectors() {
			if _, ok := selector.(*spec.FilterSelector); ok {
				p.filters = true
			}
		}
	}
	if len(p.segments) > 0 && !p.segments[0].IsDescendant() && len(p.segments[0].Selectors()) == 1 {
		if name, _ := p.segments[0].Selectors()[0].(spec.Name); name != "" {
			p.member, p.segments = string(name), p.segments[1:]
		}
	}
	return p, nil
}

func (p *path) start(e *event.Event) rawjson.Value {
	if p.member != "" {
		return e.Member(p.member)
	}
	return e.Whole()
}

// one evaluates a singular path.
func (p *path) one(e *event.Event) rawjson.Value {
	v := p.start(e)
	for _, segment := range p.segments {
		if !e.Spend(v.Size()) {
			return rawjson.Value{}
		}
		v = child(v, segment.Selectors()[0])
	}
	return v
}

// child applies a name or an index.
func child(v rawjson.Value, selector spec.Selector) rawjson.Value {
	if name, ok := selector.(spec.Name); ok {
		return v.Member(string(name))
	}

	index := int(selector.(spec.Index))
	if index < 0 {
		for range v.Elements() {
			index++
		}
	}
	for element := range v.Elements() {
		if index == 0 {
			return element
		}
		index--
	}
	return rawjson.Value{}
}

// all evaluates any path.
func (p *path) all(e *event.Event) ([]rawjson.Value, error) {
	s := selection{event: e}
	if p.filters {
		s.root = e.Whole().Decode()
	}
	s.add(p.start(e))

	for _, segment := range p.segments {
		inputs := s.values
		s.values = nil
		for _, v := range inputs {
			s.apply(segment, v)
		}
		if len(s.values) > maxSelected {
			return nil, fmt.Errorf("%.200s selects more than %d values: use a narrower path", p.text, maxSelected)
		}
	}
	return s.values, nil
}

// selection collects the results of a segment.
type selection struct {
	event  *event.Event
	root   any // the decoded event, for filter expressions
	values []rawjson.Value
}

func (s *selection) add(v rawjson.Value) {
	if v.Kind() != rawjson.Missing && len(s.values) <= maxSelected {
		s.values = append(s.values, v)
	}
}

func (s *selection) apply(segment *spec.Segment, v rawjson.Value) {
	const costOfValue = 4 // it is copied as well as visited
	if len(s.values) > maxSelected || !s.event.Spend(costOfValue*v.Size()*len(segment.Selectors())) {
		return
	}

	for _, selector := range segment.Selectors() {
		switch selector := selector.(type) {
		case spec.WildcardSelector:
			for c := range v.Children() {
				s.add(c)
			}
		case *spec.FilterSelector:
			for c := range v.Children() {
				if selector.Eval(c.Decode(), s.root) {
					s.add(c)
				}
			}
		case spec.SliceSelector:
			if v.Kind() == rawjson.Array {
				s.addSlice(selector, v)
			}
		default:
			s.add(child(v, selector))
		}
	}

	if segment.IsDescendant() {
		for c := range v.Children() {
			s.apply(segment, c)
		}
	}
}

// addSlice walks the array instead of indexing it, since a list of its elements can be 24 times its size.
func (s *selection) addSlice(slice spec.SliceSelector, array rawjson.Value) {
	length := 0
	for range array.Elements() {
		length++
	}
	lower, upper := slice.Bounds(length)

	i := 0
	step := slice.Step()
	first := len(s.values)
	for element := range array.Elements() {
		if inSlice(i, lower, upper, step) {
			s.add(element)
		}
		i++
	}
	if step < 0 {
		slices.Reverse(s.values[first:])
	}
}

// inSlice reports whether a slice selects an index. A negative step counts down from upper, and zero selects nothing.
func inSlice(i, lower, upper, step int) bool {
	switch {
	case step > 0:
		return lower <= i && i < upper && (i-lower)%step == 0
	case step < 0:
		return lower < i && i <= upper && (upper-i)%step == 0
	}
	return false
}
