// Package cloudevents turns CloudEvents 1.0 into messages and back, as the bindings of HTTP and
// NATS have them.
//
// A message that is an event carries its attributes as headers, ce-id, ce-source and so on,
// and its data as content (the binary mode): so bindings can match them and every client finds
// them. The JSON format (the structured mode) is made of that when somebody asks for it, with
// the same attributes and data. A message that is no event becomes one.
//
// The package holds no state. The doors of messages import it.
package cloudevents

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/mq/api"
	"nekoq/services/errs"
)

const (
	// Type is the content type of an event in the JSON format, BatchType that of a list of them.
	Type      = "application/cloudevents+json"
	BatchType = "application/cloudevents-batch+json"

	// ContentType is the header with the type of the data.
	ContentType = "content-type"

	prefix  = "ce-"
	version = "1.0"

	// typesHeader remembers which attributes were numbers or booleans in the JSON format: headers
	// are text.
	typesHeader = "nekoq-attribute-types"
)

// IsEvent tells whether a message is an event.
func IsEvent(h api.Headers) bool { return h.Get(prefix+"specversion") != "" }

// isStructured tells a message whose content is an event in the JSON format, as clients of NATS may
// send it, and those of MQTT 3.1.1 must.
func isStructured(m *api.Message) bool {
	for _, h := range m.Headers {
		if strings.EqualFold(h.Name, ContentType) {
			return strings.HasPrefix(strings.ToLower(h.Value), Type) && isEventJSON(m.Bytes())
		}
	}
	return !IsEvent(m.Headers) && isEventJSON(m.Bytes())
}

func isEventJSON(content []byte) bool {
	if !bytes.Contains(content, []byte(`"specversion"`)) {
		return false
	}
	_, err := ofJSON(content)
	return err == nil
}

// OfJSON makes messages of an event in the JSON format, or of a batch of them. Their key is the
// type of the event, and their id is made of its source and id, which name it.
func OfJSON(body []byte, batch bool) ([]api.NewMessage, error) {
	if !batch {
		m, err := ofJSON(body)
		return []api.NewMessage{m}, err
	}
	var events []json.RawMessage
	if err := json.Unmarshal(body, &events); err != nil {
		return nil, errs.New(errs.InvalidArgument, "the body is no JSON list of events: %v", err)
	}
	messages := make([]api.NewMessage, len(events))
	for i, event := range events {
		var err error
		if messages[i], err = ofJSON(event); err != nil {
			e := errs.New(errs.InvalidArgument, "event %d: %s", i+1, errs.From(err).Message)
			e.Details = errs.From(err).Details
			return nil, e
		}
	}
	return messages, nil
}

func ofJSON(event []byte) (m api.NewMessage, err error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(event, &members); err != nil {
		return m, errs.New(errs.InvalidArgument, "the event is no JSON object: %v", err)
	}
	data, encoded := members["data"], members["data_base64"]
	delete(members, "data")
	delete(members, "data_base64")

	var kinds []string
	for _, name := range slices.Sorted(maps.Keys(members)) {
		value, kind, err := attributeOfJSON(name, members[name])
		if err != nil {
			return m, err
		}
		if kind != "" {
			kinds = append(kinds, name+"="+kind)
		}
		switch {
		case string(members[name]) == "null":
		case name == "datacontenttype":
			m.Headers = append(m.Headers, api.Header{Name: ContentType, Value: value})
		default:
			m.Headers = append(m.Headers, api.Header{Name: prefix + name, Value: escape(value)})
		}
	}
	if len(kinds) > 0 {
		m.Headers = append(m.Headers, api.Header{Name: typesHeader, Value: strings.Join(kinds, ",")})
	}
	if m.Data, err = dataOfJSON(data, encoded, m.Headers.Get(ContentType)); err != nil {
		return m, err
	}
	return m, Complete(&m)
}

// known attributes are text in the JSON format.
var known = []string{"specversion", "id", "source", "type", "datacontenttype", "dataschema", "subject", "time"}

