package operation

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/wire"
)

// A type with a binary encoding implements both interfaces. Decode may retain slices of b.
type (
	appender interface{ Append(b []byte) []byte }
	decoder  interface{ Decode(b []byte) error }
)

// Encode appends v, a pointer to a request or response, as it is sent on the client port: in its binary
// encoding if it has one, and as JSON otherwise.
func Encode(dst []byte, v any) ([]byte, error) {
	if a, ok := v.(appender); ok {
		return a.Append(dst), nil
	}
	b, err := json.Marshal(v)
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return nil, e // a field's own marshaler has explained the problem
	}
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "cannot encode the message: %s", err).Wrap(err)
	}
	return append(dst, b...), nil
}

// Decode reads the output of Encode into v. Unlike DecodeRequest it ignores unknown fields, so that an
// older client accepts the responses of a newer server.
func Decode(b []byte, v any) error {
	if d, ok := v.(decoder); ok {
		return d.Decode(b)
	}
	if len(b) == 0 {
		return nil
	}
	if err := json.Unmarshal(b, v); err != nil {
		return errs.New(errs.ProtocolViolation, "cannot decode the server's response: %s", err).Wrap(err)
	}
	return nil
}

// DecodeRequest decodes a request from the client port, and rejects unknown fields.
func (op *Operation) DecodeRequest(b []byte) (any, error) {
	req := op.NewRequest()
	if d, ok := req.(decoder); ok {
		return req, d.Decode(b)
	}
	return req, wire.DecodeJSON(b, req)
}

// Serve registers operations on the client port.
func Serve(mux *wire.Mux, g *Gate, list []*Operation) {
	for _, op := range list {
		switch {
		case op.Streams:
			mux.Streaming(op.Method, op.Name, op.serveStream(g))
		default:
			mux.Unary(op.Method, op.Name, op.serveCall(g))
		}
	}
}

func (op *Operation) serveCall(g *Gate) wire.Unary {
	return func(ctx context.Context, payload, dst []byte) ([]byte, error) {
		if err := g.authenticatePayload(ctx, op, payload); err != nil {
			return nil, err
		}
		if op.append != nil {
			return op.serveAppended(ctx, g, payload, dst)
		}
		req, err := op.DecodeRequest(payload)
		if err != nil {
			return nil, err
		}
		resp, err := g.Do(ctx, op, req)
		if err != nil {
			return nil, err
		}
		return Encode(dst, resp)
	}
}

// serveAppended serves an operation through its AppendTo fast path, with a pooled request.
func (op *Operation) serveAppended(ctx context.Context, g *Gate, payload, dst []byte) ([]byte, error) {
	req := op.requests.Get()
	defer func() {
		op.reset(req)
		op.requests.Put(req)
	}()
	if err := req.(decoder).Decode(payload); err != nil {
		return nil, err
	}
	resp := dst
	err := g.runAuthorized(ctx, op, req, func(ctx context.Context, _ bool) (err error) {
		resp, err = op.append(ctx, req, dst)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (op *Operation) serveStream(g *Gate) wire.Streaming {
	// An idle stream must not retain the buffer of one large message.
	const maxIdleBufferBytes = 256 << 10

	return func(ctx context.Context, payload []byte, send func(msg []byte) error) error {
		if err := g.authenticatePayload(ctx, op, payload); err != nil {
			return err
		}
		req, err := op.DecodeRequest(payload)
		if err != nil {
			return err
		}
		s, err := g.Open(ctx, op, req)
		if err != nil {
			return err
		}
		defer s.Close()

		var buf []byte
		for {
			m, err := s.Next(ctx)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			if buf, err = Encode(buf[:0], m); err != nil {
				return err
			}
			if err := send(buf); err != nil {
				return err
			}
			if cap(buf) > maxIdleBufferBytes {
				buf = nil
			}
		}
	}
}

// DecodeFields implements Decode for a message that declares its fields to package record.
func DecodeFields[T any, P record.Pointer[T]](b []byte, to P) error {
	v, err := record.Decode[T, P](b)
	if overLimit, ok := errors.AsType[*errs.Error](err); ok {
		return overLimit
	}
	if err != nil {
		return errs.New(errs.ProtocolViolation, "cannot decode the message: %s", err).Wrap(err)
	}
	*to = v
	return nil
}
