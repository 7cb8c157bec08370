package cloudevents

import (
	"slices"
	"strings"

	"nekoq/mq/api"
)

// Attribute returns the decoded value of an attribute of an event in binary mode, or "".
func Attribute(h api.Headers, name string) string {
	if name == dataContentType {
		return contentTypeOf(h)
	}
	return attribute(h, name)
}

// Binary returns the headers and data of a message as an event in binary mode. It converts structured
// events and plain messages.
func Binary(m *api.Message) (api.Headers, []byte) {
	if isStructured(m.Headers, &m.Content) {
		event, _ := parseJSONEvent(m.Bytes()) // isStructured has parsed it
		others := slices.DeleteFunc(splitHeaders(m.Headers).others, func(h api.Header) bool {
			return isTypesHeader(h) || strings.HasPrefix(h.Name, prefix)
		})
		return append(event.Headers, others...), event.Data
	}
	if IsEvent(m.Headers) {
		return m.Headers, m.Bytes()
	}

	headers, data := Attributes(m), m.Bytes()
	if contentTypeOf(headers) == "" && len(data) > 0 {
		headers = append(headers, api.Header{Name: ContentType, Value: GuessType(data)})
	}
	return headers, data
}
