package operation

import (
	"context"
	"errors"
	"io"
	"iter"
	"reflect"
	"sync"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/internal/shape"
	"nekoq/services/memory"
	"nekoq/services/wire"
)

// Effect says whether a client may retry an operation when the connection breaks before the response.
type Effect byte

const (
	// Read changes nothing. The client retries it, on another node if necessary.
	Read Effect = iota
	// ReadMuch changes nothing but may be expensive, so the client does not retry it on another node.
	ReadMuch
	// Write changes the replicated state. It carries a request ID, so a retry takes effect once and
	// returns the first response. It must submit a single command, which replica.Submit enforces.
	Write
	// Repeat is an idempotent change. It needs no request ID, so it also works while no session can be opened.
	Repeat
)

// Call declares a unary operation with the request type Q and the response type A. Both are structs, with
// the same JSON fields in every protocol. If a type has the methods Append([]byte) []byte and
// Decode([]byte) error, the client port uses that binary encoding instead of JSON.
type Call[Q, A any] struct {
	// Name identifies the operation in metrics, logs and the OpenAPI document. It has the form
	// "service.operation", such as "areas.create".
	Name string
	// Method is the operation's number on the client port.
	Method wire.Method
	// Route is the HTTP method and path, such as "GET /v1/warehouse/areas/{name}". {name} binds the
	// request field "name", and {name...} matches the rest of the path. The other fields are query
	// parameters for GET and DELETE, and the body otherwise; the tag in:"query" forces a query parameter.
	// An empty Route requires NativeOnly.
	Route string
	// Also lists additional routes.
	Also []string
	// NativeOnly explains why the operation has no HTTP route.
	NativeOnly string
	// Status is the HTTP status on success. The default is 200, or 204 for a response without fields.
	Status int
	Effect Effect
	// Long gives the operation a longer timeout. It is for work that grows with the data, such as an import.
	Long bool
	// Joins allows the operation as a step of a cross-service transaction (POST /v1/txn). It must submit
	// one command and have no other side effect. If the command cannot do what was requested, its applier
	// or its state.Registry.JudgeStep function must reject it.
	Joins bool
	// Noted is the verb under which the audit log records each call. It is for operations that leave no
	// command in the Raft log, such as sensitive reads.
	Noted string
	// Partial makes a list return the items that the caller may read instead of rejecting the request.
	// The handler must filter by auth.SightOf(ctx), and the response must embed Next or Part.
	Partial bool
	// InMaintenance lets a node in maintenance serve the operation, because it administers the cluster, or
	// continues or finishes running work. All other operations are new work, which such a node rejects.
	InMaintenance bool
	// Credentials says what a Public operation does with the caller's credentials.
	Credentials Credentials
	// Summary (a few words) and Text (whole sentences) describe the operation in the OpenAPI document.
	Summary, Text string
	// Needs returns the permissions that a request requires. Use Public if there are none.
	Needs func(req *Q) []auth.Demand
}

// Empty is a request or response without fields.
type Empty struct{}

// Public is the Needs function of an operation that requires no authentication.
func Public[Q any](*Q) []auth.Demand { return nil }

// LoggedIn is the Needs function of an operation that requires only authentication here. Its permission
// depends on stored data, so the service checks it.
func LoggedIn[Q any](*Q) []auth.Demand { return []auth.Demand{auth.LoggedIn()} }

// OnSystem returns the Needs function of an operation on a part of the system, such as "cluster".
func OnSystem[Q any](a auth.Action, kind string) func(*Q) []auth.Demand {
	return func(*Q) []auth.Demand {
		return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "system", Kind: kind}}}
	}
}

// Do binds the declaration to its handler.
//
//go:noinline
func (c *Call[Q, A]) Do(do func(ctx context.Context, req *Q) (*A, error)) *Operation {
	op := &Operation{
		Name: c.Name, Method: c.Method, NativeOnly: c.NativeOnly,
		Status: c.Status, Effect: c.Effect, Long: c.Long, Joins: c.Joins, Noted: c.Noted, Partial: c.Partial,
		InMaintenance: c.InMaintenance, Credentials: c.Credentials, Summary: c.Summary, Text: c.Text,
		newRequest: func() any { return new(Q) }, needs: untypedNeeds(c.Needs), do: untypedDo(do),
	}
	op.bind(c.Route, c.Also, (*A)(nil))
	return op
}

