package client

import (
	"bytes"
	"context"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// Call carries out an operation, as the api package of its service declares it:
//
//	area, err := client.Call(ctx, c, &areas.Get, &areas.GetRequest{Name: "eu"})
func Call[Q, A any](ctx context.Context, c *Client, call *operation.Call[Q, A], q *Q) (*A, error) {
	a := new(A)
	if err := c.invoke(ctx, call.Name, call.Method, call.Effect, q, a); err != nil {
		return nil, err
	}
	return a, nil
}

// invoke sends the request q and decodes the response into a. It is not generic, so it is compiled once.
func (c *Client) invoke(ctx context.Context, name string, method wire.Method, effect operation.Effect, q, a any) error {
	req, err := encodeRequest(q)
	if err != nil {
		return err
	}

	send := c.read
	switch effect {
	case operation.Write:
		send = c.write
	case operation.ReadMuch:
		send = c.readLarge
	}
	answer, err := send(ctx, method, req)
	if err != nil {
		return err
	}

	if err := operation.Decode(answer, a); err != nil {
		return err
	}
	if part, ok := a.(interface{ IsFiltered() bool }); ok && part.IsFiltered() {
		if c.cfg.OnPart == nil {
			return errs.New(errs.Forbidden, "%s: you have permission for only part of the result; set Config.OnPart to accept partial results, or narrow the request", name)
		}
		c.cfg.OnPart(name)
	}
	return nil
}

// encodeRequest refuses text that JSON would change on its way: two names that are not
// UTF-8 could become the same one.
func encodeRequest(q any) ([]byte, error) {
	req, err := operation.Encode(nil, q)
	if _, binary := q.(interface{ Append(b []byte) []byte }); binary || err != nil {
		return req, err
	}

	// encoding/json writes this escape for a damaged byte alone. An even number of
	// backslashes before it belongs to the text.
	for rest := req; ; {
		at := bytes.Index(rest, []byte(`\ufffd`))
		if at < 0 {
			return req, nil
		}
		before := rest[:at]
		if (len(before)-len(bytes.TrimRight(before, `\`)))%2 == 0 {
			return nil, errs.New(errs.InvalidArgument, "the request contains text that is not valid UTF-8, which this operation does not accept")
		}
		rest = rest[at+1:]
	}
}

// Watch begins a stream. request is asked for the request each time that the stream is
// opened: at first, and to go on after a lost connection, then with where the reader is.
// ctx bounds the stream's life.
// A nil request says that the stream cannot go on where it was.
func Watch[Q, M any](ctx context.Context, c *Client, s *operation.Stream[Q, M], request func() *Q) (*Messages[M], error) {
	st, err := c.stream(ctx, s.Method, func() ([]byte, error) {
		q := request()
		if q == nil {
			return nil, errNotResumable
		}
		return encodeRequest(q)
	})
	if err != nil {
		return nil, err
	}
	return &Messages[M]{st}, nil
}

var errNotResumable = errs.New(errs.Unavailable, "the connection was lost and the stream cannot be resumed; start it again")

// Messages are those of one stream, read by one goroutine.
type Messages[M any] struct{ s *stream }

// Next waits for the next message. When its context ends it may be called again.
func (m *Messages[M]) Next(ctx context.Context) (*M, error) {
	b, err := m.s.recv(ctx)
	if err != nil {
		return nil, err
	}
	msg := new(M)
	if err := operation.Decode(b, msg); err != nil {
		return nil, err
	}
	return msg, nil
}

// Close ends the stream; Next fails afterwards. It may be called by any goroutine.
func (m *Messages[M]) Close() { m.s.close() }
