package operation

import (
	"context"
	"reflect"
	"strings"
	"sync"

	"nekoq/services/auth"
	"nekoq/services/internal/shape"
)

// The methods of Call and Stream are compiled for each operation, in every package that mentions it.
// To keep builds short, they leave their work to this file and are not inlined. The untyped functions
// take pointers as type arguments, so all operations share one compiled copy of each.

// bind completes the part of an Operation that calls and streams share. response is a nil pointer to the
// response type. It panics if the declaration is invalid.
func (op *Operation) bind(route string, also []string, response any) {
	request := op.newRequest()
	op.Routes = op.parseRoutes(route, also)
	op.Request, op.Answer = reflect.TypeOf(request).Elem(), reflect.TypeOf(response).Elem()

	switch {
	case op.Name == "" || op.Method == 0:
		panic("operation " + op.Name + ": it needs a name and a native method")
	case op.needs == nil:
		panic("operation " + op.Name + ": Needs is missing; use operation.Public if no permission is required")
	case (len(op.Routes) == 0) != (op.NativeOnly != ""):
		panic("operation " + op.Name + ": it needs either a route or a reason in NativeOnly, not both")
	}
	if _, ok := response.(filterable); op.Partial && !ok {
		panic("operation " + op.Name + ": its response cannot report filtered items; embed operation.Next or operation.Part")
	}

	_, hasWait := op.Request.FieldByName("Wait")
	op.waits = hasWait || reflect.TypeOf(request).Implements(reflect.TypeFor[waiter]())
	_, op.onNode = request.(nodeAddressed)
	op.shape = shape.Of(op.Request)
}

func (op *Operation) parseRoutes(route string, also []string) (routes []Route) {
	for _, r := range append([]string{route}, also...) {
		if r == "" {
			continue
		}
		verb, path, ok := strings.Cut(r, " ")
		if !ok {
			panic("operation " + op.Name + `: the route "` + r + `" is not of the form "GET /v1/..."`)
		}
		routes = append(routes, Route{verb, path})
	}
	return routes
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
