// Package cloudevents converts between CloudEvents 1.0 and messages. It implements the JSON format and
// the HTTP and NATS protocol bindings.
//
// A message holds an event in one of two modes. In binary mode its headers are the attributes (ce-id,
// ce-source and so on, percent-encoded) and its content is the data, so that queue bindings can match the
// attributes. In structured mode, which NATS and MQTT clients may send, its content is the event in the
// JSON format. A plain message is converted into an event when a consumer requests that.
//
// The package holds no state. The listeners and the webhook sender import it.
package cloudevents

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/mq/api"
	"nekoq/services/errs"
)

const (
	// Type is the content type of an event in the JSON format, and BatchType that of a batch.
	Type      = "application/cloudevents+json"
	BatchType = "application/cloudevents-batch+json"

	// ContentType is the header with the type of the data.
	ContentType = "content-type"

	prefix  = "ce-"
	version = "1.0"

	// dataContentType is the attribute that HTTP carries as Content-Type, and NATS as an ordinary ce- header.
	dataContentType = "datacontenttype"

	// The size limits of a message's key and ID.
	maxKeyBytes = 1024
	maxIDBytes  = 8192
)

var requiredAttributes = []string{"specversion", "id", "source", "type"}

// IsEvent reports whether headers have the attributes that every event in binary mode has.
func IsEvent(h api.Headers) bool {
	return !slices.ContainsFunc(requiredAttributes, func(name string) bool { return attribute(h, name) == "" })
}

// header returns the first value of a header. Both bindings ignore the case of names.
func header(h api.Headers, name string) string {
	for _, line := range h {
		if strings.EqualFold(line.Name, name) {
			return line.Value
		}
	}
	return ""
}

// attribute returns the decoded value of an attribute.
func attribute(h api.Headers, name string) string {
	for _, line := range h {
		if found, ok := cutPrefix(line.Name); ok && strings.EqualFold(found, name) {
			value, _ := decodeValue(line.Value)
			return value
		}
	}
	return ""
}

// cutPrefix returns the name of the attribute that a header carries.
func cutPrefix(header string) (name string, ok bool) {
	if len(header) < len(prefix) || !strings.EqualFold(header[:len(prefix)], prefix) {
		return "", false
	}
	return header[len(prefix):], true
}

func isAttributeName(name string) bool {
	return name != "" && name != "data" && !strings.ContainsFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
}

// MediaType returns a content type in lower case, without parameters.
func MediaType(contentType string) string {
	kind, _, _ := strings.Cut(contentType, ";")
	return strings.ToLower(strings.TrimSpace(kind))
}

// isEventFormat reports whether a content type makes a receiver read the body as a whole event.
func isEventFormat(contentType string) bool {
	return strings.HasPrefix(MediaType(contentType), "application/cloudevents")
}

// isStructured reports whether the content of a message is an event in the JSON format. It inspects the
// content, because MQTT 3.1.1 has no headers and NATS clients need not send any.
func isStructured(h api.Headers, c *api.Content) bool {
	switch contentType := header(h, ContentType); {
	case contentType == "" && IsEvent(h), contentType != "" && MediaType(contentType) != Type:
		return false
	case c.Text != nil && !strings.Contains(*c.Text, `"specversion"`):
		return false
	case c.Text == nil && !bytes.Contains(c.Data, []byte(`"specversion"`)):
		return false
	}
	_, err := parseJSONEvent(c.Bytes())
	return err == nil
}

// Complete validates an event in binary mode. It derives a missing message key from the event's type, and
// a missing message ID from the event's source and id.
func Complete(m *api.NewMessage) error {
	if err := validate(m.Headers); err != nil {
		return err
	}

	m.Key = cmp.Or(m.Key, KeyOf(attribute(m.Headers, "type")))
	m.ID = cmp.Or(m.ID, idOf(attribute(m.Headers, "source"), attribute(m.Headers, "id")))
	return nil
}

func validate(h api.Headers) error {
	seen := map[string]bool{}
	for _, line := range h {
		name, ok := cutPrefix(line.Name)
		switch {
		case !ok:
			continue
		case !isAttributeName(name):
			return errs.Invalid(name, line.Value, "an attribute name in lower-case letters and digits, other than data")
		case seen[name]:
			return errs.Invalid(name, line.Value, "one value for each attribute")
		}
		seen[name] = true
	}
	if err := validateEncoding(h); err != nil {
		return err
	}

	if got := attribute(h, "specversion"); got != version {
		return errs.Invalid("specversion", got, version)
	}
	for _, name := range requiredAttributes {
		if attribute(h, name) == "" {
			return errs.Invalid(name, "", "a value, because the attribute is required")
		}
	}
	if at := attribute(h, "time"); at != "" && !isTimestamp(at) {
		return errs.Invalid("time", at, "a time such as 2026-12-24T18:00:00Z")
	}
	return nil
}

