package grpcserver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/auth"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
	"nekoq/services/memory"
)

// Options configure a Server.
type Options struct {
	// Standard uses grpc-go's server instead of this package's transport. It needs more CPU time, and
	// Room does not apply.
	Standard bool
	// MaxRequestBytes limits one message from a client. The default is 4 MiB.
	MaxRequestBytes int
	// MaxStreams limits the concurrent requests on one connection. The default is 2^20.
	MaxStreams uint32
	// PingMinTime is the minimum time between a client's pings. A client that keeps pinging faster is
	// disconnected. The default is 5 s.
	PingMinTime time.Duration
	// PingInterval is how long a client may be silent before the server pings it (default 2 h).
	// PingTimeout is how long it may take to respond, or to read pending data (default 20 s).
	PingInterval, PingTimeout time.Duration
	// Principal identifies the client, once per connection. Handlers find the result under
	// auth.ContextKey. By default all clients are anonymous.
	Principal func(net.Conn) auth.Principal
	// Decode and Encode are optional fast paths. Decode decodes b into m and may retain b. Encode appends
	// m to b. Both return false to fall back to package proto.
	Decode func(b []byte, m any) bool
	Encode func(b []byte, m any) ([]byte, bool)
	// Admit, if set, authenticates a unary request larger than LargeRequest before it is decoded. It is
	// not called with Standard.
	Admit func(ctx context.Context) error
	// Check, if set, validates each encoded message before it is decoded into m.
	Check func(b []byte, m any) error
	// Limits returns the timeout of a unary method for requests without a deadline. Zero or a nil
	// function means none. See also Limited.
	Limits func(method string) time.Duration
	// Room is this listener's share of the memory for buffered requests and responses; nil has no limit.
	Room *link.Share
	// Requests is the memory for decoded requests and for responses; nil has no limit.
	Requests *memory.Budget
	// HTTP, if set, serves requests that are not gRPC. Without it, and with Standard, they are rejected.
	// TLSState, if set, supplies their http.Request.TLS.
	HTTP     http.Handler
	TLSState func(net.Conn) *tls.ConnectionState
	// Refuse, if set, is called once per connection. If it returns a status, all requests on the
	// connection fail with it.
	Refuse func(net.Conn) *status.Status
	// Caller, if set, returns the rate limiter for a request. token comes from the request's headers and
	// may be empty. The result is cached per connection until the token changes, except with Standard.
	// Its principal becomes the connection's client, as with SetClient.
	Caller func(p auth.Principal, token string) *limits.Caller
	// After, if set, is called when a request has ended.
	After  func(Result)
	Logger *slog.Logger // nil discards
}

// Result describes a request that ended.
type Result struct {
	Method   string // such as "/etcdserverpb.KV/Put"; "" for an unknown method
	Stream   bool
	Code     codes.Code
	Duration time.Duration
}

func (o Options) withDefaults() Options {
	o.MaxRequestBytes = cmp.Or(o.MaxRequestBytes, 4<<20)
	o.MaxStreams = cmp.Or(o.MaxStreams, 1<<20)
	o.PingMinTime = cmp.Or(o.PingMinTime, 5*time.Second)
	o.PingInterval = cmp.Or(o.PingInterval, 2*time.Hour)
	o.PingTimeout = cmp.Or(o.PingTimeout, 20*time.Second)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Limits == nil {
		o.Limits = func(string) time.Duration { return 0 }
	}
	if o.Refuse == nil {
		o.Refuse = func(net.Conn) *status.Status { return nil }
	}
	if o.Principal == nil {
		o.Principal = func(c net.Conn) auth.Principal {
			return auth.Principal{Name: "anonymous", Door: "grpc", Addr: c.RemoteAddr().String()}
		}
	}
	return o
}

// method is a registered gRPC method. Either unary or stream is set.
type method struct {
	path           string
	impl           any
	unary          *grpc.MethodDesc
	stream         *grpc.StreamDesc
	defaultTimeout time.Duration // from Options.Limits
}

// Server serves gRPC services. All services must be registered before Serve is called.
type Server struct {
	opts     Options
	log      *slog.Logger
	methods  map[string]*method
	services map[string]struct{}
	standard *standardServer // nil unless Options.Standard

	mu        sync.Mutex
	conns     map[*conn]struct{}
	listeners map[net.Listener]struct{}
	draining  bool
	wg        sync.WaitGroup // counts connections and admitEarly goroutines
}