// DoValue is Do for a handler that takes its request by value.
//
//go:noinline
func (c *Call[Q, A]) DoValue(do func(ctx context.Context, req Q) (*A, error)) *Operation {
	return c.Do(func(ctx context.Context, req *Q) (*A, error) { return do(ctx, *req) })
}

// Stream declares an operation that responds to a request Q with messages M until the caller disconnects.
// Over HTTP it is served as server-sent events or, with the parameter "wait", as a long poll for the next
// message. The fields have the same meaning as in Call.
type Stream[Q, M any] struct {
	Name          string
	Method        wire.Method
	Route         string // may be shared with a Call, which serves requests that neither wait nor accept events
	Also          []string
	NativeOnly    string
	Long          bool
	Noted         string
	InMaintenance bool
	Summary, Text string
	Needs         func(req *Q) []auth.Demand

	// IsWatch says that the stream reports the changes that its node sees, and can resume on any node. A
	// client moves it away from a node that is behind.
	IsWatch bool

	// HasBacklog, if set, asks the node that req names whether its stream starts with an existing message.
	// A forwarded long poll needs it, because its wait may end while that message is in transit.
	HasBacklog func(ctx context.Context, nodes Nodes, req *Q) (bool, error)
}

// Source yields the messages of one stream to one reader.
//
// A Source whose messages are states, such as the current leader, may also have the method Present() *M.
// A long poll that times out returns that state.
type Source[M any] interface {
	// Next blocks until the next message. After a context error it may be called again. Any other error
	// ends the stream, and io.EOF is the regular end.
	Next(ctx context.Context) (*M, error)
	Close()
}

// Open binds the declaration to the handler that opens a stream.
//
//go:noinline
func (s *Stream[Q, M]) Open(open func(ctx context.Context, req *Q) (Source[M], error)) *Operation {
	op := &Operation{
		Name: s.Name, Method: s.Method, NativeOnly: s.NativeOnly, Streams: true,
		Long: s.Long, Noted: s.Noted, InMaintenance: s.InMaintenance, Summary: s.Summary, Text: s.Text,
		newRequest: func() any { return new(Q) }, needs: untypedNeeds(s.Needs),
	}
	op.bind(s.Route, s.Also, (*M)(nil))
	op.receive = func(from *remoteStream) Messages { return untypedSource[M]{remoteSource[M]{from}} }
	if s.HasBacklog != nil {
		op.hasBacklog = func(ctx context.Context, nodes Nodes, req any) (bool, error) {
			return s.HasBacklog(ctx, nodes, req.(*Q))
		}
	}
	op.open = func(ctx context.Context, req any) (Messages, error) {
		src, err := open(ctx, req.(*Q))
		if err != nil {
			return nil, err
		}
		return untypedSource[M]{src}, nil
	}
	return op
}

// Send binds the declaration to a handler that sends all messages in sequence; the stream ends when it
// returns. The handler runs as a coroutine, only while the reader is in Next.
//
//go:noinline
func (s *Stream[Q, M]) Send(sendAll func(ctx context.Context, req *Q, send func(*M) error) error) *Operation {
	return s.Open(func(ctx context.Context, req *Q) (Source[M], error) {
		next, stop := iter.Pull2(func(yield func(*M, error) bool) {
			err := sendAll(ctx, req, func(m *M) error {
				if !yield(m, nil) {
					return errReaderClosed
				}
				return nil
			})
			if err != nil && !errors.Is(err, errReaderClosed) {
				yield(nil, err)
			}
		})
		return &senderSource[M]{next: next, stop: stop}, nil
	})
}

var errReaderClosed = errs.New(errs.Canceled, "the client closed the stream")

// senderSource adapts the handler of Send to a Source.
type senderSource[M any] struct {
	next func() (*M, error, bool)
	stop func()
}

