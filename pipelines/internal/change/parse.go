package change

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"nekoq/pipelines/connector"
)

var (
	errNotObject = errors.New("the data is not a JSON object; an SQL sink needs one field for each column")
	errNotUTF8   = errors.New("the data is not valid UTF-8")
)

// Field is a member of a JSON object.
type Field struct {
	Name  []byte // decoded
	Value []byte // valid JSON; see Text. Only a Document can have white space around it.
	Type  Type
}

// Null reports whether the value is SQL's NULL.
func (f Field) Null() bool { return f.Value[0] == 'n' && f.Type != Document }

// Change is a record as an SQL sink sees it. It shares memory with the record and the parser.
type Change struct {
	Op Op
	// Plain is set if the record is a row rather than a change. Then Op is Insert or Delete, Row has
	// all of its fields, and the rest is empty.
	Plain         bool
	Schema, Table string
	Key           []Field
	// Row is the row after the change. It is empty in a delete and a truncate. A name may repeat.
	Row []Field
	// Unchanged names the columns that Row leaves out because the update did not touch them.
	Unchanged []string
}

// Parser parses records without copying their data. The zero value is ready for use.
type Parser struct {
	fields []Field

	// What the attributes of the last record say. The next record probably shares them.
	encoded       attributes
	eventType     string
	typed         bool
	op            Op
	schema, table string
	types         *rowSchema
	nulls         map[string]bool

	schemas     map[string]*rowSchema
	schemaBytes int
}

// attributes holds the values of the headers that a parser needs.
type attributes struct{ eventType, schema, nulls string }

// Reset reuses the memory of the changes parsed so far, which become invalid.
func (p *Parser) Reset() {
	clear(p.fields)
	p.fields = p.fields[:0]
}

// Parse returns a record as a change or a plain row. An error means that the record is bad.
func (p *Parser) Parse(r *connector.Record) (Change, error) {
	if !utf8.Valid(r.Data) {
		return Change{}, errNotUTF8
	}
	p.readAttributes(r)
	if p.typed {
		if c, ok := p.envelope(r.Data); ok {
			return c, nil
		}
	}

	s := scanner{data: r.Data}
	c := Change{Op: Insert, Plain: true, Row: p.object(&s)}
	if !s.finished() {
		return Change{}, errNotObject
	}
	if strings.HasSuffix(p.eventType, ".delete") {
		c.Op = Delete
	}
	return c, nil
}

// readAttributes passes over the headers once, and decodes only those that have changed.
func (p *Parser) readAttributes(r *connector.Record) {
	is := func(name, want string) bool {
		return len(name) == len(want) && (name == want || strings.EqualFold(name, want))
	}
	var now attributes
	for _, h := range slices.Backward(r.Headers) { // the first of a name counts
		switch {
		case is(h.Name, "ce-type"):
			now.eventType = h.Value
		case is(h.Name, "ce-"+schemaAttribute):
			now.schema = h.Value
		case is(h.Name, "ce-"+nullsAttribute):
			now.nulls = h.Value
		}
	}

	if now.eventType != p.encoded.eventType {
		p.setType(r.Attribute("type"))
	}
	if now.schema != p.encoded.schema {
		p.setSchema(r.Attribute(schemaAttribute))
	}
	if now.nulls != p.encoded.nulls {
		p.nulls = parseNulls(r.Attribute(nullsAttribute))
	}
	p.encoded = now
}

// maxSchemaBytes limits the schemas that a parser remembers for tables whose changes alternate.
const maxSchemaBytes = 64 << 10

func (p *Parser) setSchema(uri string) {
	var known bool
	if p.types, known = p.schemas[uri]; known {
		return
	}
	if p.schemaBytes += len(uri); p.schemas == nil || p.schemaBytes > maxSchemaBytes {
		p.schemas, p.schemaBytes = map[string]*rowSchema{}, len(uri)
	}
	p.types = parseSchema(uri)
	p.schemas[uri] = p.types
}

func (p *Parser) setType(eventType string) {
	p.eventType, p.typed = eventType, false
	parts := strings.Split(eventType, ".")
	n := len(parts)
	op := slices.Index(opNames[:], parts[n-1])
	if n < 2 || op < 0 {
		return
	}
	p.typed, p.op = true, Op(op)
	p.schema, p.table = unescapeName.Replace(strings.Join(parts[:n-2], ".")), unescapeName.Replace(parts[n-2])
}

// envelope parses data that has the shape of a change.
func (p *Parser) envelope(data []byte) (c Change, ok bool) {
	c = Change{Op: p.op, Schema: p.schema, Table: p.table}
	s := scanner{data: data}
	hasKey := false
	for name, more := s.member(true); more; name, more = s.member(false) {
		switch string(name) {
		case "key":
			hasKey = true
			if !s.literal("null") {
				c.Key = p.object(&s)
			}
		case "after":
			if !s.literal("null") {
				c.Row = p.object(&s)
			}
		case "before":
			if !s.literal("null") {
				for _, more := s.member(true); more; _, more = s.member(false) {
					s.value()
				}
			}
		case "unchanged":
			var names []string
			if json.Unmarshal(s.value(), &names) != nil {
				return c, false
			}
			c.Unchanged = names
		default:
			return c, false
		}
	}
	if !s.finished() || !hasKey {
		return c, false
	}

	switch c.Op {
	case Truncate:
		return c, len(c.Key) == 0 && len(c.Row) == 0
	case Delete:
		return c, len(c.Key) > 0 && len(c.Row) == 0
	default:
		return c, len(c.Key) > 0 && len(c.Row) > 0
	}
}

func (p *Parser) object(s *scanner) []Field {
	start := len(p.fields)
	for name, more := s.member(true); more; name, more = s.member(false) {
		p.fields = append(p.fields, p.field(s, name))
	}
	return slices.Clip(p.fields[start:])
}

func (p *Parser) field(s *scanner, name []byte) Field {
	start := s.at
	f := Field{Name: name, Value: s.value()}
	switch null := string(f.Value) == "null"; {
	case null && p.nulls[string(name)]:
		f.Type = Document
	case p.types == nil:
	case null:
		f.Type = Literal
	default:
		f.Type = p.types.typeOf(name)
	}

	if f.Type == Document { // a column that stores JSON as text keeps the white space around it
		s.peek()
		f.Value = s.data[start:s.at]
	}
	return f
}
