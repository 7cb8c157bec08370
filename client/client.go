// Package client is the Go SDK of NekoQ: one Client over the native door of one
// or several servers.
//
// It owns the choice of a live endpoint, the default deadline, retries, and the
// client session that makes a retried write take effect once. A Client and
// everything it gives out is safe for concurrent use, unless its doc says
// otherwise. Programs import it; nothing of the server does. It depends only on
// services/wire, services/errs, services/command (the request id) and the api
// packages of the services.
//
// Every error is an *errs.Error. Three codes tell what became of a write that
// got no answer: unavailable and no_leader mean that nothing was done, and
// outcome_unknown that it may have been. After canceled, which is the caller's
// own doing, it may have been too.
package client

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/errs"
	"nekoq/services/wire"
)

// Config says where the servers are and how patient to be. Only Endpoints is
// needed; zero values take the defaults.
type Config struct {
	// Endpoints are host:port of native doors, or tls://host:port for those that speak TLS. Any node
	// answers any request.
	Endpoints []string
	// Timeout is the deadline of a request whose context has none. Default 5 s.
	Timeout time.Duration
	// Dialer replaces TCP, for a tunnel or a server in this process.
	Dialer func(ctx context.Context, endpoint string) (net.Conn, error)
	// TLS, when set, secures the connections: RootCAs are the authorities of the servers, and
	// Certificates may say who this is. With tls:// in Endpoints it may be nil, which trusts the
	// authorities of the system.
	TLS *tls.Config
	// Token says who this is: a token, a session, or as the HTTP header Authorization has it
	// ("Basic " with base64 of user:password).
	Token string
	// Name names the program in the server's log.
	Name string
	// ConnsPerEndpoint is how many connections share the requests to one
	// server. Default 1, which measures best: more requests share each system
	// call.
	ConnsPerEndpoint int
	// Spread sends requests to all live endpoints in turn. By default a client
	// keeps to one: the leader of a cluster, which it follows.
	Spread bool
	// AnyNode keeps to one node picked at random while it is well, wherever the
	// leader is: many clients that read much then share the nodes.
	AnyNode bool
	// FailFast gives up when every endpoint has failed once, instead of
	// trying on until the deadline; right for a command line. A write whose answer
	// is lost is not sent again, so it needs no client session. A server that asks for
	// a new connection gets one more attempt.
	FailFast bool
	// NoDiscovery keeps to Endpoints. By default the other nodes that a server
	// names are tried too, after those of Endpoints.
	NoDiscovery bool
	// DialTimeout bounds one attempt to connect. Default 2 s.
	DialTimeout time.Duration
	// BackoffMin and BackoffMax bound the pause before a failed endpoint is
	// tried again, which doubles with each failure. Defaults 50 ms and 2 s.
	BackoffMin, BackoffMax time.Duration
	// MaxFrameBytes bounds one request or answer. Default 16 MiB.
	MaxFrameBytes int64
	// Logger hears of endpoints that fail and return. Default: silence.
	Logger *slog.Logger
	// OnNewGenerator hears of each generator that a request for ids of this client has
	// made, since there was none of that name: it may be mistyped. Default: a warning
	// to Logger.
	OnNewGenerator func(name, kind string)
	// OnPart takes the part of a list that this client may see, and hears each time that it is one.
	// Without it such a list is forbidden: a program could take what is missing for deleted.
	OnPart func(operation string)
	// Naming is about discovery.
	Naming NamingConfig
}

