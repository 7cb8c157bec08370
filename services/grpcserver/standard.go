package grpcserver

import (
	"context"
	"net"
	"strings"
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
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
)

// standardServer is grpc-go's server, configured from this package's Options. See Options.Standard.
type standardServer struct {
	*grpc.Server
	s     *Server
	conns atomic.Int64
}

func newStandard(s *Server) *standardServer {
	o := &s.opts
	x := &standardServer{s: s}
	x.Server = grpc.NewServer(
		grpc.ForceServerCodecV2(codec{s}),
		grpc.Creds(principalCreds{insecure.NewCredentials(), o}),
		grpc.MaxRecvMsgSize(o.MaxRequestBytes), grpc.MaxSendMsgSize(maxResponseBytes),
		grpc.MaxConcurrentStreams(o.MaxStreams),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: o.PingMinTime}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: o.PingInterval, Timeout: o.PingTimeout}),
		grpc.ConnectionTimeout(10*time.Second), // Stop waits for unfinished handshakes
		grpc.WaitForHandlers(true),
		grpc.StatsHandler(x),
		grpc.UnaryInterceptor(x.serveUnary), grpc.StreamInterceptor(x.serveStream),
		grpc.UnknownServiceHandler(func(_ any, ss grpc.ServerStream) error {
			path, _ := grpc.MethodFromServerStream(ss)
			return status.Error(codes.Unimplemented, s.unknownMethodMessage(path))
		}))
	return x
}

func (x *standardServer) serveUnary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (reply any, err error) {
	if err := x.throttle(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	err = x.s.runRecovering(info.FullMethod, func() (err error) {
		reply, err = handler(ctx, req)
		return err
	})
	return reply, err
}

func (x *standardServer) serveStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err := x.throttle(ss.Context(), info.FullMethod); err != nil {
		return err
	}
	return x.s.runRecovering(info.FullMethod, func() error { return handler(srv, &standardStream{ServerStream: ss, s: x.s}) })
}

// throttle applies the caller's rate limit. It delays the request, because grpc-go cannot pause a connection.
func (x *standardServer) throttle(ctx context.Context, path string) error {
	if x.s.opts.Caller == nil || strings.HasPrefix(path, healthService) {
		return nil
	}
	token, ok := Header(ctx, "token")
	if !ok {
		token, _ = Header(ctx, "authorization")
	}

	caller := x.s.opts.Caller(auth.FromContext(ctx), token)
	if info, ok := principalInfoOf(ctx); ok && caller != nil {
		if err := doors.Identify(info.conn, new(caller.Principal())); err != nil {
			return status.Error(codes.ResourceExhausted, errs.From(err).Message)
		}
	}

	pause, allowed := caller.Take()
	if pause > 0 {
		limits.Pause(ctx, pause)
	}
	if !allowed {
		return rateLimited(caller).Err()
	}
	return nil
}

// standardCall is the per-request state that TagRPC passes to HandleRPC.
type standardCall struct {
	method         *method // nil for an unknown method
	started        int64   // link.Nano()
	cancel         context.CancelFunc
	serverDeadline bool
}

type standardCallKey struct{}

// TagRPC implements stats.Handler. It adds the principal and the default timeout to a request's context.
func (x *standardServer) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	c := &standardCall{method: x.s.methods[info.FullMethodName], started: link.Nano(), cancel: func() {}}
	if info, ok := principalInfoOf(ctx); ok {
		ctx = auth.NewContext(ctx, info.principal)
	}
	if _, has := ctx.Deadline(); !has && c.method != nil && c.method.defaultTimeout > 0 {
		c.serverDeadline = true
		ctx, c.cancel = context.WithTimeout(ctx, c.method.defaultTimeout)
	}
	return context.WithValue(context.WithValue(ctx, serverDeadlineKey{}, c.serverDeadline), standardCallKey{}, c)
}

// HandleRPC implements stats.Handler. It calls Options.After when a request ends.
func (x *standardServer) HandleRPC(ctx context.Context, s stats.RPCStats) {
	end, ok := s.(*stats.End)
	if !ok {
		return
	}
	c := ctx.Value(standardCallKey{}).(*standardCall)
	c.cancel()
	if f := x.s.opts.After; f != nil {
		r := Result{Code: status.Code(end.Error), Duration: time.Duration(link.Nano() - c.started)}
		if c.method != nil {
			r.Method, r.Stream = c.method.path, c.method.stream != nil
		}
		f(r)
	}
}

// TagConn implements stats.Handler.
func (x *standardServer) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	return ctx
}

// HandleConn implements stats.Handler: it counts connections.
func (x *standardServer) HandleConn(_ context.Context, s stats.ConnStats) {
	switch s.(type) {
	case *stats.ConnBegin:
		x.conns.Add(1)
	case *stats.ConnEnd:
		x.conns.Add(-1)
	}
}

// principalCreds calls Options.Refuse and Options.Principal during grpc-go's transport handshake.
type principalCreds struct {
	credentials.TransportCredentials
	opts *Options
}

type principalInfo struct {
	credentials.CommonAuthInfo
	principal auth.Principal
	conn      net.Conn
}

func principalInfoOf(ctx context.Context) (info principalInfo, ok bool) {
	if p, found := peer.FromContext(ctx); found {
		info, ok = p.AuthInfo.(principalInfo)
	}
	return info, ok
}

func (principalInfo) AuthType() string { return "nekoq" }

// ServerHandshake implements credentials.TransportCredentials.
func (pc principalCreds) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if st := pc.opts.Refuse(c); st != nil {
		return nil, nil, st.Err()
	}
	return c, principalInfo{principal: pc.opts.Principal(c), conn: c}, nil
}

// codec makes grpc-go encode and decode messages as this package's transport does.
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

// standardStream implements batchStream on a grpc-go stream. The first call of Receive or TryReceive
// starts a goroutine that reads ahead.
type standardStream struct {
	grpc.ServerStream
	s    *Server
	once sync.Once
	in   chan recvResult
}

type recvResult struct {
	msg Raw
	err error
}

// Context returns a context in which batchStreamOf finds the stream.
func (x *standardStream) Context() context.Context {
	return context.WithValue(x.ServerStream.Context(), batchStreamKey{}, x)
}

func (x *standardStream) sendBuffered(m any) error { return x.SendMsg(m) }
func (x *standardStream) flush()                   {}

func (x *standardStream) receiveContext(ctx context.Context, m any) error {
	select {
	case r := <-x.readAhead():
		return x.decode(r, m)
	case <-ctx.Done():
		return context.Canceled
	case <-x.ServerStream.Context().Done():
		return status.FromContextError(x.ServerStream.Context().Err()).Err()
	}
}

func (x *standardStream) tryReceive(m any) (ok bool, err error) {
	select {
	case r := <-x.readAhead():
		err = x.decode(r, m)
		return err == nil, err
	default:
		return false, nil
	}
}

func (x *standardStream) decode(r recvResult, m any) error {
	if r.err != nil {
		return r.err
	}
	return x.s.decode(r.msg, m)
}

func (x *standardStream) readAhead() <-chan recvResult {
	x.once.Do(func() {
		x.in = make(chan recvResult)
		go func() {
			for r := (recvResult{}); r.err == nil; {
				r = recvResult{}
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