// New returns a server without services.
func New(o Options) *Server {
	o = o.withDefaults()
	s := &Server{
		opts: o, log: o.Logger, methods: map[string]*method{}, services: map[string]struct{}{},
		conns: map[*conn]struct{}{}, listeners: map[net.Listener]struct{}{},
	}
	if o.Standard {
		s.standard = newStandard(s)
	}
	return s
}

// RegisterService implements grpc.ServiceRegistrar, for generated code.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	if s.standard != nil {
		s.standard.RegisterService(desc, impl)
	}
	s.services[desc.ServiceName] = struct{}{}
	for i := range desc.Methods {
		m := &desc.Methods[i]
		path := "/" + desc.ServiceName + "/" + m.MethodName
		s.methods[path] = &method{path: path, impl: impl, unary: m, defaultTimeout: s.opts.Limits(path)}
	}
	for i := range desc.Streams {
		m := &desc.Streams[i]
		path := "/" + desc.ServiceName + "/" + m.StreamName
		s.methods[path] = &method{path: path, impl: impl, stream: m}
	}
}

// unknownMethodMessage returns grpc-go's error message for an unregistered path.
func (s *Server) unknownMethodMessage(path string) string {
	rest, ok := strings.CutPrefix(path, "/")
	i := strings.LastIndexByte(rest, '/')
	if !ok || i < 0 {
		return fmt.Sprintf("malformed method name: %q", path)
	}
	if _, ok := s.services[rest[:i]]; !ok {
		return "unknown service " + rest[:i]
	}
	return fmt.Sprintf("unknown method %s for service %s", rest[i+1:], rest[:i])
}

// Serve accepts connections until the listener is closed or the server stops.
func (s *Server) Serve(ln net.Listener) error {
	if s.standard != nil {
		return s.standard.Serve(ln)
	}

	s.mu.Lock()
	if s.draining {
		s.mu.Unlock()
		return grpc.ErrServerStopped
	}
	s.listeners[ln] = struct{}{}
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.listeners, ln)
	}()

	for {
		nc, err := ln.Accept()
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.draining || errors.Is(err, net.ErrClosed) {
				return nil
			}
			return err
		}
		c := newConn(s, nc)
		if !s.addConn(c) {
			_ = nc.Close()
			continue
		}
		go func() {
			defer s.removeConn(c)
			c.serve()
		}()
	}
}

func (s *Server) addConn(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		return false
	}
	s.conns[c] = struct{}{}
	s.wg.Add(1)
	return true
}

func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
	s.wg.Done()
}

// Conns returns the number of open connections.
func (s *Server) Conns() int {
	if s.standard != nil {
		return int(s.standard.conns.Load())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Clients calls fn with the principal and start time of each connection. The server's lock is held during fn.
func (s *Server) Clients(fn func(p auth.Principal, since time.Time)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if principal := c.client.Load(); principal != nil {
			fn(*principal, c.since)
		}
	}
}

// Reconnect drains the connections whose principal matches, so that their clients reconnect, and returns
// their number. Running requests complete, and streams that use UntilDrain end.
func (s *Server) Reconnect(match func(p auth.Principal) bool) (drained int) {
	s.mu.Lock()
	var conns []*conn
	for c := range s.conns {
		if principal := c.client.Load(); principal != nil && match(*principal) {
			conns = append(conns, c)
		}
	}
	s.mu.Unlock()

	for _, c := range conns {
		c.drain()
	}
	return len(conns)
}

// stopAccepting closes the listeners and returns the open connections.
func (s *Server) stopAccepting() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.draining = true
	for ln := range s.listeners {
		_ = ln.Close()
	}
	return slices.Collect(maps.Keys(s.conns))
}

// GracefulStop stops accepting connections, drains the open ones, and waits for their requests to end.
func (s *Server) GracefulStop() {
	if s.standard != nil {
		s.standard.GracefulStop()
		return
	}
	for _, c := range s.stopAccepting() {
		c.drain()
	}
	s.wg.Wait()
}

// Stop closes all connections and waits for the handlers to return.
func (s *Server) Stop() {
	if s.standard != nil {
		s.standard.Stop()
		return
	}
	for _, c := range s.stopAccepting() {
		c.fail(net.ErrClosed)
	}
	s.wg.Wait()
}
