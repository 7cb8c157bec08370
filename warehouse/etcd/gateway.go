package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/warehouse/etcd/electionpb"
	"nekoq/warehouse/etcd/lockpb"
)

// gateway serves the HTTP side of the port: etcd's JSON gateway, /version, /metrics and the health
// checks. It forwards JSON requests to the gRPC server over an in-process connection.
type gateway struct {
	guard  *doors.Door
	server *http.Server
	// http2Handler serves requests over HTTP/2, which the gRPC server receives and passes on.
	http2Handler http.Handler
	conn         *grpc.ClientConn
	sockets      *webSocketProxy
	cancel       context.CancelFunc
}

// The limits of the HTTP server. There is no write timeout, because a response may be a stream.
const (
	headerTimeout  = 10 * time.Second
	requestTimeout = 30 * time.Second
	idleTimeout    = 2 * time.Minute
	maxHeaderBytes = 64 << 10
)

func newGateway(s *Door) (*gateway, error) {
	ctx, cancel := context.WithCancel(context.Background())
	// Connections get no response until the node is ready to serve, so wait long for each attempt and retry quickly.
	connectParams := grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 2, MaxDelay: time.Second},
		MinConnectTimeout: time.Minute,
	}
	conn, err := grpc.NewClient("passthrough:///etcd",
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithConnectParams(connectParams),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.splitter.dial(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<31-1), grpc.MaxCallSendMsgSize(1<<31-1)))
	if err != nil {
		cancel()
		return nil, err
	}

	g := &gateway{guard: s.deps.Door, conn: conn, cancel: cancel}
	api := runtime.NewServeMux(runtime.WithErrorHandler(writeGatewayError), runtime.WithForwardResponseOption(reserveJSONMemory),
		runtime.WithLegacyHeaderMatching(), // as in etcd, Grpc-Metadata- headers become metadata; clientHeader is one
		runtime.WithMetadata(s.certificateToken), runtime.WithMarshalerOption(runtime.MIMEWildcard, &runtime.HTTPBodyMarshaler{
			Marshaler: &runtime.JSONPb{
				MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
				UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
			},
		}))
	for _, register := range []func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error{
		gw.RegisterKVHandler, gw.RegisterWatchHandler, gw.RegisterLeaseHandler, gw.RegisterClusterHandler,
		gw.RegisterMaintenanceHandler, gw.RegisterAuthHandler, lockpb.RegisterLockHandler, electionpb.RegisterElectionHandler,
	} {
		if err := register(ctx, api, conn); err != nil {
			cancel()
			return nil, errors.Join(err, conn.Close())
		}
	}

	// Allow twice the request limit, because JSON encodes bytes as base64.
	g.sockets = &webSocketProxy{api: s.admitJSON(api), maxBytes: 2*s.cfg.MaxRequestBytes + grpcOverhead, ctx: ctx}

	mux := http.NewServeMux()
	mux.HandleFunc("/", serveNotFound)
	mux.Handle("/v3/", g.sockets)
	mux.Handle("/v3beta/", rewriteV3Beta(g.sockets))
	mux.HandleFunc("/version", serveVersion)
	mux.HandleFunc("/health", s.serveHealth)
	s.registerProbes(mux, "/livez", serializableRead)
	s.registerProbes(mux, "/readyz", dataCorruption, serializableRead, linearizableRead, nonLearner)
	if s.deps.Gatherer != nil {
		mux.Handle("/metrics", s.guardMetrics(promhttp.HandlerFor(compatGatherer{s}, promhttp.HandlerOpts{})))
	}

	rateLimited := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.serveRateLimited(mux, callerResolver{s}.ofGatewayRequest(r), w, r)
	})
	g.http2Handler = g.guard.ProtectPages(s.splitter.http.Addr(), rateLimited, rejectRequest)
	g.server = &http.Server{
		Handler:           rateLimited,
		ReadHeaderTimeout: headerTimeout, MaxHeaderBytes: maxHeaderBytes,
		ReadTimeout: requestTimeout, IdleTimeout: idleTimeout,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
	return g, nil
}

