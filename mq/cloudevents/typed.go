package cloudevents

import (
	"cmp"
	"maps"
	"slices"
	"unicode/utf8"

	"nekoq/mq/api"
	"nekoq/services/errs"
)

// Kind is the type of an attribute or of data.
type Kind string

// An attribute can have any kind except Text. Data is Text or Bytes, or has the kind "" if it is absent.
const (
	String       Kind = "string"
	Boolean      Kind = typeBoolean
	Integer      Kind = typeInteger
	Bytes        Kind = typeBinary
	URI          Kind = "uri"
	URIReference Kind = "uriref"
	Timestamp    Kind = "timestamp"
	Text         Kind = typeText
)

// typeURLEntry is the key under which TypesHeader stores Typed.TypeURL. No attribute can have this name.
const typeURLEntry = "data_type_url"

// Value is an attribute in its canonical string encoding, and its type.
type Value struct {
	Kind Kind
	Text string
}

// Typed is an event with the whole type system of CloudEvents, as the protobuf format needs it.
type Typed struct {
	Attributes map[string]Value
	Data       []byte
	DataKind   Kind
	// TypeURL is set if the data is a protobuf message.
	TypeURL string
}

func defaultKind(attribute string) Kind {
	switch attribute {
	case "time":
		return Timestamp
	case "dataschema":
		return URI
	}
	return String
}

// OfTyped converts an event to a message in binary mode. See Complete for its key and ID.
func OfTyped(e *Typed) (m api.NewMessage, err error) {
	types := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(e.Attributes)) {
		v, standard := e.Attributes[name], defaultKind(name)
		if slices.Contains(coreAttributes, name) && (v.Text == "" || (v.Kind != standard && v.Kind != String)) {
			return m, errs.Invalid(name, v.Text, "a non-empty value of the type "+string(standard))
		}
		if v.Kind != standard {
			types[name] = string(v.Kind)
		}
		m.Headers = append(m.Headers, HeaderOf(name, v.Text))
	}

	// Text without a content type is always marked, or it would be taken for JSON.
	contentType := contentTypeOf(m.Headers)
	if e.DataKind != dataKind("", contentType, e.Data) || (contentType == "" && e.DataKind == Text) {
		types["data"] = string(e.DataKind)
	}
	if e.TypeURL != "" {
		types[typeURLEntry] = percentEncode(e.TypeURL, func(c byte) bool { return c <= ' ' || c >= 0x7f || c == ',' || c == '%' })
	}

	m.Data, m.Headers = e.Data, appendTypes(m.Headers, types)
	err = Complete(&m)
	return m, err
}

// ToTyped converts any message into an event. Any publisher can write TypesHeader, so an attribute's text
// may be invalid for its kind.
func ToTyped(m *api.Message) *Typed {
	headers, data := Binary(m)
	p, types := splitHeaders(headers), typesOf(headers)

	e := &Typed{Attributes: map[string]Value{}, Data: data, DataKind: dataKind(types["data"], p.contentType, data)}
	for name, encoded := range p.attributes {
		kind := cmp.Or(Kind(types[name]), defaultKind(name))
		if slices.Contains(coreAttributes, name) && kind != String {
			kind = defaultKind(name)
		}
		text, _ := decodeValue(encoded)
		e.Attributes[name] = Value{kind, text}
	}

	if p.contentType == "" && types["data"] != typeText {
		p.contentType = impliedContentType(headers, data)
	}
	if p.contentType != "" {
		e.Attributes[dataContentType] = Value{String, p.contentType}
	}
	if e.TypeURL = percentDecode(types[typeURLEntry]); e.TypeURL != "" {
		e.DataKind = Bytes
	}
	return e
}

// dataKind is like dataType, but for the protobuf format, which carries JSON as text.
func dataKind(declared, contentType string, data []byte) Kind {
	if declared == typeText && utf8.Valid(data) {
		return Text
	}

	switch kind := dataType(declared, contentType, data); {
	case kind != typeJSON:
		return Kind(kind)
	case len(data) == 0:
		return ""
	}
	return Text
}
