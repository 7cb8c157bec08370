// Package dns is the DNS listener of discovery, through which any program that can resolve a name finds
// the instances of a service.
//
// It parses names (names.go), builds records (records.go), and caches encoded responses until their
// service changes (cache.go). It stores no discovery state and needs no leader. No other package imports
// miekg/dns.
package dns

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/doors"
)

// Deps are the dependencies of a Door.
type Deps struct {
	Discovery Discovery
	// Datacenter is the name that Consul clients use for the default area, such as dc1.
	Datacenter string
	Areas      iter.Seq[string]      // the current names of all areas; nil means only the default area
	Auth       auth.Authorizer       // nil allows everything
	Admit      func() error          // fails if the node serves nothing; may be nil
	IsBehind   func() bool           // reports that the node may have missed changes; may be nil
	Door       *doors.Door           // the listener's connection and memory limits; nil means unlimited
	Clock      clock.Clock           // nil selects the system clock
	Logger     *slog.Logger          // nil discards
	Metrics    prometheus.Registerer // nil disables metrics
}

// Door is the DNS listener of one node. It is safe for concurrent use.
type Door struct {
	deps      Deps
	cfg       Config
	responder *responder
	responses [16]prometheus.Counter // by response code

	tcp, udp *dns.Server
	addr     net.Addr
	failed   chan error
	ctx      context.Context // the context of all queries; canceled by Drain or Stop
	cancel   context.CancelFunc
	wg       sync.WaitGroup
}

// New returns a listener. Call Start to open its port.
func New(d Deps, cfg Config) (*Door, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	d.Clock = cmp.Or(d.Clock, clock.System())
	if _, all := d.Auth.(auth.AllowAll); all {
		d.Auth = nil
	}
	d.Logger = cmp.Or(d.Logger, slog.New(slog.DiscardHandler))
	if d.Door == nil {
		d.Door = (*doors.Guard)(nil).Door("dns")
	}

	s := &Door{
		deps: d, cfg: cfg, responder: newResponder(cfg, d.Datacenter, d.Discovery, d.Auth, d.Clock),
		failed: make(chan error, 1),
	}
	s.responder.areas = d.Areas
	s.responder.isBehind = d.IsBehind
	s.ctx, s.cancel = context.WithCancel(context.Background())

	all := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_dns_answers_total",
		Help: "DNS responses, by response code.",
	}, []string{"rcode"})
	for code := range s.responses {
		s.responses[code] = all.WithLabelValues(cmp.Or(dns.RcodeToString[code], "other"))
	}
	if d.Metrics != nil {
		d.Metrics.MustRegister(all)
	}
	return s, nil
}

// Start opens the port for UDP and TCP. It needs no leader. Until discovery is ready, queries get
// SERVFAIL, so that clients keep their previous results.
func (s *Door) Start(context.Context) error {
	ln, udp, err := s.deps.Door.ListenBoth("naming.dns.listen", s.cfg.Listen)
	if err != nil {
		return err
	}
	s.addr = ln.Addr()

	s.tcp = &dns.Server{Listener: &limitedListener{Listener: ln, limits: s.deps.Door}, Handler: s, MaxTCPQueries: -1}
	s.udp = &dns.Server{PacketConn: udp, Handler: s, UDPSize: ednsSize, DecorateReader: s.newFastPathReader}
	for _, srv := range []*dns.Server{s.tcp, s.udp} {
		started := make(chan struct{})
		srv.NotifyStartedFunc = func() { close(started) }
		s.wg.Go(func() {
			if err := srv.ActivateAndServe(); err != nil && s.ctx.Err() == nil {
				select {
				case s.failed <- err:
				default:
				}
				if !wake.IsClosed(started) {
					close(started)
				}
			}
		})
		<-started
	}
	return nil
}

// Addr returns the listening address for UDP and TCP, or nil before Start.
func (s *Door) Addr() net.Addr { return s.addr }

// Failed returns a channel that receives the error if the listener fails.
func (s *Door) Failed() <-chan error { return s.failed }

// Drain stops accepting queries and waits for those in progress.
func (s *Door) Drain(ctx context.Context) error {
	if s.addr == nil {
		return nil
	}
	time.AfterFunc(drainTimeout, s.cancel)
	err := errors.Join(s.udp.ShutdownContext(ctx), s.tcp.ShutdownContext(ctx))
	s.cancel()
	return err
}

// drainTimeout is how long Drain waits before it cancels forwarded queries.
const drainTimeout = time.Second

// Stop cancels the remaining queries and waits for the servers that Drain has shut down.
func (s *Door) Stop(context.Context) error {
	s.cancel()
	s.wg.Wait()
	return nil
}

// buffers pools response buffers of up to 16 KiB.
var buffers = sync.Pool{New: func() any { b := make([]byte, 0, 4096); return &b }}

func (s *Door) servesNothing() bool { return s.deps.Admit != nil && s.deps.Admit() != nil }

// ServeDNS responds to one query.
func (s *Door) ServeDNS(w dns.ResponseWriter, req *dns.Msg) {
	_, tcp := w.RemoteAddr().(*net.TCPAddr)
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)

	ctx := s.ctx
	if s.responder.upstream.isEnabled() {
		ctx = withClient(ctx, w.RemoteAddr())
	}
	if s.responder.authEnabled() {
		ctx = auth.NewContext(ctx, auth.Principal{Name: auth.Anonymous, Door: "dns", Addr: w.RemoteAddr().String()})
	}
	out, handled := s.responder.appendResponse(ctx, (*buf)[:0], req, tcp)
	if !handled {
		out = s.responder.upstream.appendResponse(ctx, out, req, tcp)
	} else if s.servesNothing() { // the response may come from the cache
		out = appendError(out[:0], req, dns.RcodeServerFailure, s.deps.Admit())
	}
	if cap(out) <= 16<<10 {
		*buf = out[:0]
	}
	if len(out) < 12 {
		return
	}
	s.responses[out[3]&0xf].Inc()
	if _, err := w.Write(out); err != nil && tcp {
		_ = w.Close()
	}
}

// limitedListener accepts TCP connections that enforce the memory limits.
type limitedListener struct {
	net.Listener
	limits *doors.Door
}

func (l *limitedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &limitedConn{Conn: c, limits: l.limits}, nil
}

type limitedConn struct {
	net.Conn
	limits *doors.Door
}

// writeTimeout is how long a client may take to read a response.
const writeTimeout = 5 * time.Second

var errMemoryLimit = errors.New("the query or its response exceeds the DNS listener's memory limit")

// Read rejects oversized queries. The library reads a whole query into a buffer of the announced length,
// which a slow client could otherwise keep allocated.
func (c *limitedConn) Read(b []byte) (int, error) {
	if len(b) > ednsSize {
		return 0, errMemoryLimit
	}
	return c.Conn.Read(b)
}

// Write charges the response to the listener's memory limit until it has been written.
func (c *limitedConn) Write(b []byte) (int, error) {
	holder := doors.Holder{Share: c.limits.Memory}
	if !holder.Take(int64(len(b))) {
		return 0, errMemoryLimit
	}
	defer holder.Return(int64(len(b)))
	_ = c.Conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	return c.Conn.Write(b)
}