// guardMetrics rejects requests that Deps.AllowMetrics rejects.
func (s *Door) guardMetrics(next http.Handler) http.Handler {
	if s.deps.AllowMetrics == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.deps.AllowMetrics(r); err != nil {
			e := errs.From(err)
			http.Error(w, e.Message, errs.InfoOf(e.Code).Status)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// serveRateLimited rejects API requests that exceed the caller's rate limit. Paths outside /v3, such as
// health checks, are never rejected.
func (g *gateway) serveRateLimited(next http.Handler, caller *auth.Principal, w http.ResponseWriter, r *http.Request) {
	isAPI := strings.HasPrefix(r.URL.Path, "/v3")
	if _, err := doors.IdentifyRequest(w, r, caller); err != nil && isAPI {
		writeGatewayError(r.Context(), nil, nil, w, r, status.Error(codes.ResourceExhausted, errs.From(err).Message))
		return
	}

	delay := g.guard.Rates.Early(caller)
	if delay == 0 || !isAPI {
		r.Header.Set(runtime.MetadataHeaderPrefix+clientHeader, r.RemoteAddr) // overwrites any value that the client sent
		next.ServeHTTP(w, r)
		return
	}

	g.guard.Rates.CloseIfRefused(w, caller)
	w.Header().Set("Retry-After", "1")
	writeGatewayError(r.Context(), nil, nil, w, r, status.Error(codes.ResourceExhausted, g.guard.Rates.Rejection(caller).Message))
	limits.HoldBack(w, r, delay)
}

func (g *gateway) serve(ln net.Listener) error {
	if err := g.guard.ServeHTTP(g.server, ln, rejectRequest); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func (g *gateway) close() {
	g.cancel()
	_ = g.server.Close()
	g.sockets.close()
	_ = g.conn.Close()
}

// certificateToken returns metadata with a short-lived token for the user of the client's certificate.
// The gRPC server cannot see the certificate, because its client is the gateway. An Authorization header
// takes precedence.
func (s *Door) certificateToken(_ context.Context, r *http.Request) metadata.MD {
	if s.deps.CertificateUser == nil || r.Header.Get("Authorization") != "" {
		return nil
	}
	user, credential := s.deps.CertificateUser(r.TLS)
	users := s.localAuth()
	if user == "" || !users.Enabled {
		return nil
	}
	session := credentials.Session{User: user, By: credential.By, Revision: users.Revision, Until: s.clock.Now().Add(certificateTokenTTL)}
	return metadata.Pairs(rpctypes.TokenFieldNameGRPC, session.Seal(s.deps.SessionKey(users), credentials.ForDoors))
}

// certificateTokenTTL is how long a request may take from the gateway to the gRPC server.
const certificateTokenTTL = time.Minute

// serveNotFound responds with 404, except to a gRPC request over HTTP/1.1, which a proxy may have
// negotiated while the node was starting. That request gets 503 and its connection is closed, so the
// proxy reconnects and its client retries.
func serveNotFound(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 1 || !strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Connection", "close")
	http.Error(w, "gRPC requires HTTP/2: configure the proxy to offer only h2", http.StatusServiceUnavailable)
}

// rewriteV3Beta serves /v3beta/, the prefix of etcd 3.3, as an alias of /v3/. etcd 3.4 and later do the same.
func rewriteV3Beta(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		target := *r.URL
		target.Path = "/v3/" + strings.TrimPrefix(target.Path, "/v3beta/")
		target.RawPath = ""
		rewritten := *r
		rewritten.URL = &target
		h.ServeHTTP(w, &rewritten)
	})
}

// writeGatewayError writes an error response. Besides "message", it has both the "error" field of etcd up
// to 3.5 and the "details" field of 3.6.
func writeGatewayError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error) {
	var st *status.Status
	code := 0
	if h, ok := errors.AsType[*runtime.HTTPStatusError](err); ok {
		st, code = status.Convert(h.Err), h.HTTPStatus
	} else {
		st = status.Convert(err)
		code = runtime.HTTPStatusFromCode(st.Code())
	}
	writeJSON(w, code, struct {
		Error   string `json:"error"`
		Code    uint32 `json:"code"`
		Message string `json:"message"`
		Details []any  `json:"details"`
	}{st.Message(), uint32(st.Code()), st.Message(), []any{}})
}

// rejectRequest responds with PermissionDenied. It keeps the message of err, which is more specific than etcd's.
func rejectRequest(w http.ResponseWriter, r *http.Request, err error) {
	writeGatewayError(r.Context(), nil, nil, w, r, status.Error(codes.PermissionDenied, errs.From(err).Message))
}

func serveVersion(w http.ResponseWriter, r *http.Request) {
	if !requireGet(w, r) {
		return
	}
	writeJSON(w, http.StatusOK, map[string]string{"etcdserver": ServerVersion, "etcdcluster": ClusterVersion, "storage": ClusterVersion})
}

func writeJSON(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body)
}