// attributeOfJSON gives the text of an attribute, and which type it had if that was not text.
func attributeOfJSON(name string, raw json.RawMessage) (text, kind string, err error) {
	switch {
	case raw[0] == '"':
		return text, "", json.Unmarshal(raw, &text)
	case string(raw) == "null":
		return "", "", nil
	case slices.Contains(known, name):
		return "", "", errs.Invalid(name, string(raw), "text")
	case string(raw) == "true" || string(raw) == "false":
		return string(raw), "boolean", nil
	}
	if _, err := strconv.ParseInt(string(raw), 10, 32); err != nil {
		return "", "", errs.Invalid(name, string(raw), "text, true, false or a whole number of 32 bits")
	}
	return string(raw), "integer", nil
}

// dataOfJSON gives the bytes of the data. Data of a JSON type, which is the default, are the
// member as it stands.
func dataOfJSON(data, encoded json.RawMessage, contentType string) (content []byte, err error) {
	switch {
	case data != nil && encoded != nil:
		return nil, errs.New(errs.InvalidArgument, "data, data_base64: an event has one of them").With(errs.Detail{Field: "data"})
	case encoded != nil:
		if err = json.Unmarshal(encoded, &content); err != nil {
			return nil, errs.Invalid("data_base64", string(encoded[:min(len(encoded), 40)]), "base64 in a JSON text")
		}
		return content, nil
	case isJSON(contentType) || len(data) == 0 || data[0] != '"':
		return data, nil
	}
	var text string
	err = json.Unmarshal(data, &text)
	return []byte(text), err
}

func isJSON(contentType string) bool {
	kind, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	kind = strings.TrimSpace(kind)
	return kind == "" || strings.HasSuffix(kind, "/json") || strings.HasSuffix(kind, "+json")
}

// Complete checks the attributes of a message that is an event, and gives it the event's type as
// key, and an id of its source and id, unless it has them.
func Complete(m *api.NewMessage) error {
	for _, h := range m.Headers {
		name, is := strings.CutPrefix(h.Name, prefix)
		if is && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789") != "" {
			return errs.Invalid(name, h.Value, "names of attributes in lower-case letters and digits")
		}
	}
	if got := m.Headers.Get(prefix + "specversion"); got != version {
		return errs.Invalid("specversion", got, version)
	}
	for _, name := range []string{"id", "source", "type"} {
		if m.Headers.Get(prefix+name) == "" {
			return errs.Invalid(name, "", "an attribute that every event has")
		}
	}
	if at := m.Headers.Get(prefix + "time"); at != "" {
		if _, err := time.Parse(time.RFC3339, unescape(at)); err != nil {
			return errs.Invalid("time", at, "a time such as 2026-12-24T18:00:00Z")
		}
	}

	if m.Key == "" {
		m.Key = unescape(m.Headers.Get(prefix + "type"))
	}
	if m.ID == "" {
		m.ID = m.Headers.Get(prefix+"source") + " " + m.Headers.Get(prefix+"id")
	}
	return nil
}

// Attributes gives the headers of a message as an event. To one that is none they add what the
// message tells: its id, its topic as source, its key as type.
func Attributes(m *api.Message) api.Headers {
	if isStructured(m) { // its content has them
		return append(slices.Clone(m.Headers), api.Header{Name: ContentType, Value: Type})
	}
	if IsEvent(m.Headers) {
		return slices.DeleteFunc(slices.Clone(m.Headers), func(h api.Header) bool { return h.Name == typesHeader })
	}
	kind := m.Key
	if kind == "" {
		kind = "message"
	}
	return append(api.Headers{
		{Name: prefix + "specversion", Value: version},
		{Name: prefix + "id", Value: m.ID},
		{Name: prefix + "source", Value: "/v1/mq/topics/" + m.Topic},
		{Name: prefix + "type", Value: escape(kind)},
		{Name: prefix + "time", Value: m.Published.UTC().Format(time.RFC3339Nano)},
	}, m.Headers...)
}

