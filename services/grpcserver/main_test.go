package grpcserver

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/loopback"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// echo is a service whose handlers each test chooses.
type echo struct {
	unary  func(ctx context.Context, b []byte) ([]byte, error)
	stream func(ss grpc.ServerStream) error
}

const (
	unaryPath = "/test.Echo/Unary"
	downPath  = "/test.Echo/Down"
	upPath    = "/test.Echo/Up"
	bothPath  = "/test.Echo/Both"
)

// unaryHandler is what generated code looks like.
func unaryHandler(srv any, ctx context.Context, dec func(any) error, around grpc.UnaryServerInterceptor) (any, error) {
	in := &wrapperspb.BytesValue{}
	if err := dec(in); err != nil {
		return nil, err
	}
	handler := func(ctx context.Context, _ any) (any, error) {
		f := srv.(*echo).unary
		if f == nil {
			return in, nil
		}
		out, err := f(ctx, in.Value)
		if err != nil {
			return nil, err
		}
		return wrapperspb.Bytes(out), nil
	}
	if around == nil {
		return handler(ctx, in)
	}
	return around(ctx, in, &grpc.UnaryServerInfo{Server: srv, FullMethod: unaryPath}, handler)
}

func streamHandler(srv any, ss grpc.ServerStream) error {
	if f := srv.(*echo).stream; f != nil {
		return f(ss)
	}
	return mirror(ss)
}

var (
	downDesc = grpc.StreamDesc{StreamName: "Down", Handler: streamHandler, ServerStreams: true}
	upDesc   = grpc.StreamDesc{StreamName: "Up", Handler: streamHandler, ClientStreams: true}
	bothDesc = grpc.StreamDesc{StreamName: "Both", Handler: streamHandler, ServerStreams: true, ClientStreams: true}
	echoDesc = grpc.ServiceDesc{
		ServiceName: "test.Echo", HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Unary", Handler: unaryHandler}},
		Streams: []grpc.StreamDesc{downDesc, upDesc, bothDesc},
	}
)

// mirror sends back what comes.
func mirror(ss grpc.ServerStream) error {
	for {
		in := &wrapperspb.BytesValue{}
		if err := ss.RecvMsg(in); err != nil {
			return endOf(err)
		}
		if err := ss.SendMsg(in); err != nil {
			return err
		}
	}
}

// serve starts a server on a port; it stops with the test.
func serve(tb testing.TB, e *echo, o Options) (*Server, string) {
	tb.Helper()
	o.Standard = overStandard
	srv := New(o)
	srv.RegisterService(&echoDesc, e)
	ln := loopback.Listen(tb)
	done := make(chan error, 1)
	go func() { done <- srv.Serve(ln) }()
	tb.Cleanup(func() {
		srv.Stop()
		require.NoError(tb, <-done)
	})
	return srv, ln.Addr().String()
}

// dial returns a grpc-go client for addr.
func dial(tb testing.TB, addr string, o ...grpc.DialOption) *grpc.ClientConn {
	tb.Helper()
	o = append([]grpc.DialOption{
		grpc.WithContextDialer(loopback.For(tb).Dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(128<<20), grpc.MaxCallSendMsgSize(128<<20)),
	}, o...)
	cc, err := grpc.NewClient("passthrough:"+addr, o...)
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = cc.Close() })
	return cc
}

// pair starts a server and its client.
func pair(t *testing.T, e *echo, o Options) *grpc.ClientConn {
	t.Helper()
	_, addr := serve(t, e, o)
	return dial(t, addr)
}

// call makes a unary call.
func call(ctx context.Context, cc *grpc.ClientConn, b []byte, o ...grpc.CallOption) ([]byte, error) {
	out := &wrapperspb.BytesValue{}
	err := cc.Invoke(ctx, unaryPath, wrapperspb.Bytes(b), out, o...)
	return out.Value, err
}

func recv(t *testing.T, s interface{ RecvMsg(any) error }) []byte {
	t.Helper()
	m := &wrapperspb.BytesValue{}
	require.NoError(t, s.RecvMsg(m))
	return m.Value
}

// pattern returns n bytes that differ from every shifted copy of themselves.
func pattern(n int) []byte {
	b := make([]byte, n)
	x := uint32(2463534242)
	for i := range b {
		x ^= x << 13
		x ^= x >> 17
		x ^= x << 5
		b[i] = byte(x)
	}
	return b
}
