package operation

import (
	"context"
	"reflect"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

// maxUnauthenticatedBytes limits the request of an unauthenticated caller.
const maxUnauthenticatedBytes = 64 << 10

// Credentials says what an operation that needs no permission does with the caller's credentials.
// It goes into the documentation; the service itself enforces it.
type Credentials byte

const (
	// CredentialsIgnored means that the operation treats all callers alike.
	CredentialsIgnored Credentials = iota
	// CredentialsOptional means that the operation uses credentials if the request has any.
	CredentialsOptional
	// CredentialsRequired means that the operation acts on the caller's own account.
	CredentialsRequired
)

// Authenticate rejects an unauthenticated caller unless the operation is public. A listener calls it
// before it reads or decodes a request. maxBytes limits the request of an unauthenticated caller, and is
// 0 for all others.
func (g *Gate) Authenticate(ctx context.Context, op *Operation) (maxBytes int64, err error) {
	if g.authn == nil {
		return 0, nil
	}
	if err = g.authn.Authenticate(ctx); err == nil {
		return 0, nil
	}

	demands := op.sampleDemands()
	if len(demands) == 0 {
		return maxUnauthenticatedBytes, nil
	}
	denied := demands[0]
	denied.Resource.Name, denied.Resource.End = "", ""
	auth.Note(g.authz, auth.FromContext(ctx), denied, err)
	return 0, err
}

// authenticatePayload is Authenticate for a request that has already been read.
func (g *Gate) authenticatePayload(ctx context.Context, op *Operation, payload []byte) error {
	limit, err := g.Authenticate(ctx, op)
	if err != nil || limit == 0 || int64(len(payload)) <= limit {
		return err
	}
	return errs.New(errs.TooLarge, "request: %d bytes exceed the limit of %d for an unauthenticated client; send credentials",
		len(payload), limit)
}

// IsOpen reports whether the operation is public.
func (op *Operation) IsOpen() bool { return len(op.sampleDemands()) == 0 }

// sampleDemands returns the permissions required by a request that is empty except for one item in each
// list. The item is needed because an empty batch may require no permission.
func (op *Operation) sampleDemands() []auth.Demand {
	req := op.NewRequest()
	for _, f := range op.shape.Fields {
		list, err := reflect.ValueOf(req).Elem().FieldByIndexErr(f.Index)
		if err == nil && list.Kind() == reflect.Slice {
			list.Set(reflect.MakeSlice(list.Type(), 1, 1))
		}
	}
	return op.needs(req)
}
