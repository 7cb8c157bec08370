package client

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"io"
	"time"

	mqapi "nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// Call runs any unary operation that a service's api package declares:
//
//	area, err := client.Call(ctx, c, &areas.Get, &areas.GetRequest{Name: "eu"})
func Call[Q, A any](ctx context.Context, c *Client, call *operation.Call[Q, A], req *Q) (*A, error) {
	noteOwnSettlements(req)

	resp := new(A)
	if err := c.invoke(ctx, call.Name, call.Method, call.Effect, req, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// invoke sends req and decodes the response into resp. It is not generic, so it is compiled once.
func (c *Client) invoke(ctx context.Context, name string, method wire.Method, effect operation.Effect, req, resp any) error {
	payload, err := encodeRequest(req)
	if err != nil {
		return err
	}

	send := c.read
	switch effect {
	case operation.Write:
		send = c.write
	case operation.ReadMuch:
		send = c.readLarge
	case operation.Repeat:
		switch method {
		case mqapi.CallTopic.Method, mqapi.Ask.Method:
			send = c.askResponders
		case mqapi.Purge.Method, mqapi.PurgeLog.Method, mqapi.Seek.Method, mqapi.Redrive.Method, mqapi.DropDead.Method:
			send = c.writeOnce
		default:
			if _, polls := req.(interface{ Waits() time.Duration }); !polls {
				send = c.repeat
			}
		}
	}
	encoded, err := send(ctx, method, payload)
	if err != nil {
		return err
	}

	if err := operation.Decode(encoded, resp); err != nil {
		return err
	}
	if list, ok := resp.(interface{ IsFiltered() bool }); ok && list.IsFiltered() {
		if c.cfg.OnPartialList == nil {
			return errs.New(errs.Forbidden,
				"%s: you have permission for only part of the result; set Config.OnPartialList to accept partial results, or narrow the request", name)
		}
		c.cfg.OnPartialList(name)
	}
	return nil
}

// encodeRequest encodes req for the client port. It rejects invalid UTF-8 in a JSON request: the encoder
// would replace the invalid bytes, so two different names could become equal.
func encodeRequest(req any) ([]byte, error) {
	payload, err := operation.Encode(nil, req)
	if _, binary := req.(interface{ Append(b []byte) []byte }); binary || err != nil {
		return payload, err
	}

	// The replacement character is either the caller's own, or stands for an invalid byte.
	if bytes.Contains(payload, []byte("\uFFFD")) && !hasValidText(req) {
		return nil, errs.New(errs.InvalidArgument, "the request contains text that is not valid UTF-8, which this operation does not accept")
	}
	return payload, nil
}

// hasValidText reports whether all strings of an encodable request are valid UTF-8.
func hasValidText(req any) bool {
	marshalers := jsonv2.JoinMarshalers(
		// Headers.MarshalJSON would replace invalid bytes before the encoder sees them.
		jsonv2.MarshalFunc(func(h mqapi.Headers) ([]byte, error) { return jsonv2.Marshal([]mqapi.Header(h)) }),
		// Nothing is replaced in raw JSON.
		jsonv2.MarshalFunc(func(json.RawMessage) ([]byte, error) { return []byte("null"), nil }),
	)
	err := jsonv2.MarshalWrite(io.Discard, req, json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false), jsonv2.WithMarshalers(marshalers))
	return err == nil
}

// Watch opens any stream that a service's api package declares. The stream reconnects automatically, and
// ends with ctx.
//
// request is called each time the stream is opened. After a lost connection it should return a request
// that resumes at the reader's position, or nil if the stream cannot be resumed.
func Watch[Q, M any](ctx context.Context, c *Client, s *operation.Stream[Q, M], request func() *Q) (*Messages[M], error) {
	st, err := c.openStream(ctx, s.Method, s.IsWatch, func() ([]byte, error) {
		req := request()
		if req == nil {
			return nil, errNotResumable
		}
		return encodeRequest(req)
	})
	if err != nil {
		return nil, err
	}
	return &Messages[M]{st}, nil
}

var errNotResumable = errs.New(errs.Unavailable, "the connection was lost and the stream cannot be resumed; start it again")

// Messages is an open stream. Only one goroutine may read it.
type Messages[M any] struct{ s *stream }

// Next waits for the next message. It returns io.EOF at the regular end of the stream. After a context
// error it may be called again.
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

// Close ends the stream, after which Next fails. Any goroutine may call it.
func (m *Messages[M]) Close() { m.s.close() }
