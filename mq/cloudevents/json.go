package cloudevents

import (
	"bytes"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"unicode/utf8"

	"nekoq/internal/textfile"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// jsonLimits declares the limits of the JSON format. They correspond to the headers of a message and the
// messages of a publish.
type jsonLimits struct {
	Event  map[string]json.RawMessage `maxCount:"4096" maxKeyBytes:"8192"`
	Events []json.RawMessage          `maxCount:"1000"`
}

var (
	measureEvent = operation.JSONLimit[jsonLimits]("Event")
	measureBatch = operation.JSONLimit[jsonLimits]("Events")
)

// OfJSON converts an event in the JSON format, or a batch of them, to messages in binary mode. See
// Complete for their keys and IDs.
func OfJSON(body []byte, batch bool) ([]api.NewMessage, error) {
	body = textfile.TrimMark(body)
	if !batch {
		m, err := parseJSONEvent(body)
		return []api.NewMessage{m}, err
	}
	if err := measureBatch(body); err != nil {
		return nil, err
	}

	var events []json.RawMessage
	if err := json.Unmarshal(body, &events); err != nil {
		return nil, errs.New(errs.InvalidArgument, "the body is not a JSON array of events: %v", err)
	}
	if events == nil {
		return nil, errs.Invalid("body", "null", "a JSON array of events")
	}

	messages := make([]api.NewMessage, len(events))
	for i, event := range events {
		var err error
		if messages[i], err = parseJSONEvent(event); err != nil {
			e := errs.New(errs.InvalidArgument, "event %d: %s", i+1, errs.From(err).Message)
			e.Details = errs.From(err).Details
			return nil, e
		}
	}
	return messages, nil
}

func parseJSONEvent(event []byte) (m api.NewMessage, err error) {
	if !utf8.Valid(event) {
		return m, errs.New(errs.InvalidArgument, "the event is not valid UTF-8, which the JSON format requires; put binary data in data_base64")
	}
	if err := measureEvent(event); err != nil {
		return m, err
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(event, &fields); err != nil {
		return m, errs.New(errs.InvalidArgument, "the event is not a JSON object: %v", err)
	}

	types := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if name == "data" || name == "data_base64" || isNull(fields[name]) {
			continue
		}
		value, kind, err := attributeOfJSON(name, fields[name])
		if err != nil {
			return m, err
		}
		if kind != "" {
			types[name] = kind
		}
		m.Headers = append(m.Headers, HeaderOf(name, value))
	}

	contentType := contentTypeOf(m.Headers)
	data, kind, err := dataOfJSON(fields["data"], fields["data_base64"], contentType)
	if err != nil {
		return m, err
	}
	if kind != dataType("", contentType, data) {
		types["data"] = kind
	}

	m.Data, m.Headers = data, appendTypes(m.Headers, types)
	err = Complete(&m)
	return m, err
}

func isNull(raw json.RawMessage) bool { return string(raw) == "null" }

// HeaderOf returns the header of an attribute. datacontenttype becomes content-type, unless the data is
// itself an event, which receivers would then mistake for the whole event.
func HeaderOf(name, value string) api.Header {
	if name == dataContentType && !isEventFormat(value) {
		return api.Header{Name: ContentType, Value: value}
	}
	return api.Header{Name: prefix + name, Value: encodeValue(value)}
}

// coreAttributes are strings in the JSON format.
var coreAttributes = []string{"specversion", "id", "source", "type", dataContentType, "dataschema", "subject", "time"}

var jsonInteger = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)

// literalType returns the type of an extension attribute that is written without quotes, if it has one.
func literalType(literal string) string {
	if literal == "true" || literal == "false" {
		return typeBoolean
	}
	if _, err := strconv.ParseInt(literal, 10, 32); err == nil && jsonInteger.MatchString(literal) {
		return typeInteger
	}
	return ""
}

// attributeOfJSON returns the text of an attribute, and its type unless that is a string.
func attributeOfJSON(name string, raw json.RawMessage) (text, kind string, err error) {
	switch {
	case raw[0] == '"':
		text, err = stringOfJSON(name, raw)
		return text, "", err
	case slices.Contains(coreAttributes, name):
		return "", "", errs.Invalid(name, string(raw), "text")
	}

	if kind = literalType(string(raw)); kind == "" {
		return "", "", errs.Invalid(name, string(raw), "a string, a boolean or a 32-bit integer")
	}
	return string(raw), kind, nil
}

