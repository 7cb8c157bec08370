package client

import (
	"context"
	"sync"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/services/errs"
)

// Numgen gives out ids.
type Numgen struct {
	c *Client
	// seen holds the kinds of generators by name. A retried call to a kind that is
	// made in memory costs nothing, so it needs no session.
	seen *sync.Map
}

// Numgen is the id service.
func (c *Client) Numgen() Numgen { return Numgen{c: c, seen: &c.generatorKinds} }

// IDs gives n ids of a generator, increasing. The generator is created on first
// use where the server allows. A retried request to a sequence gets the same
// numbers.
func (g Numgen) IDs(ctx context.Context, name string, n int) ([]string, error) {
	kind, packed, err := g.Packed(ctx, name, n)
	if err != nil {
		return nil, err
	}
	return kind.Texts(packed, n), nil
}

// Next gives one id.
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

// Packed is IDs in packed form: kind.Next takes it apart.
func (g Numgen) Packed(ctx context.Context, name string, n int) (kind idgen.Kind, packed []byte, err error) {
	if n < 1 {
		return 0, nil, errs.Invalid("count", n, "1 or more")
	}
	call := g.c.write
	seen, _ := g.seen.Load(name)
	if k, ok := seen.(idgen.Kind); ok && k != idgen.Sequence && k != idgen.Format {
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

	if seen != any(ids.Kind) {
		g.seen.Store(name, ids.Kind)
	}
	if ids.Created {
		g.c.cfg.OnNewGenerator(name, ids.Kind.String())
	}
	return ids.Kind, ids.Packed, nil
}

// Create makes a generator; made again with the same kind and options it is no
// change, with others already_exists.
func (g Numgen) Create(ctx context.Context, r api.CreateRequest) (*api.Generator, error) {
	made, err := Call(ctx, g.c, &api.Create, &r)
	if err != nil {
		return nil, err
	}
	return &made.Generator, nil
}

// Get gives a generator.
func (g Numgen) Get(ctx context.Context, name string) (*api.Generator, error) {
	return Call(ctx, g.c, &api.Get, &api.NameRequest{Name: name})
}

// List gives a page of generators in the order of their names.
func (g Numgen) List(ctx context.Context, r api.ListRequest) (*api.GeneratorList, error) {
	return Call(ctx, g.c, &api.List, &r)
}

// Update changes the description, or the steps of a segment.
func (g Numgen) Update(ctx context.Context, r api.UpdateRequest) (*api.Generator, error) {
	return Call(ctx, g.c, &api.Update, &r)
}

// Delete removes a generator.
func (g Numgen) Delete(ctx context.Context, name string) error {
	g.seen.Delete(name)
	_, err := Call(ctx, g.c, &api.Delete, &api.DeleteRequest{Name: name})
	return err
}

// Decode takes an id apart, by its generator or by its kind.
func (g Numgen) Decode(ctx context.Context, r api.DecodeRequest) (*idgen.Decoded, error) {
	return Call(ctx, g.c, &api.Decode, &r)
}

// Workers gives a page of worker numbers and who holds them.
func (g Numgen) Workers(ctx context.Context, r api.WorkersRequest) (*api.WorkerList, error) {
	return Call(ctx, g.c, &api.Workers, &r)
}
