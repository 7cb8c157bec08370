package grpcserver

import (
	"context"
	"encoding/binary"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// serverStream adapts a stream to grpc.ServerStream.
type serverStream struct{ s *stream }

var _ grpc.ServerStream = serverStream{}

// Context implements grpc.ServerStream.
func (x serverStream) Context() context.Context { return x.s }

// SetHeader implements grpc.ServerStream.
func (x serverStream) SetHeader(md metadata.MD) error { return x.s.setHeader(md) }

// SendHeader implements grpc.ServerStream.
func (x serverStream) SendHeader(md metadata.MD) error { return x.s.sendHeader(md) }

// SetTrailer implements grpc.ServerStream.
func (x serverStream) SetTrailer(md metadata.MD) { x.s.trailers = metadata.Join(x.s.trailers, md) }

// transportStream is the context value that grpc.SetHeader and related functions use.
type transportStream struct{ s *stream }

var _ grpc.ServerTransportStream = transportStream{}

// Method implements grpc.ServerTransportStream.
func (x transportStream) Method() string { return x.s.m.path }

// SetHeader implements grpc.ServerTransportStream.
func (x transportStream) SetHeader(md metadata.MD) error { return x.s.setHeader(md) }

// SendHeader implements grpc.ServerTransportStream.
func (x transportStream) SendHeader(md metadata.MD) error { return x.s.sendHeader(md) }

// SetTrailer implements grpc.ServerTransportStream.
func (x transportStream) SetTrailer(md metadata.MD) error {
	x.s.trailers = metadata.Join(x.s.trailers, md)
	return nil
}

func (s *stream) setHeader(md metadata.MD) error {
	if s.headersSent {
		return status.Error(codes.Internal, "the headers were already sent")
	}
	for name, values := range md {
		for _, v := range values {
			if !isValidMetadata(name, v) {
				return status.Errorf(codes.Internal, "header key %q contains value with non-printable ASCII characters", name)
			}
		}
	}
	if len(md) > 0 {
		s.headers = metadata.Join(s.headers, md)
	}
	return nil
}

func (s *stream) sendHeader(md metadata.MD) error {
	if err := s.setHeader(md); err != nil {
		return err
	}
	return s.sendResponseHeaders()
}

// SendMsg implements grpc.ServerStream. v is a proto.Message or Raw. It must not be called concurrently.
func (x serverStream) SendMsg(v any) error { return x.s.sendMsg(v, false /* buffered */) }

// RecvMsg implements grpc.ServerStream. It must not be called concurrently.
func (x serverStream) RecvMsg(v any) error {
	compressed, b, err := x.s.nextMessage(nil)
	if err != nil {
		return err
	}
	return x.s.decodeMessage(compressed, b, v)
}

func (s *stream) decodeMessage(compressed byte, b []byte, v any) (err error) {
	if b, err = s.decompress(compressed, b); err != nil {
		return err
	}
	return s.c.srv.decode(b, v)
}

func (s *stream) sendMsg(v any, buffered bool) error {
	buf := responseBuffers.Get().(*responseBuffer)
	out, err := s.c.srv.encode(append(buf.b[:0], 0, 0, 0, 0, 0), v)
	if err == nil {
		binary.BigEndian.PutUint32(out[1:], uint32(len(out)-prefixSize))
		err = s.send(out, buffered)
	}
	if cap(out) <= maxPooledBufferBytes {
		buf.b = out
		responseBuffers.Put(buf)
	}
	return err
}

// sendResponseHeaders sends the response headers unless they have already been sent.
func (s *stream) sendResponseHeaders() error {
	if s.headersSent {
		return nil
	}
	if err := s.c.w.Begin(s.Done(), nil, false /* urgent */); err != nil {
		return status.FromContextError(context.Canceled).Err()
	}
	s.headersSent = true
	s.c.w.Buf = s.appendResponseHeaders(s.c.w.Buf)
	s.c.markSent()
	s.c.w.End(false /* lone */)
	return nil
}
