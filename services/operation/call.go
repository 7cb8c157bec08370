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

// Effect says what a client may do when the connection breaks before the answer.
type Effect byte

const (
	// Read changes nothing: it is sent again, to another node if need be.
	Read Effect = iota
	// ReadMuch changes nothing but may cost a lot: it is not sent to the next node by itself.
	ReadMuch
	// Write changes the replicated state: it travels under a request id, so that a repeated
	// request takes effect once and gets its first answer. It does so with one command, which
	// replica.Submit enforces.
	Write
	// Repeat changes something and may be carried out twice without harm. It has no request
	// id, and so works where no session can be opened.
	Repeat
)

// Call declares an operation with one answer A to a request Q. Both are structs whose
// JSON members are the same on every door. A pair of methods Append([]byte) []byte and
// Decode([]byte) error gives a type a binary form, which the native door then uses.
type Call[Q, A any] struct {
	// Name is "service.operation", such as "areas.create". It names the operation in
	// metrics, logs and the API document.
	Name string
	// Method is its number on the native door.
	Method wire.Method
	// Route is its method and path over HTTP, such as "GET /v1/warehouse/areas/{name}".
	// {name} is the member "name" of the request, {name...} takes the rest of the path. The
	// other members are query parameters of GET and DELETE, and else the body; the tag
	// in:"query" makes one a query parameter anyway. "" is no route: NativeOnly says why.
	Route string
	// Also are further routes of the same operation.
	Also []string
	// NativeOnly is the reason for which an operation has no route over HTTP.
	NativeOnly string
	// Status of success over HTTP; 0 is 200, or 204 for an answer without members.
	Status int
	Effect Effect
	// Long is for work that grows with what is there, such as an import: it has more time.
	Long bool
	// Joins lets it be a step of a transaction over services (POST /v1/txn). It then submits one
	// command, has no effect beside it, and its applier, or the judge of its kind
	// (state.Registry.JudgeStep), refuses what is not done as asked.
	Joins bool
	// Noted has the audit keep who has called it, under this verb. It is for what leaves no command
	// in the log, such as a read that somebody may ask about later.
	Noted string
	// Partial is for lists. Who may see some of what it asks for gets that instead of a refusal: the
	// function leaves out what auth.SightOf(ctx) does not show, and the answer embeds Next or Part.
	Partial bool
	// Credentials says what a Public operation does with the caller's credentials.
	Credentials Credentials
	// Summary is a few words, Text whole sentences; both stand in the API document.
	Summary, Text string
	// Needs lists what a caller must be allowed to do. An operation that needs nothing says
	// so with Public.
	Needs func(q *Q) []auth.Demand
}

// Empty is a request or an answer without members.
type Empty struct{}

// Public is for operations that anybody may call.
func Public[Q any](*Q) []auth.Demand { return nil }

// LoggedIn is for operations whose permission depends on stored data, so that the service checks it.
func LoggedIn[Q any](*Q) []auth.Demand { return []auth.Demand{auth.LoggedIn()} }

// Do binds the declaration to the function that does it.
//
//go:noinline
func (c *Call[Q, A]) Do(do func(ctx context.Context, q *Q) (*A, error)) *Operation {
	d := declaration{
		name: c.Name, method: c.Method, route: c.Route, also: c.Also, nativeOnly: c.NativeOnly,
		status: c.Status, effect: c.Effect, long: c.Long, joins: c.Joins, noted: c.Noted, partial: c.Partial,
		credentials: c.Credentials, summary: c.Summary, text: c.Text, answer: (*A)(nil),
	}
	return d.bindCall(func() any { return new(Q) }, untypedNeeds(c.Needs), untypedDo(do))
}

// DoValue is Do for a function that takes its request by value.
//
//go:noinline
func (c *Call[Q, A]) DoValue(do func(ctx context.Context, q Q) (*A, error)) *Operation {
	return c.Do(func(ctx context.Context, q *Q) (*A, error) { return do(ctx, *q) })
}

// Stream declares an operation that answers a request Q with messages M until the
// caller leaves. Over HTTP it is an event stream, or with the parameter wait a long poll
// that gives the next message.
type Stream[Q, M any] struct {
	Name          string
	Method        wire.Method
	Route         string // may be the route of a Call, which then answers requests that neither wait nor ask for events
	Also          []string
	NativeOnly    string
	Long          bool
	Noted         string // as a Call's
	Summary, Text string
	Needs         func(q *Q) []auth.Demand
}

// Source gives the messages of one stream to one reader.
type Source[M any] interface {
	// Next blocks for the next message. When its context ended it may be called again; any
	// other error ends the stream, io.EOF because everything was said.
	Next(ctx context.Context) (*M, error)
	Close()
}

// A Source of states, such as who leads, may also have the method Present() *M: what a
// long poll answers at the end of its wait when nothing has changed.

