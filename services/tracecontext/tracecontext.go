// Package tracecontext carries the headers of W3C Trace Context from a request to the messages and
// job runs that it causes.
//
// It creates no spans and holds no state. Any package may import it, including the client.
package tracecontext

import (
	"context"
	"encoding/hex"
	"iter"
	"net/http"
	"strings"
)

// The names of the headers.
const (
	ParentHeader = "traceparent"
	StateHeader  = "tracestate"
)

// MaxStateBytes is the size of tracestate that the specification asks implementations to propagate.
const MaxStateBytes = 512

const parentBytes = len("00-") + 32 + len("-") + 16 + len("-00")

// Trace holds the values of traceparent and tracestate. The zero value means no trace.
type Trace struct{ Parent, State string }

// Parse validates the header values. It returns the zero value for an invalid traceparent, and drops an
// invalid tracestate. A tracestate longer than MaxStateBytes loses its last entries.
func Parse(parent, state string) Trace {
	if len(parent) > parentBytes && parent[parentBytes] == '-' && parent[:2] != "00" {
		parent = parent[:parentBytes] // later versions may add fields
	}
	if len(parent) != parentBytes || parent[2] != '-' || parent[35] != '-' || parent[52] != '-' ||
		!isHex(parent[:2]) || parent[:2] == "ff" || !isID(parent[3:35]) || !isID(parent[36:52]) || !isHex(parent[53:]) {
		return Trace{}
	}
	if parent[:2] != "00" {
		parent = "00" + parent[2:]
	}

	if len(state) > MaxStateBytes {
		state = state[:max(strings.LastIndexByte(state[:MaxStateBytes+1], ','), 0)]
	}
	if strings.ContainsFunc(state, func(r rune) bool { return (r < ' ' && r != '\t') || r > '~' }) {
		state = ""
	}
	return Trace{parent, state}
}

func isHex(text string) bool { return strings.Trim(text, "0123456789abcdef") == "" }

func isID(text string) bool { return isHex(text) && strings.Trim(text, "0") != "" }

// New returns the Trace that identifies a span.
func New(traceID [16]byte, spanID [8]byte, flags byte, state string) Trace {
	b := append(make([]byte, 0, parentBytes), "00-"...)
	b = append(hex.AppendEncode(b, traceID[:]), '-')
	b = append(hex.AppendEncode(b, spanID[:]), '-')
	return Trace{string(hex.AppendEncode(b, []byte{flags})), state}
}

// IsZero reports whether there is no trace.
func (t Trace) IsZero() bool { return t.Parent == "" }

// Fields returns the parts of a valid traceparent.
func (t Trace) Fields() (traceID [16]byte, spanID [8]byte, flags byte) {
	if len(t.Parent) != parentBytes {
		return traceID, spanID, 0
	}
	var last [1]byte
	_, _ = hex.Decode(traceID[:], []byte(t.Parent[3:35]))
	_, _ = hex.Decode(spanID[:], []byte(t.Parent[36:52]))
	_, _ = hex.Decode(last[:], []byte(t.Parent[53:]))
	return traceID, spanID, last[0]
}

// All yields the names and values of the headers that are set.
func (t Trace) All() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		if !t.IsZero() && yield(ParentHeader, t.Parent) && t.State != "" {
			yield(StateHeader, t.State)
		}
	}
}

// Environ returns TRACEPARENT and TRACESTATE for a child process, or nothing.
func (t Trace) Environ() (env []string) {
	for name, value := range t.All() {
		env = append(env, strings.ToUpper(name)+"="+value)
	}
	return env
}

// FromHTTP returns the trace of a request.
func FromHTTP(h http.Header) Trace {
	parents := h["Traceparent"]
	if len(parents) != 1 {
		return Trace{}
	}
	return Parse(parents[0], strings.Join(h["Tracestate"], ","))
}

// SetHTTP sets the headers, unless h has a traceparent.
func (t Trace) SetHTTP(h http.Header) {
	if h["Traceparent"] != nil {
		return
	}
	for name, value := range t.All() {
		h.Set(name, value)
	}
}

type contextKey struct{}

// NewContext returns a context that carries t, or ctx itself if t is zero.
func NewContext(ctx context.Context, t Trace) context.Context {
	if t.IsZero() {
		return ctx
	}
	return context.WithValue(ctx, contextKey{}, t)
}

// FromContext returns the trace stored by NewContext, or the zero value.
func FromContext(ctx context.Context) Trace {
	t, _ := ctx.Value(contextKey{}).(Trace)
	return t
}