// jsonEscape matches the escapes of a JSON string. Its capture group matches an unpaired surrogate.
var jsonEscape = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f]..)|\\.`)

// stringOfJSON decodes a JSON string. It rejects unpaired surrogates, which package json would replace silently.
func stringOfJSON(name string, raw json.RawMessage) (text string, err error) {
	if err := json.Unmarshal(raw, &text); err != nil {
		return "", err
	}
	if !bytes.ContainsRune([]byte(text), utf8.RuneError) {
		return text, nil
	}

	for rest := []byte(raw); ; {
		at := jsonEscape.FindSubmatchIndex(rest)
		switch {
		case at == nil:
			return text, nil
		case at[2] >= 0:
			return "", errs.Invalid(name, string(rest[at[2]:at[3]]), "Unicode text, without unpaired surrogates")
		}
		rest = rest[at[1]:]
	}
}

// dataOfJSON returns the bytes of an event's data, and their type. A JSON value stays as it was written.
func dataOfJSON(data, encoded json.RawMessage, contentType string) (content []byte, kind string, err error) {
	hasBinary := encoded != nil && !isNull(encoded)
	switch {
	case hasBinary && data != nil && !isNull(data):
		return nil, "", errs.New(errs.InvalidArgument, "data, data_base64: an event can have only one of them").With(errs.Detail{Field: "data"})
	case hasBinary:
		if encoded[0] != '"' || json.Unmarshal(encoded, &content) != nil {
			return nil, "", errs.Invalid("data_base64", string(encoded[:min(len(encoded), 40)]), "a base64-encoded JSON string")
		}
		return content, typeBinary, nil
	case data == nil:
		return nil, typeNone, nil
	case isNull(data) && !isJSONType(contentType):
		return nil, typeJSON, nil
	case isJSONType(contentType) || data[0] != '"':
		return data, typeJSON, nil
	}

	text, err := stringOfJSON("data", data)
	return []byte(text), typeText, err
}

// JSON returns a message as an event in the JSON format.
func JSON(m *api.Message) []byte {
	data := m.Bytes()
	if isStructured(m.Headers, &m.Content) {
		return data
	}

	p, types := splitHeaders(Attributes(m)), typesOf(m.Headers)
	fields := map[string][]byte{}
	for name, encoded := range p.attributes {
		value, _ := decodeValue(encoded)
		fields[name] = quote(value)
		if types[name] != "" && types[name] == literalType(value) && !slices.Contains(coreAttributes, name) {
			fields[name] = []byte(value)
		}
	}

	if p.contentType == "" && !IsEvent(m.Headers) && len(data) > 0 {
		p.contentType = GuessType(data)
	}
	if p.contentType != "" {
		fields[dataContentType] = quote(p.contentType)
	}

	switch dataType(types["data"], p.contentType, data) {
	case typeJSON:
		fields["data"] = data
		if len(data) == 0 {
			fields["data"] = []byte("null")
		}
	case typeText:
		fields["data"] = marshal(string(data))
	case typeBinary:
		fields["data_base64"] = marshal(append([]byte{}, data...)) // nil would be null
	}
	return encodeObject(fields)
}

// encodeObject writes a JSON object. Package json would remove the white space in the data.
func encodeObject(fields map[string][]byte) []byte {
	names, size := make([]string, 0, len(fields)), len("{}")
	for name, value := range fields {
		names, size = append(names, name), size+len(name)+len(`"":,`)+len(value)
	}
	slices.Sort(names)

	b := append(make([]byte, 0, size), '{')
	for i, name := range names {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(append(append(b, '"'), name...), `":`...), fields[name]...) // names need no escapes
	}
	return append(b, '}')
}

// quote returns a JSON string. Most attributes need no escapes, and so no encoder.
func quote(text string) []byte {
	for _, c := range []byte(text) {
		if c < ' ' || c >= utf8.RuneSelf || c == '"' || c == '\\' {
			return marshal(text)
		}
	}
	return append(append(append(make([]byte, 0, len(text)+2), '"'), text...), '"')
}

func marshal[T string | []byte](value T) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // cannot fail for these types
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}