// JSON gives a message as an event in the JSON format.
func JSON(m *api.Message) []byte {
	if isStructured(m) {
		return m.Bytes()
	}

	kinds := map[string]string{}
	for pair := range strings.SplitSeq(m.Headers.Get(typesHeader), ",") {
		name, kind, _ := strings.Cut(pair, "=")
		kinds[name] = kind
	}

	event := map[string]any{}
	contentType := ""
	for _, h := range Attributes(m) {
		name, is := strings.CutPrefix(h.Name, prefix)
		switch {
		case is && kinds[name] != "":
			event[name] = json.RawMessage(h.Value)
		case is:
			event[name] = unescape(h.Value)
		case strings.EqualFold(h.Name, ContentType):
			contentType = h.Value
			event["datacontenttype"] = h.Value
		}
	}

	content := m.Bytes()
	if contentType == "" && !IsEvent(m.Headers) && len(content) > 0 {
		contentType = guessType(content)
		event["datacontenttype"] = contentType
	}
	switch {
	case len(content) == 0:
	case isJSON(contentType) && json.Valid(content):
		event["data"] = json.RawMessage(content)
	case !isJSON(contentType) && utf8.Valid(content):
		event["data"] = string(content)
	default:
		event["data_base64"] = base64.StdEncoding.EncodeToString(content)
	}
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(event) // texts and valid JSON
	return bytes.TrimRight(b.Bytes(), "\n")
}

// headerPrefix begins the HTTP headers that carry a message's own ones.
const headerPrefix = "Nekoq-Header-"

// SetHTTP says in HTTP headers what is to be known of a message beside its content: the
// attributes of an event, its own headers, and how it was delivered.
func SetHTTP(h http.Header, m *api.Message) {
	h.Set("Content-Type", guessType(m.Bytes()))
	for _, line := range Attributes(m) {
		switch {
		case strings.EqualFold(line.Name, ContentType):
			h.Set("Content-Type", line.Value)
		case strings.HasPrefix(line.Name, prefix):
			h.Set(line.Name, line.Value)
		default:
			h.Add(headerPrefix+line.Name, line.Value)
		}
	}
	for name, value := range map[string]string{"Id": m.ID, "Topic": m.Topic, "Key": m.Key, "Receipt": m.Receipt, "Reply-To": m.ReplyTo, "Attempt": strconv.FormatUint(m.Attempt, 10)} {
		if value != "" {
			h.Set("Nekoq-"+name, value)
		}
	}
}

// OfHTTP reads the headers of a message from those of HTTP, in lower case. The type that curl
// gives to whatever it sends says nothing.
func OfHTTP(h http.Header) (headers api.Headers) {
	for _, name := range slices.Sorted(maps.Keys(h)) {
		own, is := strings.CutPrefix(name, headerPrefix)
		switch {
		case name == "Content-Type" && !strings.HasPrefix(h.Get(name), "application/x-www-form-urlencoded"):
			own, is = ContentType, true
		case strings.HasPrefix(name, "Ce-"):
			own, is = name, true
		}
		for _, value := range h[name] {
			if is {
				headers = append(headers, api.Header{Name: strings.ToLower(own), Value: value})
			}
		}
	}
	return headers
}

// guessType is for content of which nobody said what it is.
func guessType(content []byte) string {
	switch {
	case json.Valid(content):
		return "application/json"
	case utf8.Valid(content):
		return "text/plain; charset=utf-8"
	}
	return "application/octet-stream"
}

// escape writes a value as headers have it: what is not printable ASCII, spaces, quotes and
// percent signs as %XX.
func escape(value string) string {
	const digits = "0123456789ABCDEF"
	var b strings.Builder
	for i := range len(value) {
		if c := value[i]; c > ' ' && c < 0x7f && c != '"' && c != '%' {
			b.WriteByte(c)
		} else {
			b.Write([]byte{'%', digits[c>>4], digits[c&15]})
		}
	}
	return b.String()
}

// unescape reads it. A percent sign that begins no byte stands for itself.
func unescape(value string) string {
	var b strings.Builder
	for i := 0; i < len(value); i++ {
		if value[i] == '%' && i+2 < len(value) {
			if n, err := strconv.ParseUint(value[i+1:i+3], 16, 8); err == nil {
				b.WriteByte(byte(n))
				i += 2
				continue
			}
		}
		b.WriteByte(value[i])
	}
	return b.String()
}
