package grpcserver

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"nekoq/services/auth"
	"nekoq/services/internal/link"
)

// standard is grpc-go's own server with the options of this package, for Options.Standard.
type standard struct {
	*grpc.Server
	s     *Server
	conns atomic.Int64
}

func newStandard(s *Server) *standard {
	o := &s.opts
	x := &standard{s: s}
	x.Server = grpc.NewServer(
		grpc.ForceServerCodecV2(codec{s}),
		grpc.Creds(greeter{insecure.NewCredentials(), o}),
		grpc.MaxRecvMsgSize(o.MaxRequestBytes), grpc.MaxSendMsgSize(maxMessage),
		grpc.MaxConcurrentStreams(o.MaxStreams),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: o.PingMinTime}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: o.PingInterval, Timeout: o.PingTimeout}),
		grpc.ConnectionTimeout(10*time.Second), // a stop waits for callers who have not finished their greeting
		grpc.WaitForHandlers(true),
		grpc.StatsHandler(x),
		grpc.UnaryInterceptor(x.serveUnary), grpc.StreamInterceptor(x.serveStream),
		grpc.UnknownServiceHandler(func(_ any, ss grpc.ServerStream) error {
			path, _ := grpc.MethodFromServerStream(ss)
			return status.Error(codes.Unimplemented, s.unknown(path))
		}))
	return x
}

func (x *standard) serveUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (reply any, err error) {
	err = x.s.guard(info.FullMethod, func() (err error) {
		reply, err = handler(ctx, req)
		return err
	})
	return reply, err
}

func (x *standard) serveStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return x.s.guard(info.FullMethod, func() error { return handler(srv, &standardStream{ServerStream: ss, s: x.s}) })
}

// standardCall is what the context of a request has beside grpc-go's own.
type standardCall struct {
	method  *method // nil for an unknown one
	began   int64   // link.Nano()
	cancel  context.CancelFunc
	limited bool
}

type standardKey struct{}

// TagRPC implements stats.Handler: it makes the context of a request.
func (x *standard) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	c := &standardCall{method: x.s.methods[info.FullMethodName], began: link.Nano(), cancel: func() {}}
	if p, ok := peer.FromContext(ctx); ok {
		if who, ok := p.AuthInfo.(principalInfo); ok {
			ctx = auth.NewContext(ctx, who.principal)
		}
	}
	if _, has := ctx.Deadline(); !has && c.method != nil && c.method.limit > 0 {
		c.limited = true
		ctx, c.cancel = context.WithTimeout(ctx, c.method.limit)
	}
	return context.WithValue(context.WithValue(ctx, limitedKey{}, c.limited), standardKey{}, c)
}

// HandleRPC implements stats.Handler: it sees the end of a request.
func (x *standard) HandleRPC(ctx context.Context, s stats.RPCStats) {
	end, ok := s.(*stats.End)
	if !ok {
		return
	}
	c := ctx.Value(standardKey{}).(*standardCall)
	c.cancel()
	if f := x.s.opts.After; f != nil {
		r := Result{Code: status.Code(end.Error), Duration: time.Duration(link.Nano() - c.began)}
		if c.method != nil {
			r.Method, r.Stream = c.method.path, c.method.stream != nil
		}
		f(r)
	}
}

// TagConn implements stats.Handler.
func (x *standard) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn implements stats.Handler: it counts connections.
func (x *standard) HandleConn(_ context.Context, s stats.ConnStats) {
	switch s.(type) {
	case *stats.ConnBegin:
		x.conns.Add(1)
	case *stats.ConnEnd:
		x.conns.Add(-1)
	}
}

// greeter asks who is at the other end of a connection.
type greeter struct {
	credentials.TransportCredentials
	opts *Options
}

type principalInfo struct {
	credentials.CommonAuthInfo
	principal auth.Principal
}

func (principalInfo) AuthType() string { return "nekoq" }

// ServerHandshake implements credentials.TransportCredentials.
func (g greeter) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if st := g.opts.Refuse(c); st != nil {
		return nil, nil, st.Err()
	}
	return c, principalInfo{principal: g.opts.Principal(c)}, nil
}

// codec codes messages as the other server does.
type codec struct{ s *Server }

func (codec) Name() string { return "proto" }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	b, err := c.s.encode(nil, v)
	return mem.BufferSlice{mem.SliceBuffer(b)}, err
}

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	b := data.Materialize()
	if raw, ok := v.(*Raw); ok {
		*raw = b
		return nil
	}
	return c.s.decode(b, v)
}

// standardStream can also give what has come already (see TryReceive). From the first such
// call on a goroutine reads ahead.
type standardStream struct {
	grpc.ServerStream
	s    *Server
	once sync.Once
	in   chan received
}

type received struct {
	msg Raw
	err error
}

// Context gives the stream to burstsOf.
func (x *standardStream) Context() context.Context {
	return context.WithValue(x.ServerStream.Context(), burstsKey{}, x)
}

func (x *standardStream) sendHeld(m any) error { return x.SendMsg(m) }
func (x *standardStream) flush()               {}

func (x *standardStream) waitFor(ctx context.Context, m any) error {
	select {
	case r := <-x.read():
		return x.take(r, m)
	case <-ctx.Done():
		return context.Canceled
	case <-x.ServerStream.Context().Done():
		return status.FromContextError(x.ServerStream.Context().Err()).Err()
	}
}

func (x *standardStream) tryReceive(m any) (ok bool, err error) {
	select {
	case r := <-x.read():
		err = x.take(r, m)
		return err == nil, err
	default:
		return false, nil
	}
}

func (x *standardStream) take(r received, m any) error {
	if r.err != nil {
		return r.err
	}
	return x.s.decode(r.msg, m)
}

func (x *standardStream) read() <-chan received {
	x.once.Do(func() {
		x.in = make(chan received)
		go func() {
			for r := (received{}); r.err == nil; {
				r = received{}
				r.err = x.RecvMsg(&r.msg)
				select {
				case x.in <- r:
				case <-x.ServerStream.Context().Done():
					return
				}
			}
		}()
	})
	return x.in
}
