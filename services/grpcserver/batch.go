package grpcserver

import (
	"context"

	"google.golang.org/grpc"
)

// The functions in this file extend grpc.ServerStream for handlers that exchange many small messages. ss
// must be a stream of this package's Server.

// batchStream is implemented by the streams of both transports, stream and standardStream.
type batchStream interface {
	sendBuffered(m any) error
	flush()
	receiveContext(ctx context.Context, m any) error
	tryReceive(m any) (ok bool, err error)
}

type batchStreamKey struct{}

func batchStreamOf(ss grpc.ServerStream) batchStream {
	return ss.Context().Value(batchStreamKey{}).(batchStream)
}

// SendHeld is like ss.SendMsg, but buffers the message until Flush. A batch of messages then needs few
// system calls, and a single message needs no handoff to the writer goroutine.
func SendHeld(ss grpc.ServerStream, m any) error { return batchStreamOf(ss).sendBuffered(m) }

// Flush writes the messages that SendHeld has buffered.
func Flush(ss grpc.ServerStream) { batchStreamOf(ss).flush() }

// Receive is like ss.RecvMsg, but also returns when ctx ends.
func Receive(ctx context.Context, ss grpc.ServerStream, m any) error {
	return batchStreamOf(ss).receiveContext(ctx, m)
}

// TryReceive receives a message if one has already arrived. It does not block.
func TryReceive(ss grpc.ServerStream, m any) (ok bool, err error) {
	return batchStreamOf(ss).tryReceive(m)
}

func (s *stream) sendBuffered(m any) error { return s.sendMsg(m, true /* buffered */) }

func (s *stream) flush() {
	c := s.c
	c.mu.Lock()
	onlyStream := len(c.streams) == 1
	c.mu.Unlock()
	c.w.Flush(onlyStream)
}

func (s *stream) receiveContext(ctx context.Context, m any) error {
	compressed, b, err := s.nextMessage(ctx.Done())
	if err != nil {
		return err
	}
	return s.decodeMessage(compressed, b, m)
}

func (s *stream) tryReceive(m any) (ok bool, err error) {
	compressed, b, ok, err := s.pollMessage()
	if err != nil || !ok {
		return false, err
	}
	return true, s.decodeMessage(compressed, b, m)
}
