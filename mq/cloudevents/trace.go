package cloudevents

import (
	"slices"

	"nekoq/mq/api"
	"nekoq/services/tracecontext"
)

// Trace returns the trace of any message, including an event in structured mode.
func Trace(m *api.Message) (t tracecontext.Trace) {
	t.Parent, t.State = m.Headers.Trace()
	if t.IsZero() && isStructured(m.Headers, &m.Content) {
		headers, _ := Binary(m)
		t.Parent, t.State = headers.Trace()
	}
	return t
}

// WithTraceAttributes copies the header traceparent to the distributed tracing extension, for formats
// that carry only attributes. An event that has the extension keeps it.
func WithTraceAttributes(h api.Headers) api.Headers {
	var t tracecontext.Trace
	t.Parent, t.State = h.Trace()
	if t.IsZero() || attribute(h, tracecontext.ParentHeader) != "" {
		return h
	}

	h = slices.Clip(h)
	for name, value := range t.All() {
		h = append(h, HeaderOf(name, value))
	}
	return h
}
