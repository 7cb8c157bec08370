package stored

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"nekoq/mq/internal/content"
)

// A message stores either text headers or AMQP properties, and the other form is derived when it is read.
// Only the result of Inherit has both.
// Bindings and ordering keys use both forms, so the mapping must not change.

const (
	// MaxDerivedBytes limits the derived form. Properties must fit into one frame, and HTTP servers limit headers too.
	MaxDerivedBytes = 60 << 10
	// derivedOverhead is what each header counts toward MaxDerivedBytes besides its name and value.
	derivedOverhead = 32

	// OmittedHeader has the number of headers that the derived form lacks.
	OmittedHeader = "x-nekoq-omitted-headers"
	// longKeyHeader has a routing key that is too long for AMQP.
	longKeyHeader = "x-nekoq-routing-key"

	persistent = 2 // a delivery mode
)

// propertyHeaders has the text header for each property that has one.
var propertyHeaders = [len(content.Properties{})]string{
	content.ContentType:     "Content-Type",
	content.ContentEncoding: "Amqp-Content-Encoding", // Celery sends a charset, which HTTP servers would reject
	content.CorrelationID:   "Amqp-Correlation-Id",
	content.ReplyTo:         "Amqp-Reply-To",
	content.MessageID:       "Amqp-Message-Id",
	content.Time:            "Amqp-Timestamp",
	content.MessageType:     "Amqp-Type",
	content.UserID:          "Amqp-User-Id",
	content.AppID:           "Amqp-App-Id",
}

func propertyOfHeader(name string) (content.Property, bool) {
	i := slices.IndexFunc(propertyHeaders[:], func(header string) bool { return header != "" && strings.EqualFold(header, name) })
	return content.Property(i), i >= 0
}

// headerBudget applies MaxDerivedBytes.
type headerBudget struct{ used, omitted int }

// admit counts a header as used if it fits, and as omitted otherwise. The end of the budget is reserved
// for the trace context.
func (b *headerBudget) admit(name, value string) bool {
	const reserved = 1 << 10
	used := b.used + derivedOverhead + len(name) + len(value)
	hasBadName := name == "" || len(name) > content.MaxShortString
	takesReserve := used > MaxDerivedBytes-reserved && !isTraceHeader(name)
	if hasBadName || takesReserve || used > MaxDerivedBytes {
		b.omitted++
		return false
	}
	b.used = used
	return true
}

func isTraceHeader(name string) bool {
	return strings.EqualFold(name, "traceparent") || strings.EqualFold(name, "tracestate")
}

// TextHeaders returns the headers for every protocol but AMQP. Those of an AMQP message are valid in HTTP
// and NATS, whatever its producer sent.
func (m *Message) TextHeaders() []Header {
	if m.AMQP == nil {
		return m.Headers
	}
	if m.AMQP.text == nil {
		m.AMQP.text = overlayHeaders(deriveHeaders(m.Properties()), m.Headers)
	}
	return m.AMQP.text
}

func deriveHeaders(p content.Properties) []Header {
	headers := []Header{}
	budget := headerBudget{}
	add := func(name string, value content.Value) {
		if text := value.Text(); budget.admit(name, text) {
			headers = append(headers, Header{name, text})
		}
	}

	for i, name := range propertyHeaders {
		switch {
		case name == "" || len(p[i]) == 0:
		case content.Property(i) == content.Time:
			add(name, content.Value{Type: content.TypeTimestamp, Data: p[i]})
		default:
			add(name, content.Value{Type: content.TypeString, Data: p[i]})
		}
	}

	for field, value := range p.Headers().All() {
		name := content.EscapeHeaderName(field)
		if isShadowed(&p, name) || len(value.Data) > MaxDerivedBytes {
			budget.omitted++
		} else {
			add(name, value)
		}
	}

	if budget.omitted > 0 {
		headers = append(headers, Header{OmittedHeader, strconv.Itoa(budget.omitted)})
	}
	return headers
}

// isShadowed reports whether a field has no text header, because its name stands for something else there.
func isShadowed(p *content.Properties, name string) bool {
	if i, isProperty := propertyOfHeader(name); isProperty {
		return len(p[i]) > 0 || i == content.UserID
	}
	return name == SubjectHeader
}

// deriveProperties returns the properties of a message that has no Envelope.
func (m *Message) deriveProperties() (p content.Properties) {
	p[content.DeliveryMode] = []byte{persistent}
	if m.Priority > 0 {
		p[content.Priority] = []byte{m.Priority}
	}
	if m.TTL > 0 {
		p[content.Expiration] = strconv.AppendUint(nil, min(m.TTL, maxExpiration), 10)
	}

	var others []Header
	if len(m.Key) > content.MaxShortString {
		others = append(others, Header{longKeyHeader, m.Key})
	}
	for _, h := range m.Headers {
		if h.Name != SubjectHeader && !setProperty(&p, h) {
			others = append(others, h)
		}
	}
	for _, h := range []Header{{propertyHeaders[content.MessageID], m.UniqueID}, {propertyHeaders[content.ReplyTo], m.Reply}} {
		if h.Value != "" && !setProperty(&p, h) {
			others = append(others, h)
		}
	}

	p[content.Headers] = tableOfHeaders(others)
	return p
}

// setProperty sets the property for which a header stands, and reports whether it did. It never sets the
// user ID, because consumers trust that the broker has verified it.
func setProperty(p *content.Properties, h Header) bool {
	i, ok := propertyOfHeader(h.Name)
	if !ok || p[i] != nil || i == content.UserID || len(h.Value) > content.MaxShortString {
		return false
	}

	if i != content.Time {
		p[i] = []byte(h.Value)
	} else if seconds, err := strconv.ParseUint(h.Value, 10, 32); err == nil { // clients fail on dates far in the future
		p[i] = binary.BigEndian.AppendUint64(nil, seconds)
	}
	return p[i] != nil
}

// tableOfHeaders returns headers as strings. A repeated name gets an array, because clients read tables into maps.
func tableOfHeaders(headers []Header) (t content.Table) {
	var budget headerBudget
	var names []string
	values := map[string][]content.Value{}
	for _, h := range headers {
		if !budget.admit(h.Name, h.Value) {
			continue
		}
		if isTraceHeader(h.Name) { // names are case-sensitive in AMQP
			h.Name = strings.ToLower(h.Name)
		}
		if values[h.Name] == nil {
			names = append(names, h.Name)
		}
		values[h.Name] = append(values[h.Name], content.String(h.Value))
	}

	for _, name := range names {
		if all := values[name]; len(all) == 1 {
			t = t.Append(name, all[0])
		} else {
			t = t.Append(name, content.Array(all...))
		}
	}
	if budget.omitted > 0 {
		t = t.Append(OmittedHeader, content.Int(int64(budget.omitted)))
	}
	return t
}

// shortKey truncates a routing key to the length that AMQP allows, without splitting a character.
func shortKey(key string) string {
	if len(key) <= content.MaxShortString {
		return key
	}
	return strings.ToValidUTF8(key[:content.MaxShortString], "")
}
