package change

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	mqapi "nekoq/mq/api"
	"nekoq/pipelines/connector"
)

// Type says what the JSON of a value stands for, where the JSON alone does not.
type Type string

// The types. BitNumber returns the others.
const (
	// Untyped is a value that no database wrote, or that a step may have changed.
	Untyped Type = ""
	// Literal is a number, a boolean or the database's text of a value.
	Literal Type = "literal"

	Bytes     Type = "bytes" // a string in base64
	Document  Type = "json"  // the value of a JSON column
	BitString Type = "bits"  // a string of zeros and ones
	Padded    Type = "char"  // a string whose trailing spaces are padding
	Money     Type = "money" // an amount in the format of the server's locale
)

// BitNumber returns the type of a number that stands for so many bits.
func BitNumber(width int) Type { return Type("bit" + strconv.Itoa(width)) }

// Width returns the argument of BitNumber, or 0 for any other type.
func (t Type) Width() int {
	digits, ok := strings.CutPrefix(string(t), "bit")
	if !ok || t == BitString {
		return 0
	}
	width, _ := strconv.ParseUint(digits, 10, 8)
	return int(width)
}

// Column is a column of a source table.
type Column struct {
	Name string
	Type Type
}

// Types travel in attributes, because a released sink does not take data with other members for a change.
const (
	// schemaAttribute names the columns that are not Literal, as in nekoq:row?photo=bytes&notes=json.
	// Steps that replace the data remove it.
	schemaAttribute = "dataschema"
	schemaURI       = "nekoq:row"

	// nullsAttribute lists the columns whose null is a JSON document and not SQL's NULL.
	nullsAttribute = "jsonnull"
)

// HasTypes reports whether a record has the data that a database source gave it.
func HasTypes(r *connector.Record) bool {
	return strings.HasPrefix(r.Attribute(schemaAttribute), schemaURI)
}

// RemoveTypes makes the values of a record Untyped, because a program may have changed them.
func RemoveTypes(r *connector.Record) {
	if HasTypes(r) {
		r.Headers = slices.DeleteFunc(slices.Clone(r.Headers), func(h mqapi.Header) bool { return h.Name == "ce-"+schemaAttribute })
	}
}

func formatSchema(columns []Column) string {
	types := url.Values{}
	for _, c := range columns {
		if c.Type != Literal {
			types.Set(c.Name, string(c.Type))
		}
	}
	return strings.TrimSuffix(schemaURI+"?"+types.Encode(), "?")
}

// rowSchema is a parsed schemaAttribute.
type rowSchema struct {
	types url.Values
	// initials marks the first byte of each name in types, which saves most columns the lookup.
	initials [256]bool
}

// parseSchema returns nil for a schema that is not ours.
func parseSchema(uri string) *rowSchema {
	base, query, _ := strings.Cut(uri, "?")
	types, err := url.ParseQuery(query)
	if base != schemaURI || err != nil {
		return nil
	}

	s := &rowSchema{types: types}
	for name := range types {
		if name != "" {
			s.initials[name[0]] = true
		}
	}
	return s
}

func (s *rowSchema) typeOf(column []byte) Type {
	if len(column) > 0 && s.initials[column[0]] {
		if listed := s.types[string(column)]; listed != nil {
			return Type(listed[0])
		}
	}
	return Literal
}

func formatNulls(columns []Column, indexes []int) string {
	names := make([]string, len(indexes))
	for n, i := range indexes {
		names[n] = url.QueryEscape(columns[i].Name)
	}
	return strings.Join(names, ",")
}

func parseNulls(list string) map[string]bool {
	if list == "" {
		return nil
	}
	nulls := map[string]bool{}
	for escaped := range strings.SplitSeq(list, ",") {
		if name, err := url.QueryUnescape(escaped); err == nil {
			nulls[name] = true
		}
	}
	return nulls
}
