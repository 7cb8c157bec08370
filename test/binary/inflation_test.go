package binary_test

import (
	"encoding/base64"
	"maps"
	"slices"
	"strconv"
	"strings"

	"nekoq/services/testkit/shapes"
)

// object is a JSON object.
type object = map[string]any

// inflation builds a value in which one string, list or nesting has a chosen size.
type inflation struct {
	path  string
	kind  shapes.Kind
	limit int
	build func(size int) any
}

// within makes an inflation of a part one of the value around it.
func (in inflation) within(name string, wrap func(part any) any) inflation {
	return inflation{name + in.path, in.kind, in.limit, func(size int) any { return wrap(in.build(size)) }}
}

// samples are valid values by the names of fields. A name that begins with ? is left out of a
// request unless it is inflated.
type samples object

// request has the samples of all fields of s.
func (v samples) request(s *shapes.Shape) object {
	out := object{}
	for _, f := range s.Fields {
		if value, ok := v[f.Name]; ok {
			out[f.Name] = value
		}
	}
	return out
}

// inflations lists all that can grow in a value of the shape s. The rest of the value is as in valid.
func (v samples) inflations(s *shapes.Shape, valid any) []inflation {
	one := func(build func(int) any) []inflation { return []inflation{{"", s.Kind, s.Max, build}} }
	text, _ := valid.(string)

	switch s.Kind {
	case shapes.Text, shapes.Word:
		return one(func(n int) any { return pad(text, n) })
	case shapes.Raw:
		return one(func(n int) any { return pad("", n-len(`""`)) })
	case shapes.Base64:
		return one(func(n int) any { return base64.StdEncoding.EncodeToString([]byte(pad("", n))) })
	case shapes.List:
		return v.ofList(s, valid)
	case shapes.Map, shapes.Pairs:
		return v.ofMap(s)
	case shapes.Struct:
		fields, _ := valid.(object)
		return v.ofStruct(s, fields)
	}
	return nil
}

func pad(text string, size int) string { return text + strings.Repeat("a", max(size-len(text), 0)) }

func (v samples) ofList(s *shapes.Shape, valid any) []inflation {
	var item any
	if list, _ := valid.([]any); len(list) > 0 {
		item = list[0]
	}
	list := func(n int, item any) []any {
		items := make([]any, n)
		for i := range items {
			items[i] = numbered(s.Elem, item, i)
		}
		return items
	}

	all := []inflation{{"", s.Kind, s.Max, func(n int) any { return list(n, item) }}}
	if s.MaxTotal > 0 {
		all = append(all, inflation{" in all", s.Kind, s.MaxTotal, func(n int) any { return list(n/totalPart, pad("", totalPart-8)) }})
	}
	for _, in := range v.inflations(s.Elem, item) {
		all = append(all, in.within("[0]", func(part any) any { return []any{part} }))
	}
	return all
}

// totalPart is about the size of the strings of which a limit on their sum is made.
const totalPart = 512

func (v samples) ofMap(s *shapes.Shape) []inflation {
	entries := func(n int, text string) any {
		out := object{}
		for i := range n {
			out["k"+strconv.Itoa(i)] = numbered(s.Elem, text, i)
		}
		return out
	}

	all := []inflation{
		{"", s.Kind, s.Max, func(n int) any { return entries(n, "") }},
		{" key", s.Kind, s.Key.Max, func(n int) any { return object{pad("", n): numbered(s.Elem, nil, 0)} }},
	}
	if s.MaxTotal > 0 {
		all = append(all, inflation{" in all", s.Kind, s.MaxTotal, func(n int) any { return entries(n/totalPart, pad("", totalPart-16)) }})
	}
	for _, in := range v.inflations(s.Elem, nil) {
		all = append(all, in.within(".k", func(part any) any { return object{"k": part} }))
	}
	return all
}

// isUnion reports whether the fields of a struct are alternatives, such as the targets of a job.
func isUnion(s *shapes.Shape) bool {
	return len(s.Fields) > 1 && !slices.ContainsFunc(s.Fields, func(f shapes.Field) bool { return f.Kind != shapes.Struct })
}

func (v samples) ofStruct(s *shapes.Shape, valid object) (all []inflation) {
	for _, f := range s.Fields {
		if f.MaxDepth > 0 {
			all = append(all, inflation{"." + f.Name, shapes.Struct, f.MaxDepth, func(n int) any { return nest(s, f, valid, n) }})
			continue
		}

		part, ok := valid[f.Name]
		if !ok {
			part = v["?"+f.Name]
		}
		for _, in := range v.inflations(f.Shape, part) {
			all = append(all, in.within("."+f.Name, func(part any) any {
				out := object{}
				if !isUnion(s) {
					maps.Copy(out, valid)
				}
				out[f.Name] = part
				return out
			}))
		}
	}
	return all
}

// nest puts a value of the shape s so many times into its own recursive field f.
func nest(s *shapes.Shape, f shapes.Field, value any, depth int) any {
	if f.Kind == shapes.List {
		item, out := object{}, object{}
		for range depth - 1 {
			item = object{f.Name: []any{item}}
		}
		maps.Copy(out, value.(object))
		out[f.Name] = []any{item}
		return out
	}

	for range depth {
		if f.Shape != s {
			back := slices.IndexFunc(f.Fields, func(list shapes.Field) bool { return list.Elem == s })
			value = object{f.Fields[back].Name: []any{value}}
		}
		value = object{f.Name: value}
	}
	return value
}

// numbered makes the item of a list differ from the others.
func numbered(s *shapes.Shape, valid any, i int) any {
	text, _ := valid.(string)
	switch s.Kind {
	case shapes.Scalar:
		return i % 1000
	case shapes.Word:
		return "1s"
	case shapes.Base64:
		return base64.StdEncoding.EncodeToString([]byte("k" + strconv.Itoa(i)))
	case shapes.List:
		return []any{numbered(s.Elem, valid, i)}
	case shapes.Struct:
		fields, _ := valid.(object)
		out := object{}
		for name, value := range fields {
			f := s.Field(name)
			if f != nil && (f.Kind == shapes.Struct || slices.Contains([]string{"name", "id", "key"}, name)) {
				value = numbered(f.Shape, value, i)
			}
			out[name] = value
		}
		return out
	}
	return text + strconv.Itoa(i)
}
