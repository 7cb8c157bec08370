// Package template fills JSONPath expressions into a JSON value. A template is a tree and not a text, so
// its output is valid JSON whatever the event contains.
package template

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/rawjson"
	"nekoq/pipelines/steps/internal/event"
)

// ErrTooLarge reports data beyond the limit of a record.
var ErrTooLarge = fmt.Errorf("the data is larger than the limit of %d bytes", api.MaxRecordBytes)

// Template is a compiled template. It is safe for concurrent use.
type Template struct {
	parts     []part
	parsePath func(text string) (*path, error)
}

// part is literal JSON, followed by the value of a path if it has one.
type part struct {
	literal []byte
	path    *path
	place   place
}

// place says where the value of a path goes.
type place int

const (
	asValue  place = iota
	asMember       // the literal is only the member's name, and is left out with a missing value
	inString
)

// Compile parses a template.
func Compile(text []byte) (*Template, error) { return compile(text, parsePath) }

// HasFilters reports whether Compile may meet a filter expression. Neither parsing nor evaluating one has a
// bounded cost, so this parses no path.
func HasFilters(text []byte) (found bool) {
	_, _ = compile(text, func(text string) (*path, error) { // Compile stops at the same errors
		found = found || mayFilter(text)
		return nil, nil
	})
	return found
}

func compile(text []byte, parsePath func(string) (*path, error)) (*Template, error) {
	v, err := rawjson.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("the template is not valid JSON: %w", err)
	}
	t := &Template{parts: []part{{}}, parsePath: parsePath}
	return t, t.add(v)
}

func (t *Template) add(v rawjson.Value) error {
	switch v.Kind() {
	case rawjson.Object:
		return t.addObject(v)
	case rawjson.Array:
		separator := ""
		t.addLiteral("[")
		for element := range v.Elements() {
			t.addLiteral(separator)
			if err := t.add(element); err != nil {
				return err
			}
			separator = ","
		}
		t.addLiteral("]")
	case rawjson.String:
		if isPath(v) {
			return t.addPath(string(v.Text()), asValue)
		}
		return t.addString(string(v.Text()))
	default:
		t.addLiteral(string(v.Raw()))
	}
	return nil
}

// addObject starts a part for each member. Render puts the commas, since it may leave members out.
func (t *Template) addObject(object rawjson.Value) error {
	t.addLiteral("{")
	for name, v := range object.Members() {
		t.parts = append(t.parts, part{literal: slices.Concat(name.Raw(), []byte(":")), place: asMember})

		var err error
		if isPath(v) {
			err = t.addPath(string(v.Text()), asMember)
		} else {
			t.parts = append(t.parts, part{})
			err = t.add(v)
		}
		if err != nil {
			return err
		}
	}
	t.addLiteral("}")
	return nil
}

func isPath(v rawjson.Value) bool {
	if v.Kind() != rawjson.String {
		return false
	}
	text := string(v.Text())
	return text == "$" || strings.HasPrefix(text, "$.") || strings.HasPrefix(text, "$[")
}

func (t *Template) addString(text string) error {
	if strings.ToValidUTF8(text, "") != text {
		return fmt.Errorf("%.200q has an unpaired surrogate: want Unicode text", text)
	}

	t.addLiteral(`"`)
	for text != "" {
		n := 1
		switch {
		case strings.HasPrefix(text, "$$"):
			t.addLiteral("$")
			n = 2
		case strings.HasPrefix(text, "${"):
			if n = indexUnquoted(text, "}") + 1; n == 0 {
				return fmt.Errorf("%.200q has no closing brace (write $$ for a literal $)", text)
			}
			if err := t.addPath(text[2:n-1], inString); err != nil {
				return err
			}
		default:
			t.addLiteral(string(rawjson.AppendEscaped(nil, text[:1])))
		}
		text = text[n:]
	}
	t.addLiteral(`"`)
	return nil
}

// indexUnquoted returns the offset of the first of some characters outside of a path's quotes, or -1.
func indexUnquoted(text, characters string) int {
	var quote byte
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote == 0 && strings.IndexByte(characters, c) >= 0:
			return i
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case c == quote:
			quote = 0
		case c == '\\':
			i++
		}
	}
	return -1
}

func (t *Template) addLiteral(text string) {
	last := &t.parts[len(t.parts)-1]
	last.literal = append(last.literal, text...)
}

func (t *Template) addPath(text string, where place) error {
	p, err := t.parsePath(text)
	if err != nil {
		return err
	}
	last := &t.parts[len(t.parts)-1]
	last.path, last.place = p, where
	t.parts = append(t.parts, part{})
	return nil
}

// Render returns the template filled in from an event, as compact JSON.
func (t *Template) Render(e *event.Event) ([]byte, error) {
	out := e.Scratch[:0]
	for i := range t.parts {
		p, start := &t.parts[i], len(out)
		if p.place == asMember && out[start-1] != '{' {
			out = append(out, ',')
		}
		out = append(out, p.literal...)

		var err error
		if p.path != nil {
			out, err = p.appendValue(out, e)
		}
		switch {
		case e.Err() != nil:
			return nil, e.Err()
		case errors.Is(err, errMissing) && p.place == asMember:
			out = out[:start]
		case errors.Is(err, errMissing):
			return nil, fmt.Errorf("%.200s %w: filter such records out, or use jq to supply a default", p.path.text, err)
		case err != nil:
			return nil, err
		case len(out) > api.MaxRecordBytes:
			return nil, ErrTooLarge
		}
	}
	e.Scratch = out
	return slices.Clone(out), nil
}

var errMissing = errors.New("is missing from the event")

func (p *part) appendValue(out []byte, e *event.Event) (_ []byte, err error) {
	start := len(out)
	if p.path.singular {
		v := p.path.one(e)
		switch {
		case v.Kind() == rawjson.Missing:
			return out, errMissing
		case v.Kind() == rawjson.String && p.place == inString:
			return append(out, v.Raw()[1:len(v.Raw())-1]...), nil
		}
		e.Spend(len(v.Raw()))
		out = v.AppendCompact(out)
	} else if out, err = appendAll(out, p.path, e); err != nil {
		return nil, err
	}

	if p.place == inString {
		out = rawjson.AppendEscaped(out[:start], string(out[start:]))
	}
	return out, nil
}

func appendAll(out []byte, p *path, e *event.Event) ([]byte, error) {
	values, err := p.all(e)
	if err != nil {
		return nil, err
	}

	out = append(out, '[')
	for i, v := range values {
		if i > 0 {
			out = append(out, ',')
		}
		if out = v.AppendCompact(out); len(out) > api.MaxRecordBytes || !e.Spend(len(v.Raw())) {
			return nil, ErrTooLarge
		}
	}
	return append(out, ']'), nil
}
