package operation

import (
	"context"
	"reflect"
	"strings"
	"sync"

	"nekoq/services/auth"
	"nekoq/services/internal/shape"
	"nekoq/services/wire"
)

// declaration is a Call or a Stream without its type parameters.
//
// The methods of Call and Stream are compiled for each operation, in every package that mentions it.
// To keep builds short, they leave their work to this file and are not inlined. The untyped functions
// take pointers as type arguments, so all operations share one compiled copy of each.
type declaration struct {
	name, summary, text  string
	method               wire.Method
	route, nativeOnly    string
	extraRoutes          []string
	status               int
	effect               Effect
	long, joins, partial bool
	inMaintenance        bool
	auditVerb            string
	credentials          Credentials
	response             any // a nil pointer to the response type
}

// newOperation builds the part of an Operation that calls and streams share. It panics if the declaration is invalid.
func (d *declaration) newOperation(newRequest func() any, needs func(req any) []auth.Demand) *Operation {
	request := newRequest()
	op := &Operation{
		Name: d.name, Method: d.method, Routes: d.routes(), NativeOnly: d.nativeOnly,
		Status: d.status, Effect: d.effect, Long: d.long, Joins: d.joins, Noted: d.auditVerb, Partial: d.partial,
		InMaintenance: d.inMaintenance, Credentials: d.credentials, Summary: d.summary, Text: d.text,
		Request: reflect.TypeOf(request).Elem(), Answer: reflect.TypeOf(d.response).Elem(),
		newRequest: newRequest, needs: needs,
	}

	switch {
	case d.name == "" || d.method == 0:
		panic("operation " + d.name + ": it needs a name and a native method")
	case needs == nil:
		panic("operation " + d.name + ": Needs is missing; use operation.Public if no permission is required")
	case (len(op.Routes) == 0) != (d.nativeOnly != ""):
		panic("operation " + d.name + ": it needs either a route or a reason in NativeOnly, not both")
	}

	_, hasWait := op.Request.FieldByName("Wait")
	op.waits = hasWait || reflect.TypeOf(request).Implements(reflect.TypeFor[waiter]())
	_, op.onNode = request.(nodeAddressed)
	op.shape = shape.Of(op.Request)
	return op
}

func (d *declaration) routes() (routes []Route) {
	for _, r := range append([]string{d.route}, d.extraRoutes...) {
		if r == "" {
			continue
		}
		verb, path, ok := strings.Cut(r, " ")
		if !ok {
			panic("operation " + d.name + `: the route "` + r + `" is not of the form "GET /v1/..."`)
		}
		routes = append(routes, Route{verb, path})
	}
	return routes
}

func (d *declaration) bindCall(
	newRequest func() any, needs func(req any) []auth.Demand, do func(ctx context.Context, req any) (any, error),
) *Operation {
	op := d.newOperation(newRequest, needs)
	if _, ok := d.response.(filterable); d.partial && !ok {
		panic("operation " + d.name + ": its response cannot report filtered items; embed operation.Next or operation.Part")
	}
	op.do = do
	return op
}

//go:noinline
func (op *Operation) bindAppend(appendTo func(ctx context.Context, req any, dst []byte) ([]byte, error), reset func(req any)) *Operation {
	if _, ok := op.newRequest().(decoder); !ok {
		panic("operation " + op.Name + ": its request has no method Decode")
	}
	if op.onNode {
		panic("operation " + op.Name + ": a hot operation is served by the node that receives it, so its request cannot embed OnNode")
	}
	op.append, op.reset, op.requests = appendTo, reset, &sync.Pool{New: op.newRequest}
	return op
}

//go:noinline
func untypedNeeds[Q any](needs func(Q) []auth.Demand) func(any) []auth.Demand {
	if needs == nil {
		return nil
	}
	return func(req any) []auth.Demand { return needs(req.(Q)) }
}

//go:noinline
func untypedDo[Q, A any](do func(context.Context, Q) (A, error)) func(context.Context, any) (any, error) {
	return func(ctx context.Context, req any) (any, error) {
		resp, err := do(ctx, req.(Q))
		if err != nil {
			return nil, err // a nil pointer inside an interface would not compare equal to nil
		}
		return resp, nil
	}
}

//go:noinline
func untypedAppend[Q any](appendTo func(context.Context, Q, []byte) ([]byte, error)) func(context.Context, any, []byte) ([]byte, error) {
	return func(ctx context.Context, req any, dst []byte) ([]byte, error) { return appendTo(ctx, req.(Q), dst) }
}
