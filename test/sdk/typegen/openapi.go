package typegen

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
)

type document struct {
	Components struct{ Schemas map[string]*schema }
	Paths      map[string]map[string]endpoint
	ErrorCodes []struct{ Code string } `json:"x-error-codes"`
}

type endpoint struct {
	OperationID, Summary string
	Parameters           []struct {
		Name, In, Description string
		Required              bool
		Schema                *schema
	}
	RequestBody struct {
		Required bool
		Content  map[string]media
	}
	Responses map[string]struct{ Content map[string]media }
}

type media struct{ Schema *schema }

type schema struct {
	Ref                  string `json:"$ref"`
	Type                 types
	Format, Description  string
	Enum                 []json.RawMessage
	Items                *schema
	Properties           map[string]*schema
	Required             []string
	AdditionalProperties *schema
	OneOf, AnyOf         []*schema
	PatternDescription   string `json:"x-pattern-description"`
}

func (s *schema) isDuration() bool {
	return s != nil && strings.HasPrefix(s.PatternDescription, "a duration")
}

var binary = &schema{Type: types{"string"}, Format: "binary"}

// UnmarshalJSON also accepts the schemas true and false.
func (s *schema) UnmarshalJSON(b []byte) error {
	if !bytes.HasPrefix(b, []byte("{")) {
		return nil
	}
	type plain schema
	return json.Unmarshal(b, (*plain)(s))
}

// types is one JSON type or a list of them.
type types []string

func (t *types) UnmarshalJSON(b []byte) error {
	if bytes.HasPrefix(b, []byte(`"`)) {
		b = slices.Concat([]byte("["), b, []byte("]"))
	}
	return json.Unmarshal(b, (*[]string)(t))
}

func (s *schema) fields() (fields []field) {
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		p := s.Properties[name]
		fields = append(fields, field{name: name, doc: p.Description, required: slices.Contains(s.Required, name), schema: p})
	}
	return fields
}

// language describes the type syntax of a target language.
type language struct {
	scalars      map[string]string // by JSON type, and "binary" and "any"
	list, object func(element string) string
	enum         func(values []string) string
}

// typeOf returns the type expression for a schema. The server writes 64-bit numbers that can exceed 2^53
// as JSON strings, and they stay strings here.
func (l *language) typeOf(s *schema) string {
	switch {
	case s == nil:
		return l.scalars["any"]
	case s.Ref != "":
		return typeName(s.Ref)
	case len(s.OneOf)+len(s.AnyOf) > 0:
		var alternatives []string
		for _, a := range slices.Concat(s.OneOf, s.AnyOf) {
			if t := l.typeOf(a); !slices.Contains(alternatives, t) {
				alternatives = append(alternatives, t)
			}
		}
		return strings.Join(alternatives, " | ")
	case len(s.Enum) > 0:
		var values []string
		for _, v := range s.Enum {
			values = append(values, string(v))
		}
		return l.enum(values)
	case len(s.Type) == 0:
		return l.scalars["any"]
	case s.Format == "binary":
		return l.scalars["binary"]
	case s.Type[0] == "array":
		return l.list(l.typeOf(s.Items)) // requests may give null for a list, but responses never do
	case s.Type[0] == "object":
		return l.object(l.typeOf(s.AdditionalProperties))
	case slices.Contains(s.Type, "null"):
		return l.scalars[s.Type[0]] + " | " + l.scalars["null"]
	}
	return l.scalars[s.Type[0]]
}

func quoteAll(texts []string) []string {
	quoted := make([]string, len(texts))
	for i, t := range texts {
		quoted[i] = strconv.Quote(t)
	}
	return quoted
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