func (c *Config) setDefaults() {
	def(&c.Timeout, 5*time.Second)
	def(&c.ConnsPerEndpoint, 1)
	def(&c.DialTimeout, 2*time.Second)
	def(&c.BackoffMin, 50*time.Millisecond)
	def(&c.BackoffMax, 2*time.Second)
	def(&c.MaxFrameBytes, wire.DefaultLimits().MaxFrameBytes)

	if c.Name == "" {
		c.Name = "go-client"
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.OnNewGenerator == nil {
		c.OnNewGenerator = func(name, kind string) {
			c.Logger.Warn("the generator did not exist and was created; check that its name is correct", "generator", name, "kind", kind)
		}
	}
	if c.Dialer == nil {
		c.Dialer = func(ctx context.Context, endpoint string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", endpoint)
		}
	}
}

func def[T int | int64 | time.Duration](v *T, d T) {
	if *v == 0 {
		*v = d
	}
}

func (c *Config) validate() error {
	switch {
	case len(c.Endpoints) == 0:
		return errs.Invalid("Endpoints", "", "at least one host:port")
	case c.Timeout < 0:
		return errs.Invalid("Timeout", c.Timeout, "a positive duration")
	case c.ConnsPerEndpoint < 0 || c.ConnsPerEndpoint > 64:
		return errs.Invalid("ConnsPerEndpoint", c.ConnsPerEndpoint, "1 to 64")
	case c.DialTimeout < 0:
		return errs.Invalid("DialTimeout", c.DialTimeout, "a positive duration")
	case c.BackoffMin < 0:
		return errs.Invalid("BackoffMin", c.BackoffMin, "a positive duration")
	case c.BackoffMax < 0:
		return errs.Invalid("BackoffMax", c.BackoffMax, "a positive duration")
	case c.Naming.UnhealthyAfter < 0 || c.Naming.RemoveAfter < 0:
		return errs.New(errs.InvalidArgument, "Naming: UnhealthyAfter and RemoveAfter are %s and %s: want positive durations", c.Naming.UnhealthyAfter, c.Naming.RemoveAfter)
	}

	for _, e := range c.Endpoints {
		if _, _, err := net.SplitHostPort(e); err != nil && c.Dialer == nil {
			return errs.Invalid("Endpoints", e, "host:port")
		}
	}
	return nil
}

// Client talks to a NekoQ server or cluster.
type Client struct {
	cfg  Config
	pool *pool
	sess sessions

	kinds sync.Map // of generators, by name; see Numgen

	registrar *registrar
	lookups   *lookups
	publisher *publisher

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	closed atomic.Bool
	mu     sync.Mutex     // orders spawn and Close
	wg     sync.WaitGroup // dials and session openings under way
}

// New makes a client. It dials lazily: no server needs to be up yet.
func New(cfg Config) (*Client, error) {
	if err := errors.Join(cfg.takeSchemes(), cfg.validate()); err != nil {
		return nil, errs.From(err)
	}
	discovery := cfg.Dialer == nil && !cfg.NoDiscovery
	cfg.setDefaults()
	cfg.keepSessions()
	c := &Client{cfg: cfg}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.pool = newPool(c, cfg.Endpoints, discovery)
	c.registrar, c.lookups = newRegistrar(c), &lookups{c: c, all: map[string]*lookup{}}
	c.publisher = &publisher{c: c, lanes: map[laneKey]*lane{}}
	return c, nil
}

// Close ends the client and its sessions, and deregisters its instances; calls under way fail with
// canceled.
func (c *Client) Close() error {
	if !c.cfg.Naming.KeepOnClose {
		c.registrar.withdraw()
	}
	c.mu.Lock()
	first := !c.closed.Swap(true)
	c.mu.Unlock()

	if first {
		c.sess.sayGoodbye(c.pool)
	}
	c.cancel()
	c.pool.close()
	c.wg.Wait()
	return nil
}

// spawn runs f, which Close waits for; false if the client is closed.
func (c *Client) spawn(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed.Load() {
		return false
	}
	c.wg.Go(f)
	return true
}

var errClosed = errs.New(errs.Canceled, "the client is closed")

// Ping asks a server whether it answers.
func (c *Client) Ping(ctx context.Context) error {
	_, err := c.read(ctx, wire.MethodPing, nil)
	return err
}

// Server gives what the server in use says of itself, after connecting if need
// be.
func (c *Client) Server(ctx context.Context) (wire.ServerInfo, error) {
	if err := c.Ping(ctx); err != nil {
		return wire.ServerInfo{}, err
	}
	return c.pool.info(), nil
}

// read sends a request that changes nothing: retried on another endpoint
// until the deadline.
func (c *Client) read(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	t := trial{c: c, r: wire.Request{Method: m, Payload: req}}
	return t.run(ctx)
}

// readLarge is read for what may answer much. When its connection breaks it is not retried:
// a request that takes a server's memory would end one server after the other.
func (c *Client) readLarge(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	t := trial{c: c, r: wire.Request{Method: m, Payload: req}, large: true}
	return t.run(ctx)
}

// write sends a request that changes state, under a request id, so that a
// retry takes effect once; with FailFast without one, and never again once it may have
// taken effect.
func (c *Client) write(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	t := trial{c: c, r: wire.Request{Method: m, Payload: req}, write: true}
	return t.runInSession(ctx)
}

// runInSession is run with a request id, by which the servers know a repetition.
func (t *trial) runInSession(ctx context.Context) ([]byte, error) {
	c := t.c
	if c.cfg.FailFast {
		return t.run(ctx)
	}

	t.bound(ctx)
	for attempt := 1; ; attempt++ {
		s, id, err := c.sess.take(ctx, c, t.r.Deadline)
		if err != nil {
			return nil, err
		}
		t.r.RequestID, t.sess = id, s
		out, err := t.run(ctx)
		s.finish(id.Seq)
		if permissionsChanged(err) && attempt < maxPermissionAttempts {
			t.doubt = false // nothing was written; the session stores this error, so only a new ID gets past it
			continue
		}
		if !errs.Has(err, errs.SessionExpired) {
			return out, err
		}
		c.sess.drop(s)
		if t.doubt {
			return nil, errs.New(errs.OutcomeUnknown,
				"the write was sent, but its outcome is unknown because the client session has expired; read the data to find out").Wrap(err)
		}
		// Refused before anything was done: another session may carry it.
		if t.expired++; t.expired > 2 {
			return nil, err
		}
	}
}

const maxPermissionAttempts = 5

// permissionsChanged reports whether a write was rejected only because some user, role or key changed
// between its authorisation and its turn in the log.
func permissionsChanged(err error) bool {
	if !errs.Has(err, errs.Conflict) {
		return false
	}
	details := errs.From(err).Details
	return len(details) > 0 && details[0].Field == "auth_revision"
}
