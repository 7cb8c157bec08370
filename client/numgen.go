package client

import (
	"context"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/services/errs"
)

// Numgen generates unique IDs and manages their generators.
type Numgen struct{ c *Client }

// Numgen returns the API of ID generators.
func (c *Client) Numgen() Numgen { return Numgen{c} }

// IDs returns n increasing IDs from a generator. The generator is created on first use if the server
// allows that. A retried request to a sequence returns the same numbers.
func (g Numgen) IDs(ctx context.Context, name string, n int) ([]string, error) {
	kind, packed, err := g.Packed(ctx, name, n)
	if err != nil {
		return nil, err
	}
	return kind.Texts(packed, n), nil
}

// Next returns one ID.
func (g Numgen) Next(ctx context.Context, name string) (string, error) {
	ids, err := g.IDs(ctx, name, 1)
	if err != nil {
		return "", err
	}
	if len(ids) != 1 {
		return "", errs.New(errs.ProtocolViolation, "the server returned %d IDs instead of 1", len(ids))
	}
	return ids[0], nil
}

// Packed is like IDs, but returns the IDs in packed binary form. Use kind.Next to split them.
func (g Numgen) Packed(ctx context.Context, name string, n int) (kind idgen.Kind, packed []byte, err error) {
	if n < 1 {
		return 0, nil, errs.Invalid("count", n, "1 or more")
	}
	// Repeating a request for IDs that are generated in memory is harmless, so such a request needs no session.
	call := g.c.write
	cachedKind, _ := g.c.generatorKinds.Load(name)
	if k, ok := cachedKind.(idgen.Kind); ok && k != idgen.Sequence && k != idgen.Format {
		call = g.c.read
	}
	r := api.IDsRequest{Name: name, Count: n}
	b, err := call(ctx, api.Issue.Method, r.Append(make([]byte, 0, 8+len(name))))
	if err != nil {
		return 0, nil, err
	}
	var ids api.IDs
	if err := ids.Decode(b); err != nil {
		return 0, nil, err
	}

	if cachedKind != any(ids.Kind) {
		g.c.generatorKinds.Store(name, ids.Kind)
	}
	if ids.Created {
		g.c.cfg.OnNewGenerator(name, ids.Kind.String())
	}
	return ids.Kind, ids.Packed, nil
}

// Create creates a generator. If it exists with the same kind and options, nothing changes; if they
// differ, the error has the code already_exists.
func (g Numgen) Create(ctx context.Context, r api.CreateRequest) (*api.Generator, error) {
	resp, err := Call(ctx, g.c, &api.Create, &r)
	if err != nil {
		return nil, err
	}
	return &resp.Generator, nil
}

// Get returns a generator.
func (g Numgen) Get(ctx context.Context, name string) (*api.Generator, error) {
	return Call(ctx, g.c, &api.Get, &api.NameRequest{Name: name})
}

// List returns a page of generators, sorted by name.
func (g Numgen) List(ctx context.Context, r api.ListRequest) (*api.GeneratorList, error) {
	return Call(ctx, g.c, &api.List, &r)
}

// Update changes a generator's description, what its counter does after a restore, or the step sizes of a segment generator.
func (g Numgen) Update(ctx context.Context, r api.UpdateRequest) (*api.Generator, error) {
	return Call(ctx, g.c, &api.Update, &r)
}

// Set says where the counter of a sequence or a segment continues, and ends its wait after a restore.
func (g Numgen) Set(ctx context.Context, r api.SetRequest) (*api.SetResponse, error) {
	return Call(ctx, g.c, &api.Set, &r)
}

// Delete removes a generator.
func (g Numgen) Delete(ctx context.Context, name string) error {
	g.c.generatorKinds.Delete(name)
	_, err := Call(ctx, g.c, &api.Delete, &api.DeleteRequest{Name: name})
	return err
}

// Decode splits an ID into its fields, given its generator or its kind.
func (g Numgen) Decode(ctx context.Context, r api.DecodeRequest) (*idgen.Decoded, error) {
	return Call(ctx, g.c, &api.Decode, &r)
}

// Workers returns a page of worker numbers and their holders.
func (g Numgen) Workers(ctx context.Context, r api.WorkersRequest) (*api.WorkerList, error) {
	return Call(ctx, g.c, &api.Workers, &r)
}