func (s *senderSource[M]) Next(context.Context) (*M, error) {
	m, err, more := s.next()
	if !more {
		return nil, io.EOF
	}
	return m, err
}

func (s *senderSource[M]) Close() { s.stop() }

// Messages is a Source without its type parameter.
type Messages interface {
	Next(ctx context.Context) (any, error)
	// Present returns the source's current state, or nil if it does not stream states.
	Present() any
	Close()
}

type untypedSource[M any] struct{ Source[M] }

func (m untypedSource[M]) Next(ctx context.Context) (any, error) {
	memory.FromContext(ctx).Release() // the previous message has been sent
	msg, err := m.Source.Next(ctx)
	if err != nil {
		return nil, err
	}
	return msg, nil
}

// extraDemander is a Source that requires more permissions than its declaration lists. Its stream ends
// when the reader loses one of them.
type extraDemander interface{ Demands() []auth.Demand }

func (m untypedSource[M]) Demands() []auth.Demand {
	if s, ok := m.Source.(extraDemander); ok {
		return s.Demands()
	}
	return nil
}

func (m untypedSource[M]) Present() any {
	if s, ok := m.Source.(interface{ Present() *M }); ok {
		if present := s.Present(); present != nil {
			return present
		}
	}
	return nil
}

// Operation is a declaration bound to its handler, without type parameters. Listeners serve Operations.
// See Call for the fields that are copied from the declaration.
type Operation struct {
	Name          string
	Method        wire.Method
	Routes        []Route
	NativeOnly    string
	Status        int
	Effect        Effect
	Summary, Text string
	Streams       bool
	// Request and Answer are the request and response types. For a stream, Answer is the type of one message.
	Request, Answer reflect.Type
	// MaxBody limits the HTTP body in bytes. Zero selects the listener's default.
	MaxBody int64
	Long    bool
	Joins   bool
	Noted   string
	Partial bool

	InMaintenance bool
	Credentials   Credentials

	shape      *shape.Shape // the limits of Request
	newRequest func() any
	needs      func(req any) []auth.Demand
	do         func(ctx context.Context, req any) (any, error)
	open       func(ctx context.Context, req any) (Messages, error)
	receive    func(from *remoteStream) Messages // decodes a stream forwarded from another node
	hasBacklog func(ctx context.Context, nodes Nodes, req any) (bool, error)
	onNode     bool // the request embeds OnNode
	waits      bool // the request has a method Waits or a field Wait

	// AppendTo sets these: the appending handler, a pool of requests, and the function that clears one.
	append   func(ctx context.Context, req any, dst []byte) ([]byte, error)
	requests *sync.Pool
	reset    func(req any)
}

// Route is an HTTP method and path pattern.
type Route struct{ Method, Path string }

func (r Route) String() string { return r.Method + " " + r.Path }

// BodyUpTo sets the maximum size of the HTTP body in bytes.
func (op *Operation) BodyUpTo(bytes int64) *Operation {
	op.MaxBody = bytes
	return op
}

// AppendTo adds a fast path for the client port: a handler that appends the encoded response to dst, so
// that values are copied only once. It must produce the same response as the regular handler, and must
// not retain req, which is pooled. The request type needs a binary encoding.
//
//go:noinline
func (c *Call[Q, A]) AppendTo(op *Operation, appendTo func(ctx context.Context, req *Q, dst []byte) ([]byte, error)) *Operation {
	return op.bindAppend(untypedAppend(appendTo), func(req any) { *req.(*Q) = *new(Q) })
}

// Needing returns a copy of the operation that requires other permissions, for a listener whose protocol has its
// own rule for who may call it.
func (op *Operation) Needing(demands []auth.Demand) *Operation {
	out := *op
	out.needs = func(any) []auth.Demand { return demands }
	return &out
}

// NewRequest returns a pointer to an empty request.
func (op *Operation) NewRequest() any { return op.newRequest() }

// Demands returns the permissions that a request requires, or none if the operation is public.
func (op *Operation) Demands(req any) []auth.Demand { return op.needs(req) }
