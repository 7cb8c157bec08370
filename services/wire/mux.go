package wire

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
)

// method is an entry of a Mux. Exactly one of its two handlers is set.
type method struct {
	id     Method
	name   string
	unary  Unary
	stream Streaming
	// responseSizeHint is the size of the largest unary response so far, up to maxPooledBytes. Response
	// buffers start with this capacity, so that they need not grow.
	responseSizeHint atomic.Int64
}

// Mux maps method numbers to handlers. Registering a number or name twice panics. A Mux must not be
// modified once it is served.
type Mux struct {
	methods map[Method]*method
	names   map[string]Method
}

// NewMux returns an empty Mux.
func NewMux() *Mux {
	return &Mux{methods: make(map[Method]*method), names: make(map[string]Method)}
}

// Unary registers a method with a single response.
func (m *Mux) Unary(id Method, name string, h Unary) {
	m.add(&method{id: id, name: name, unary: h})
}

// Streaming registers a method that responds with a stream of messages.
func (m *Mux) Streaming(id Method, name string, h Streaming) {
	m.add(&method{id: id, name: name, stream: h})
}

func (m *Mux) add(e *method) {
	if e.unary == nil && e.stream == nil {
		panic(fmt.Sprintf("wire: method %q (0x%04x) has no handler", e.name, e.id))
	}
	if old, dup := m.methods[e.id]; dup {
		panic(fmt.Sprintf("wire: method 0x%04x is both %q and %q", e.id, old.name, e.name))
	}
	if old, dup := m.names[e.name]; dup {
		panic(fmt.Sprintf("wire: the name %q is used by both 0x%04x and 0x%04x", e.name, old, e.id))
	}
	m.methods[e.id] = e
	m.names[e.name] = e.id
}

// Names returns the sorted names of all methods.
func (m *Mux) Names() []string { return slices.Sorted(maps.Keys(m.names)) }
