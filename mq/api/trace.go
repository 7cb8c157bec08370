package api

import (
	"net/url"
	"slices"
	"strings"

	"nekoq/services/tracecontext"
)

// WithTrace returns a copy of h with the W3C Trace Context headers added. It returns h itself if
// traceparent is empty, or if h already has a traceparent header or CloudEvent attribute.
func (h Headers) WithTrace(traceparent, tracestate string) Headers {
	if traceparent == "" || slices.ContainsFunc(h, isTraceparent) {
		return h
	}

	h = slices.DeleteFunc(slices.Clone(h), func(header Header) bool { return strings.EqualFold(header.Name, tracecontext.StateHeader) })
	for name, value := range (tracecontext.Trace{Parent: traceparent, State: tracestate}).All() {
		h = append(h, Header{name, value})
	}
	return h
}

func isTraceparent(h Header) bool {
	return strings.EqualFold(h.Name, tracecontext.ParentHeader) || strings.EqualFold(h.Name, "ce-"+tracecontext.ParentHeader)
}

// WithTrace returns a request in which Headers.WithTrace was applied to each message. It does not modify r.
func (r *PublishRequest) WithTrace(traceparent, tracestate string) *PublishRequest {
	if traceparent == "" {
		return r
	}

	traced := *r
	traced.Messages = slices.Clone(r.Messages)
	for i := range traced.Messages {
		traced.Messages[i].Headers = r.Messages[i].Headers.WithTrace(traceparent, tracestate)
	}
	return &traced
}

// WithTrace is like [PublishRequest.WithTrace].
func (r *EnqueueRequest) WithTrace(traceparent, tracestate string) *EnqueueRequest {
	p := PublishRequest{Messages: r.Messages}
	traced := *r
	traced.Messages = p.WithTrace(traceparent, tracestate).Messages
	return &traced
}

// Trace returns the valid traceparent and tracestate of a message: its headers of these names, or
// else the attributes of a CloudEvent in binary mode. Both are empty if it has none.
func (h Headers) Trace() (traceparent, tracestate string) {
	t := tracecontext.Parse(h.getFold(tracecontext.ParentHeader), h.getFold(tracecontext.StateHeader))
	if t.IsZero() {
		state, _ := url.PathUnescape(h.getFold("ce-" + tracecontext.StateHeader))
		t = tracecontext.Parse(h.getFold("ce-"+tracecontext.ParentHeader), state)
	}
	return t.Parent, t.State
}

// getFold is a case-insensitive Get.
func (h Headers) getFold(name string) string {
	for _, header := range h {
		if len(header.Name) == len(name) && strings.EqualFold(header.Name, name) {
			return header.Value
		}
	}
	return ""
}
