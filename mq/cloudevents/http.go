package cloudevents

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"nekoq/mq/api"
	"nekoq/services/errs"
)

// HeaderPrefix is the prefix of the HTTP headers that carry a message's own headers.
const HeaderPrefix = "Nekoq-Header-"

// formType is the content type that curl sends by default.
const formType = "application/x-www-form-urlencoded"

// ToHTTP sets the headers and returns the body of a message. It uses the JSON format if the caller
// asks for it, or if binary mode cannot express the event.
func ToHTTP(h http.Header, m *api.Message, structured bool) []byte {
	SetHTTP(h, m)
	if !structured && !(IsEvent(m.Headers) && isEventFormat(attribute(m.Headers, dataContentType))) {
		return m.Bytes()
	}

	h.Set("Content-Type", Type)
	return JSON(m)
}

// SetHTTP sets the headers that accompany a message's content: the attributes of an event, the
// message's own headers, its trace, and the details of its delivery. All of them are valid in HTTP.
func SetHTTP(h http.Header, m *api.Message) {
	p := splitHeaders(Attributes(m))
	for name, value := range p.attributes {
		h.Set(prefix+name, relayValue(value))
	}
	for _, line := range p.others {
		h.Add(HeaderPrefix+fieldName(line.Name), fieldValue(line.Value))
	}
	Trace(m).SetHTTP(h)
	for name, value := range map[string]string{
		"Id": m.ID, "Topic": m.Topic, "Key": m.Key, "Receipt": m.Receipt, "Reply-To": m.ReplyTo, "Attempt": strconv.FormatUint(m.Attempt, 10),
	} {
		if value != "" {
			h.Set("Nekoq-"+name, fieldValue(value))
		}
	}

	switch {
	case isStructured(m.Headers, &m.Content):
		p.contentType = cmp.Or(header(m.Headers, ContentType), Type)
	case p.contentType == "" && IsEvent(m.Headers):
		p.contentType = impliedContentType(m.Headers, m.Bytes())
	case p.contentType == "":
		p.contentType = GuessType(m.Bytes())
	}
	h["Content-Type"] = nil // keeps net/http from guessing one
	if p.contentType != "" {
		h.Set("Content-Type", fieldValue(p.contentType))
	}
}

func fieldName(name string) string {
	return percentEncode(name, func(c byte) bool { return c == '%' || !httpguts.IsTokenRune(rune(c)) })
}

// fieldValue encodes control characters. HTTP has no way to keep white space at the ends.
func fieldValue(value string) string {
	return percentEncode(strings.Trim(value, " \t"), func(c byte) bool { return (c < ' ' && c != '\t') || c == 0x7f })
}

// OfRequest converts an HTTP request to messages: one for each event in the JSON format, or one whose
// content is the body.
func OfRequest(h http.Header, body []byte) ([]api.NewMessage, error) {
	headers := OfHTTP(h)
	if kind := MediaType(h.Get("Content-Type")); kind == Type || kind == BatchType {
		messages, err := OfJSON(body, kind == BatchType)
		others := slices.DeleteFunc(headers, IsEventHeader)
		for i := range messages {
			messages[i].Headers = append(messages[i].Headers, others...)
		}
		return messages, err
	}

	m := api.NewMessage{Headers: headers, Content: api.Content{Data: body}}
	if headers.Get(prefix+"specversion") == "" {
		return []api.NewMessage{m}, nil
	}
	if declared, contentType := attribute(headers, dataContentType), headers.Get(ContentType); declared != "" &&
		contentType != "" && declared != contentType {
		return nil, errs.Invalid(prefix+dataContentType, declared, "no such header; over HTTP, Content-Type carries this attribute")
	}

	m.Headers = markUntypedData(headers, body)
	err := Complete(&m)
	return []api.NewMessage{m}, err
}

// IsEventHeader reports whether a header holds a part of an event in binary mode.
func IsEventHeader(h api.Header) bool {
	_, isAttribute := cutPrefix(h.Name)
	return isAttribute || isTypesHeader(h) || strings.EqualFold(h.Name, ContentType)
}

// OfHTTP converts HTTP headers into message headers with lower-case names. It ignores curl's default
// content type, except for an event that has no ce-datacontenttype.
func OfHTTP(h http.Header) (headers api.Headers) {
	keepsFormType := h.Get(prefix+"specversion") != "" && h.Get(prefix+dataContentType) == ""

	for _, name := range slices.Sorted(maps.Keys(h)) {
		msgName, ok := strings.CutPrefix(name, HeaderPrefix)
		switch {
		case ok:
			msgName, _ = decodeValue(msgName)
		case name == "Content-Type":
			ok = keepsFormType || MediaType(h.Get(name)) != formType
		default:
			_, ok = cutPrefix(name)
		}
		if !ok {
			continue
		}

		for _, value := range h[name] {
			headers = append(headers, api.Header{Name: strings.ToLower(msgName), Value: value})
		}
	}
	return headers
}
