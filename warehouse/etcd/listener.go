package etcd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/grpcserver"
	"nekoq/services/limits"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse"
	"nekoq/warehouse/etcd/electionpb"
	"nekoq/warehouse/etcd/internal/table"
	"nekoq/warehouse/etcd/lockpb"
)

// The etcd versions that the listener reports. Clients disable features below 3.4.31 and 3.5.13. They
// detect RangeStream by calling it, and not by the version.
const (
	ServerVersion       = "3.6.5"
	ClusterVersion      = "3.6.0"
	clusterMinorVersion = "3.6" // returned by Downgrade
)

// grpcOverhead is the number of bytes by which a gRPC message may exceed Config.MaxRequestBytes.
const grpcOverhead = 512 << 10

// Register declares the listener's tables and commands.
func Register(reg *state.Registry) { table.Register(reg) }

// Cluster is the part of the membership service that the listener uses.
type Cluster interface {
	// Members returns the nodes in this node's state, without a network call. The result is at least as
	// recent as any view that was taken before.
	Members() []peerapi.Member
	Remove(ctx context.Context, r peerapi.RemoveRequest) (peerapi.Done, error)
	Promote(ctx context.Context, r peerapi.PromoteRequest) (peerapi.Done, error)
	Transfer(ctx context.Context, r peerapi.TransferRequest) (peerapi.Done, error)
}

// Machine is the part of this node's state machine that the listener uses.
type Machine interface {
	Applied() (index, term uint64)
}

// Deps holds the dependencies of a Door.
type Deps struct {
	Store   warehouse.Store
	Replica replica.Replica
	Machine Machine
	Cluster Cluster
	Auth    auth.Authorizer
	// Witness records denials, and reads of users and snapshots, in the audit log. It may be nil.
	Witness auth.Witness
	// CertificateUser returns the user that a client certificate identifies, or "". If it is nil,
	// certificates do not authenticate users.
	CertificateUser func(*tls.ConnectionState) (string, auth.Shown)
	// Passwords serializes password hashing across all listeners. If it is nil, the listener uses its own queue.
	Passwords *credentials.Passwords
	// SessionKey decrypts the key that signs login tokens, and NewSessionKey returns the stored form of a new one.
	// Authentication needs both.
	SessionKey    func(*accesstable.Directory) []byte
	NewSessionKey func() ([]byte, error)
	// CheckKey verifies a key's secret and returns its service account. If it is nil, service accounts cannot log in.
	CheckKey func(ctx context.Context, key, secret, addr string) (account string, err error)
	// AllowMetrics authorizes a request for /metrics; nil allows all.
	AllowMetrics func(*http.Request) error
	// ClusterID returns the cluster's ID, or "" while it is unknown.
	ClusterID func() string
	// Advertise is the host:port that the member list shows for this node. The default is the listen address.
	Advertise string
	// TLS selects https:// for the advertised URL.
	TLS bool
	// Admit returns an error while the node accepts no new requests. It may be nil.
	Admit func() error
	// Alone is true for a LocalSwitch, to which no members can be added.
	Alone bool
	// Scratch is the directory for snapshot files; the default is the system's temporary directory. Room,
	// if not nil, returns an error if its disk has no space for that many more bytes.
	Scratch string
	Room    func(bytes int64) error
	Disk    *disk.Account // nil means no limit
	// FullNodes returns the nodes whose lack of disk space makes writes through this node fail. It may be nil.
	FullNodes func() []string
	// InProcess disables the port, so that clients can connect only through Dial.
	InProcess bool
	Door      *doors.Door           // the connection, memory and rate limits; nil means none
	Clock     clock.Clock           // nil selects the system clock
	Logger    *slog.Logger          // nil discards the log
	Metrics   prometheus.Registerer // may be nil
	Gatherer  prometheus.Gatherer   // the source of /metrics; nil disables that path
}

// Door is the etcd listener of one node. It implements all of etcd's gRPC services.
type Door struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedAuthServer
	lockpb.UnimplementedLockServer
	electionpb.UnimplementedElectionServer

	deps           Deps
	cfg            Config
	store          warehouse.Store
	strictStreams  strictStreams
	clock          clock.Clock
	log            *slog.Logger
	metrics        *metrics
	memberIDCache  atomic.Pointer[cachedMemberID]
	clusterIDCache atomic.Uint64 // 0 while unknown

	grpc     *grpcserver.Server
	health   *health.Server
	splitter *splitter
	serving  atomic.Bool
	gateway  *gateway
	failed   chan error

	snapshots chan struct{} // a semaphore for the snapshots in progress

	ctx    context.Context // the parent of all background work; cancelled by Drain or Stop
	cancel context.CancelFunc
	wg     sync.WaitGroup

	logins loginCache
}

