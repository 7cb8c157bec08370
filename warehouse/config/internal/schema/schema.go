// Package schema validates JSON against users' JSON Schemas.
//
// The library runs in services/sandbox, because its work has no bound: references apply a subschema
// exponentially often, numbers have any precision, and every mismatch is kept. Package config imports it.
package schema

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"nekoq/services/errs"
	"nekoq/services/sandbox"
)

const (
	maxCPUTime = 5 * time.Second
	// maxWait limits the wait for a worker, during which a request holds memory and a view.
	maxWait = 20 * time.Second
)

var worker = sandbox.Register("schema", maxCPUTime, handle)

// Check rejects a text that is not a valid JSON Schema.
func Check(ctx context.Context, schema []byte) error { return Validate(ctx, schema, nil) }

// Validate rejects a JSON text that does not match the schema. Any code other than invalid_argument means
// that it was not validated.
func Validate(ctx context.Context, schema, content []byte) error {
	findings, err := worker.TryCall(ctx, maxWait, slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(len(schema))), schema, content))

	switch failure, failed := errors.AsType[*sandbox.Failure](err); {
	case failed && !failure.Aborted:
		return errs.New(errs.InvalidArgument, "schema: not a valid JSON Schema: %s", failure.Reason).
			With(errs.Detail{Field: "schema", Limit: "a JSON Schema without references to other documents", Help: failure.Reason})
	case failed && content == nil:
		return errs.New(errs.TooLarge, "schema: its compilation %s; simplify the schema", failure.Reason).With(errs.Detail{Field: "schema"})
	case failed:
		return errs.New(errs.TooLarge, "content: schema validation %s; simplify the schema, or split the content", failure.Reason).
			With(errs.Detail{Field: "content"})
	case errors.Is(err, sandbox.ErrBusy):
		return errs.New(errs.TooManyRequests, "this node was too busy to apply the schema within %v; retry later", maxWait)
	case err != nil:
		return errs.From(err)
	case len(findings) > 0:
		return errs.New(errs.InvalidArgument, "content: does not match the item's schema: %s", findings).
			With(errs.Detail{Field: "content", Limit: "content that matches the item's schema", Help: string(findings)})
	}
	return nil
}
