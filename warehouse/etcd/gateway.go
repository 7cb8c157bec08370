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

// gateway is what the port serves beside gRPC: etcd's JSON gateway, and the paths that
// etcd answers beside it.
type gateway struct {
	door   *doors.Door
	server *http.Server
	// protected is its handler for requests over HTTP/2, which come by the server of gRPC.
	protected http.Handler
	conn      *grpc.ClientConn
	sockets   *sockets
	cancel    context.CancelFunc
}

// The limits of the HTTP server: a request must come soon, a stream may last.
const (
	headerTimeout  = 10 * time.Second
	requestTimeout = 30 * time.Second
	idleTimeout    = 2 * time.Minute
	maxHeaderBytes = 64 << 10
)

func newGateway(s *Door) (*gateway, error) {
	ctx, cancel := context.WithCancel(context.Background())
	// Until the door serves, connections get no answer; then the next one comes soon.
	patient := grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 2, MaxDelay: time.Second},
		MinConnectTimeout: time.Minute,
	}
	conn, err := grpc.NewClient("passthrough:///etcd", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithConnectParams(patient),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.split.dial(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<31-1), grpc.MaxCallSendMsgSize(1<<31-1)))
	if err != nil {
		cancel()
		return nil, err
	}

	g := &gateway{door: s.deps.Door, conn: conn, cancel: cancel}
	api := runtime.NewServeMux(runtime.WithErrorHandler(gatewayError), runtime.WithForwardResponseOption(reserveJSONMemory), runtime.WithMetadata(s.showCertificate), runtime.WithMarshalerOption(runtime.MIMEWildcard, &runtime.HTTPBodyMarshaler{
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

	// A frame holds a request in JSON, where bytes are base64.
	g.sockets = &sockets{api: s.admitJSON(api), limit: 2*s.cfg.MaxRequestBytes + grpcOverhead, ctx: ctx}

	mux := http.NewServeMux()
	mux.HandleFunc("/", unknownPath)
	mux.Handle("/v3/", g.sockets)
	mux.Handle("/v3beta/", oldPaths(g.sockets))
	mux.HandleFunc("/version", version)
	mux.HandleFunc("/health", s.serveHealth)
	s.registerProbes(mux, "/livez", serializableRead)
	s.registerProbes(mux, "/readyz", dataCorruption, serializableRead, linearizableRead, nonLearner)
	if s.deps.Gatherer != nil {
		mux.Handle("/metrics", s.guardMetrics(promhttp.HandlerFor(compatGatherer{s}, promhttp.HandlerOpts{})))
	}

	paced := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { g.servePaced(mux, w, r) })
	g.protected = g.door.ProtectPages(s.split.http.Addr(), paced, refuseRequest)
	g.server = &http.Server{
		Handler:           paced,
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

// servePaced refuses what comes too early, by the address. Health passes.
func (g *gateway) servePaced(next http.Handler, w http.ResponseWriter, r *http.Request) {
	early := g.door.Rates.Early(&auth.Principal{Name: auth.Anonymous, Door: "etcd", Addr: r.RemoteAddr})
	if early == 0 || !strings.HasPrefix(r.URL.Path, "/v3") {
		r.Header.Set(runtime.MetadataHeaderPrefix+clientHeader, r.RemoteAddr) // in place of what the client claims
		next.ServeHTTP(w, r)
		return
	}
	w.Header().Set("Retry-After", "1")
	gatewayError(r.Context(), nil, nil, w, r, status.Error(codes.ResourceExhausted, limits.Refused.Message))
	limits.HoldBack(w, r, early)
}

func (g *gateway) serve(ln net.Listener) error {
	if err := g.door.ServeHTTP(g.server, ln, refuseRequest); !errors.Is(err, http.ErrServerClosed) {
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

// showCertificate has a request count as that of the user for whom the client's certificate stands,
// since the gateway itself calls the door. What the client shows beside it is stronger.
func (s *Door) showCertificate(_ context.Context, r *http.Request) metadata.MD {
	if s.deps.CertificateUser == nil || r.Header.Get("Authorization") != "" {
		return nil
	}
	user, shown := s.deps.CertificateUser(r.TLS)
	a := s.localAuth()
	if user == "" || !a.Enabled {
		return nil
	}
	session := credentials.Session{User: user, By: shown.By, Revision: a.Revision, Until: s.clock.Now().Add(certificateSession)}
	return metadata.Pairs(rpctypes.TokenFieldNameGRPC, session.Seal(s.sessionKey(a), credentials.ForDoors))
}

// certificateSession is how long a request through the gateway may take to arrive at the door.
const certificateSession = time.Minute

// unknownPath answers 404, but not to gRPC from a proxy that got HTTP/1.1 while the node was starting.
// That proxy has to connect anew, and its client tries again after a 503.
func unknownPath(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 1 || !strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Connection", "close")
	http.Error(w, "gRPC requires HTTP/2: configure the proxy to offer only h2", http.StatusServiceUnavailable)
}

// oldPaths serves the prefix of etcd 3.3, as etcd 3.4 and later do.
func oldPaths(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		to := *r.URL
		to.Path = "/v3/" + strings.TrimPrefix(to.Path, "/v3beta/")
		to.RawPath = ""
		again := *r
		again.URL = &to
		h.ServeHTTP(w, &again)
	})
}

// gatewayError is the body of an error: that of etcd up to 3.5, with error beside
// message, and of 3.6, with details.
func gatewayError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error) {
	var st *status.Status
	code := 0
	if h, ok := errors.AsType[*runtime.HTTPStatusError](err); ok {
		st, code = status.Convert(h.Err), h.HTTPStatus
	} else {
		st = status.Convert(err)
		code = runtime.HTTPStatusFromCode(st.Code())
	}
	answer(w, code, struct {
		Error   string `json:"error"`
		Code    uint32 `json:"code"`
		Message string `json:"message"`
		Details []any  `json:"details"`
	}{st.Message(), uint32(st.Code()), st.Message(), []any{}})
}

// refuseRequest keeps the words of the error, which say more than etcd's.
func refuseRequest(w http.ResponseWriter, r *http.Request, err error) {
	gatewayError(r.Context(), nil, nil, w, r, status.Error(codes.PermissionDenied, errs.From(err).Message))
}

func version(w http.ResponseWriter, r *http.Request) {
	if !requireGet(w, r) {
		return
	}
	answer(w, http.StatusOK, map[string]string{"etcdserver": ServerVersion, "etcdcluster": ClusterVersion, "storage": ClusterVersion})
}

func answer(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body)
}