// New returns a listener. Start opens its port.
func New(d Deps, cfg Config) (*Door, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}

	d.Clock = cmp.Or(d.Clock, clock.System())
	d.Logger = cmp.Or(d.Logger, slog.New(slog.DiscardHandler))
	d.Auth = cmp.Or[auth.Authorizer](d.Auth, auth.AllowAll{})
	d.Passwords = cmp.Or(d.Passwords, credentials.NewPasswords(32))
	d.Door = cmp.Or(d.Door, (*doors.Guard)(nil).Door("etcd"))

	s := &Door{
		deps: d, cfg: cfg, store: d.Store, clock: d.Clock, log: d.Logger,
		failed: make(chan error, 1), snapshots: make(chan struct{}, maxSnapshots),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())

	s.metrics = newMetrics(d.Metrics)
	s.grpc = grpcserver.New(s.options())
	s.health = health.NewServer()
	s.registerServices()
	return s, nil
}

func (s *Door) options() grpcserver.Options {
	return grpcserver.Options{
		Standard:        s.cfg.GRPCGo,
		MaxRequestBytes: int(s.cfg.MaxRequestBytes + grpcOverhead),
		MaxStreams:      uint32(s.cfg.MaxConcurrentStreams),
		PingMinTime:     s.cfg.KeepaliveMinTime,
		PingInterval:    s.cfg.KeepaliveInterval,
		PingTimeout:     s.cfg.KeepaliveTimeout,
		Principal:       s.connPrincipal,
		Refuse: func(c net.Conn) *status.Status {
			if err := doors.CheckTLS(c); err != nil {
				return status.New(codes.FailedPrecondition, "etcdserver: "+errs.From(err).Message)
			}
			return nil
		},
		HTTP:     http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.gateway.http2Handler.ServeHTTP(w, r) }),
		TLSState: doors.TLSState,

		Room:     s.deps.Door.Memory,
		Requests: s.deps.Door.Requests,
		Caller:   s.rateLimiterFor,
		Admit:    s.requireLogin,
		Check:    s.checkMessage,
		Decode:   decodeFast,
		Encode:   encodeFast,
		Limits:   s.defaultTimeout,
		After:    s.metrics.recordRequest,
		Logger:   s.log,
	}
}

// connPrincipal returns the principal of a connection, which is anonymous unless the client certificate
// identifies a user.
func (s *Door) connPrincipal(c net.Conn) auth.Principal {
	p := auth.Principal{Name: auth.Anonymous, Door: "etcd", Addr: c.RemoteAddr().String()}
	if s.deps.CertificateUser != nil {
		user, credential := s.deps.CertificateUser(doors.TLSState(c))
		p.Name, p.Shown = cmp.Or(user, p.Name), credential
	}
	return p
}

// rateLimiterFor returns the rate limiter of a request's caller. It returns nil for in-process
// connections: the JSON gateway shares one among all its clients, and has already applied their limits.
func (s *Door) rateLimiterFor(p auth.Principal, token string) *limits.Caller {
	if _, _, err := net.SplitHostPort(p.Addr); err != nil {
		return nil
	}
	return s.deps.Door.Rates.Of(callerResolver{s}.withUserOf(p, token))
}

// defaultTimeout returns the timeout of a request without a client deadline, or 0 for none. Only key and
// lease requests have one, because others, such as Lock, may legitimately wait.
func (s *Door) defaultTimeout(method string) time.Duration {
	if (strings.HasPrefix(method, "/etcdserverpb.KV/") && method != pb.KV_Compact_FullMethodName) ||
		strings.HasPrefix(method, "/etcdserverpb.Lease/") {
		return s.cfg.RequestTimeout
	}
	return 0
}

func (s *Door) registerServices() {
	pb.RegisterKVServer(s.grpc, s)
	pb.RegisterWatchServer(s.grpc, s)
	pb.RegisterLeaseServer(s.grpc, s)
	pb.RegisterClusterServer(s.grpc, s)
	pb.RegisterMaintenanceServer(s.grpc, s)
	pb.RegisterAuthServer(s.grpc, s)
	lockpb.RegisterLockServer(s.grpc, s)
	electionpb.RegisterElectionServer(s.grpc, s)
	healthpb.RegisterHealthServer(s.grpc, s.health)
}

// Start opens the port. Health and metrics are served at once, requests as soon as this
// node has caught up with its cluster.
func (s *Door) Start(context.Context) error {
	var ln net.Listener
	if !s.deps.InProcess {
		var err error
		if ln, err = s.deps.Door.ListenToAll("warehouse.etcd.listen", s.cfg.Listen); err != nil {
			return err
		}
	}

	s.splitter = newSplitter(ln)
	gw, err := newGateway(s)
	if err != nil {
		return errors.Join(err, s.splitter.Close())
	}
	s.gateway = gw

	s.wg.Go(func() { s.reportFailure(s.splitter.serve()) })
	s.wg.Go(func() {
		if !s.awaitCluster() {
			return
		}
		// Proxies offer both HTTP/1.1 and HTTP/2 for gRPC, so prefer HTTP/2. curl offers both too, and
		// grpc-go's server would reject its requests, so GRPCGo is the exception.
		if tlsListener, ok := ln.(interface{ PreferHTTP2() }); ok && !s.cfg.GRPCGo {
			tlsListener.PreferHTTP2()
		}
		s.serving.Store(true)
		s.reportFailure(s.grpc.Serve(s.splitter.grpc))
	})
	s.wg.Go(func() { s.reportFailure(gw.serve(s.splitter.http)) })
	s.wg.Go(s.countLeaderChanges)
	s.wg.Go(func() { s.strictStreams.run(s.ctx, s.clock, s.deps.Replica) })
	if !s.deps.InProcess {
		s.wg.Go(s.announceLoop)
	}
	return nil
}