// Open binds the declaration to the function that begins a stream.
//
//go:noinline
func (s *Stream[Q, M]) Open(open func(ctx context.Context, q *Q) (Source[M], error)) *Operation {
	d := declaration{
		name: s.Name, method: s.Method, route: s.Route, also: s.Also, nativeOnly: s.NativeOnly,
		long: s.Long, noted: s.Noted, summary: s.Summary, text: s.Text, answer: (*M)(nil),
	}
	o := d.newOperation(func() any { return new(Q) }, untypedNeeds(s.Needs))
	o.Streams = true
	o.receive = func(from *wire.Stream) Messages { return messages[M]{received[M]{from}} }
	o.open = func(ctx context.Context, q any) (Messages, error) {
		src, err := open(ctx, q.(*Q))
		if err != nil {
			return nil, err
		}
		return messages[M]{src}, nil
	}
	return o
}

// Send binds the declaration to a function that sends all messages one after the other, and
// so ends the stream by itself. It runs while the reader asks for the next message.
//
//go:noinline
func (s *Stream[Q, M]) Send(sendAll func(ctx context.Context, q *Q, send func(*M) error) error) *Operation {
	return s.Open(func(ctx context.Context, q *Q) (Source[M], error) {
		next, stop := iter.Pull2(func(yield func(*M, error) bool) {
			err := sendAll(ctx, q, func(m *M) error {
				if !yield(m, nil) {
					return errLeft
				}
				return nil
			})
			if err != nil && !errors.Is(err, errLeft) {
				yield(nil, err)
			}
		})
		return &sent[M]{next: next, stop: stop}, nil
	})
}

var errLeft = errs.New(errs.Canceled, "the client closed the stream")

// sent is the Source of a function that sends.
type sent[M any] struct {
	next func() (*M, error, bool)
	stop func()
}

func (s *sent[M]) Next(context.Context) (*M, error) {
	m, err, more := s.next()
	if !more {
		return nil, io.EOF
	}
	return m, err
}

func (s *sent[M]) Close() { s.stop() }

// Messages is a Source whose type only the operation knows.
type Messages interface {
	Next(ctx context.Context) (any, error)
	// Present gives the state that the source stands for, nil when it has none.
	Present() any
	Close()
}

type messages[M any] struct{ Source[M] }

func (m messages[M]) Next(ctx context.Context) (any, error) {
	memory.FromContext(ctx).Release() // the previous message has been sent
	msg, err := m.Source.Next(ctx)
	if err != nil {
		return nil, err
	}
	return msg, nil
}

// demanding is a Source that has asked for more rights than its declaration names. Its stream ends
// when the reader loses one of them.
type demanding interface{ Demands() []auth.Demand }

func (m messages[M]) Demands() []auth.Demand {
	if s, ok := m.Source.(demanding); ok {
		return s.Demands()
	}
	return nil
}

func (m messages[M]) Present() any {
	if s, ok := m.Source.(interface{ Present() *M }); ok {
		if present := s.Present(); present != nil {
			return present
		}
	}
	return nil
}

// Operation is a declaration with the function that does it, as the doors see it.
type Operation struct {
	Name          string
	Method        wire.Method
	Routes        []Route
	NativeOnly    string
	Status        int
	Effect        Effect
	Summary, Text string
	Streams       bool
	// Request and Answer are the struct types; of a stream, Answer is one message.
	Request, Answer reflect.Type
	// MaxBody bounds the body over HTTP in bytes; 0 is the door's own limit.
	MaxBody int64
	Long    bool
	Joins   bool
	Noted   string
	Partial bool

	Credentials Credentials

	shape      *shape.Shape // the limits of Request
	newRequest func() any
	needs      func(q any) []auth.Demand
	do         func(ctx context.Context, q any) (any, error)
	open       func(ctx context.Context, q any) (Messages, error)
	receive    func(from *wire.Stream) Messages // a stream that another node sends
	onNode     bool                             // the request has OnNode
	waits      bool                             // the request has a field Wait

	// Of operations with AppendTo: the function, and requests that are not in use.
	append   func(ctx context.Context, q any, dst []byte) ([]byte, error)
	requests *sync.Pool
	reset    func(q any)
}

// Route is one way to an operation over HTTP.
type Route struct{ Method, Path string }

func (r Route) String() string { return r.Method + " " + r.Path }

// BodyUpTo sets the largest body over HTTP in bytes.
func (o *Operation) BodyUpTo(bytes int64) *Operation {
	o.MaxBody = bytes
	return o
}

// AppendTo gives a hot operation a second function for the native door, which appends
// the encoded answer to dst and so copies values once. It must answer what the first does,
// and keep nothing of q, which is used again. The request needs a binary form.
//
//go:noinline
func (c *Call[Q, A]) AppendTo(o *Operation, appendTo func(ctx context.Context, q *Q, dst []byte) ([]byte, error)) *Operation {
	return o.bindAppend(untypedAppend(appendTo), func(q any) { *q.(*Q) = *new(Q) })
}

// NewRequest gives a pointer to an empty request.
func (o *Operation) NewRequest() any { return o.newRequest() }

// Demands lists what the caller of a request must be allowed to do; none for a public one.
func (o *Operation) Demands(q any) []auth.Demand { return o.needs(q) }