func validateEncoding(h api.Headers) error {
	for _, line := range h {
		if name, ok := cutPrefix(line.Name); ok {
			if _, valid := decodeValue(line.Value); !valid {
				return errs.Invalid(name, strings.ToValidUTF8(line.Value, "?"), "percent-encoded UTF-8, with %25 for a percent sign")
			}
		}
	}
	return nil
}

var leapSecond = regexp.MustCompile(`(T\d\d:\d\d):60`)

// isTimestamp accepts RFC 3339, which unlike package time allows lower case and leap seconds.
func isTimestamp(text string) bool {
	_, err := time.Parse(time.RFC3339, leapSecond.ReplaceAllString(strings.ToUpper(text), "$1:59"))
	return err == nil
}

// KeyOf converts an event's type into a routing key. It replaces white space, wildcards and empty tokens
// with _, and truncates the result to maxKeyBytes.
func KeyOf(eventType string) string {
	words := strings.Split(eventType, ".")
	for i, word := range words {
		words[i] = strings.Map(func(r rune) rune {
			if r <= ' ' || r == '*' || r == '>' {
				return '_'
			}
			return r
		}, cmp.Or(word, "_"))
	}

	key := strings.Join(words, ".")
	return strings.TrimSuffix(strings.ToValidUTF8(key[:min(len(key), maxKeyBytes)], ""), ".")
}

// idOf returns the deduplication ID of an event, which is the same in every mode.
func idOf(source, id string) string {
	joined := encodeValue(source) + " " + encodeValue(id)
	if len(joined) <= maxIDBytes {
		return joined
	}
	sum := sha256.Sum256([]byte(joined))
	return hex.EncodeToString(sum[:])
}

// Attributes returns the headers with which a message is sent as an event. For a plain message it
// prepends generated attributes: the message's ID, its topic as source, its key as type, and its publish
// time.
func Attributes(m *api.Message) api.Headers {
	headers := slices.DeleteFunc(slices.Clone(m.Headers), isTypesHeader)
	switch {
	case isStructured(m.Headers, &m.Content):
		return append(headers, api.Header{Name: ContentType, Value: Type})
	case IsEvent(m.Headers):
		return headers
	}
	return append(api.Headers{
		{Name: prefix + "specversion", Value: version},
		{Name: prefix + "id", Value: m.ID},
		{Name: prefix + "source", Value: encodeValue("/v1/mq/topics/" + url.PathEscape(m.Topic))},
		{Name: prefix + "type", Value: encodeValue(cmp.Or(strings.ToValidUTF8(m.Key, "\uFFFD"), "message"))},
		{Name: prefix + "time", Value: m.Published.UTC().Format(time.RFC3339Nano)},
	}, headers...)
}

// headerParts holds the headers of an event, grouped by role.
type headerParts struct {
	attributes  map[string]string // header values by attribute, without datacontenttype
	contentType string
	others      api.Headers
}

// splitHeaders groups headers by role. If an attribute is repeated, its first header wins and the rest go to others.
func splitHeaders(h api.Headers) headerParts {
	p := headerParts{attributes: map[string]string{}, contentType: contentTypeOf(h)}
	for _, line := range h {
		name, ok := cutPrefix(line.Name)
		name = strings.ToLower(name)
		_, repeated := p.attributes[name]

		switch {
		case name == dataContentType || strings.EqualFold(line.Name, ContentType):
		case ok && isAttributeName(name) && !repeated:
			p.attributes[name] = line.Value
		default:
			p.others = append(p.others, line)
		}
	}
	return p
}

func contentTypeOf(h api.Headers) string {
	return cmp.Or(attribute(h, dataContentType), header(h, ContentType))
}

// GuessType returns a content type for a plain message that has none.
func GuessType(content []byte) string {
	switch {
	case isJSONValue(content):
		return "application/json"
	case utf8.Valid(content):
		return "text/plain; charset=utf-8"
	}
	return "application/octet-stream"
}