// Ready returns nil once the listener serves requests.
func (s *Door) Ready(context.Context) error {
	if !s.serving.Load() && !s.deps.Alone {
		return errs.New(errs.Unavailable, "the etcd listener waits until this node has caught up with its cluster")
	}
	return nil
}

// startPollInterval is how often a starting node checks whether it can serve requests.
const startPollInterval = 5 * time.Millisecond

// awaitCluster waits until this node knows its cluster ID and member ID, and has applied all acknowledged
// writes. Every response header has the two IDs and the revision, so an earlier response could contradict
// what clients saw before a restart. It returns false if the listener is stopped first.
func (s *Door) awaitCluster() bool {
	for !s.inCluster() {
		if !sleep.On(s.ctx, s.clock, startPollInterval) {
			return false
		}
	}
	return true
}

func (s *Door) inCluster() bool {
	v, _, err := s.deps.Replica.View(s.ctx, replica.Linearizable)
	if err != nil {
		return false
	}
	defer v.Release()
	_, member := findMemberID(s.clusterMembers(rosterInView(v)), s.deps.Replica.NodeID())
	return member && s.clusterID() != 0
}

// reportFailure sends a fatal error to the Failed channel. It ignores errors that a shutdown causes.
func (s *Door) reportFailure(err error) {
	if err == nil || s.ctx.Err() != nil || errors.Is(err, net.ErrClosed) || errors.Is(err, grpc.ErrServerStopped) {
		return
	}
	select {
	case s.failed <- err:
	default:
	}
}

// Clients calls fn with the principal and the start time of each gRPC connection.
func (s *Door) Clients(fn func(p auth.Principal, since time.Time)) { s.grpc.Clients(fn) }

// Reconnect makes the clients selected by match reconnect, and returns their number.
func (s *Door) Reconnect(match func(p auth.Principal) bool) int { return s.grpc.Reconnect(match) }

// Failed returns a channel that receives the error if the listener fails.
func (s *Door) Failed() <-chan error { return s.failed }

// Addr returns the listen address, or nil if no port is open.
func (s *Door) Addr() net.Addr {
	if s.splitter == nil || s.splitter.ln == nil {
		return nil
	}
	return s.splitter.ln.Addr()
}

// Dial opens an in-process connection to the listener.
func (s *Door) Dial(ctx context.Context) (net.Conn, error) { return s.splitter.dial(ctx) }

// Drain stops accepting connections, and waits for running requests until ctx ends. It cancels
// long-lived streams, which would never finish.
func (s *Door) Drain(ctx context.Context) error {
	if s.splitter == nil {
		return nil
	}
	s.health.Shutdown()
	s.cancel()
	err := s.splitter.Close()

	done := make(chan struct{})
	go func() {
		defer close(done)
		s.grpc.GracefulStop()
	}()

	if !wake.Wait(ctx, done) {
		s.grpc.Stop()
	}
	<-done
	s.gateway.close()
	return err
}

// Stop drains the listener if that has not been done, and waits for its goroutines.
func (s *Door) Stop(ctx context.Context) error {
	if s.splitter == nil {
		s.cancel()
		return nil
	}
	if s.ctx.Err() == nil {
		_ = s.Drain(ctx)
	}
	s.wg.Wait()
	return nil
}

// clientURL returns the URL at which clients reach this listener, or "" if it has no address. It replaces
// port 0 with the bound port, and a wildcard host with an address of this machine.
func (s *Door) clientURL() string {
	addr := s.deps.Advertise
	if host, port, err := net.SplitHostPort(addr); addr == "" || err != nil || port == "0" {
		addr = ""
		if a := s.Addr(); a != nil {
			addr = a.String()
			if host != "" && err == nil {
				_, boundPort, _ := net.SplitHostPort(addr)
				addr = net.JoinHostPort(host, boundPort)
			}
		}
	}
	if addr == "" {
		return ""
	}

	if h, p, err := net.SplitHostPort(addr); err == nil {
		if ip := net.ParseIP(strings.Trim(h, "[]")); h == "" || (ip != nil && ip.IsUnspecified()) {
			addr = net.JoinHostPort(reachableIP(), p)
		}
	}

	if s.deps.TLS {
		return "https://" + addr
	}
	return "http://" + addr
}
