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
	also                 []string
	status               int
	effect               Effect
	long, joins, partial bool
	noted                string
	credentials          Credentials
	answer               any // a nil pointer to the response type
}

// newOperation makes what calls and streams have in common. It panics if the declaration is invalid.
func (d *declaration) newOperation(newRequest func() any, needs func(q any) []auth.Demand) *Operation {
	request := newRequest()
	o := &Operation{
		Name: d.name, Method: d.method, Routes: d.routes(), NativeOnly: d.nativeOnly,
		Status: d.status, Effect: d.effect, Long: d.long, Joins: d.joins, Noted: d.noted, Partial: d.partial,
		Credentials: d.credentials, Summary: d.summary, Text: d.text,
		Request: reflect.TypeOf(request).Elem(), Answer: reflect.TypeOf(d.answer).Elem(),
		newRequest: newRequest, needs: needs,
	}

	switch {
	case d.name == "" || d.method == 0:
		panic("operation " + d.name + ": it needs a name and a native method")
	case needs == nil:
		panic("operation " + d.name + ": Needs is missing; use operation.Public if no permission is required")
	case (len(o.Routes) == 0) != (d.nativeOnly != ""):
		panic("operation " + d.name + ": it needs either a route or a reason in NativeOnly, not both")
	}

	_, o.waits = o.Request.FieldByName("Wait")
	_, o.onNode = request.(onNode)
	o.shape = shape.Of(o.Request)
	return o
}

func (d *declaration) routes() (routes []Route) {
	for _, r := range append([]string{d.route}, d.also...) {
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

func (d *declaration) bindCall(newRequest func() any, needs func(q any) []auth.Demand, do func(ctx context.Context, q any) (any, error)) *Operation {
	o := d.newOperation(newRequest, needs)
	if _, ok := d.answer.(parted); d.partial && !ok {
		panic("operation " + d.name + ": its response cannot report filtered items; embed operation.Next or operation.Part")
	}
	o.do = do
	return o
}

//go:noinline
func (o *Operation) bindAppend(appendTo func(ctx context.Context, q any, dst []byte) ([]byte, error), reset func(q any)) *Operation {
	if _, ok := o.newRequest().(decoder); !ok {
		panic("operation " + o.Name + ": its request has no method Decode")
	}
	if o.onNode {
		panic("operation " + o.Name + ": a hot operation is served by the node that receives it, so its request cannot embed OnNode")
	}
	o.append, o.reset, o.requests = appendTo, reset, &sync.Pool{New: o.newRequest}
	return o
}

//go:noinline
func untypedNeeds[Q any](needs func(Q) []auth.Demand) func(any) []auth.Demand {
	if needs == nil {
		return nil
	}
	return func(q any) []auth.Demand { return needs(q.(Q)) }
}

//go:noinline
func untypedDo[Q, A any](do func(context.Context, Q) (A, error)) func(context.Context, any) (any, error) {
	return func(ctx context.Context, q any) (any, error) {
		a, err := do(ctx, q.(Q))
		if err != nil {
			return nil, err // not a nil pointer, which an any would hide
		}
		return a, nil
	}
}

//go:noinline
func untypedAppend[Q any](appendTo func(context.Context, Q, []byte) ([]byte, error)) func(context.Context, any, []byte) ([]byte, error) {
	return func(ctx context.Context, q any, dst []byte) ([]byte, error) { return appendTo(ctx, q.(Q), dst) }
}
