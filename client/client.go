// Package client is the Go SDK for NekoQ.
//
// A [Client] connects to the client port of one or more servers. It finds the leader, fails over between
// nodes and retries requests. Create one and share it:
//
//	c, err := client.New(client.Config{Endpoints: []string{"127.0.0.1:9313"}})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	_, err = c.KV().Put(ctx, "greeting", []byte("hello"))
//
// A Client and the values that it returns are safe for concurrent use unless their documentation says
// otherwise. For tests, package services/localswitch runs a server inside the process.
//
// # Services
//
//   - Keys and coordination: [KV], [Leases], [Locks], [Elections]
//   - Configuration: [Conf], [Areas]
//   - Service discovery: [Naming], and package balance for load balancing
//   - Messaging, jobs and IDs: [MQ], [Jobs], [Numgen]
//   - Hosts and deployment: [Hosts], [Apps], [Packages]
//   - Data pipelines and monitoring: [Pipelines], [Traces], [Alerts]
//
// [Client.Transact] combines writes to several services atomically. [Call] and [Watch] run any operation
// that a service's api package declares.
//
// # Errors and retries
//
// A request is retried until its context's deadline, or for Config.Timeout if there is none. Writes carry
// a request ID, so a retried write takes effect only once.
//
// Errors are of type [*errs.Error]; test their code with [errs.Has]. If a write fails with unavailable or
// no_leader, it had no effect. After outcome_unknown or canceled, it may have taken effect.
package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/syncmap"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// Config configures a [Client]. Only Endpoints is required; zero values select the defaults.
type Config struct {
	// Endpoints lists the servers' client ports as host:port, or tls://host:port for TLS. Any node can
	// serve any request. A name with several addresses counts as one endpoint for each, and the client
	// follows changes of its records.
	Endpoints []string
	// Timeout limits a request whose context has no deadline. Default 5 s.
	Timeout time.Duration
	// Dialer replaces the TCP dialer, for example with a tunnel or an in-process server. Setting it
	// implies NoDiscovery. It gets each endpoint as it is listed, so it must resolve names itself.
	Dialer func(ctx context.Context, endpoint string) (net.Conn, error)
	// TLS enables TLS if it is set. RootCAs verify the servers, and Certificates can authenticate this
	// client. If Endpoints have the prefix tls:// and TLS is nil, the system's CAs are trusted.
	TLS *tls.Config
	// Token authenticates the client. It is a token, a login session, or the value of an HTTP
	// Authorization header, such as "Basic " followed by user:password in base64.
	Token string
	// Name identifies the program in the server's log. Default "go-client".
	Name string
	// ConnsPerEndpoint is the number of connections to each server. The default of 1 is the fastest in
	// benchmarks, because more requests share each system call.
	ConnsPerEndpoint int
	// Spread sends requests to all live endpoints round-robin. By default a client uses only the
	// cluster's current leader, or one read replica if Endpoints names those.
	Spread bool
	// AnyNode uses one randomly chosen node for as long as it is healthy, instead of the leader. This
	// distributes many read-heavy clients over the nodes.
	AnyNode bool
	// FailFast gives up when every endpoint has failed once, instead of retrying until the deadline. It
	// suits command-line tools. A write whose response is lost is not retried, so no client session is
	// opened. A server that asks the client to reconnect gets one more attempt.
	FailFast bool
	// NoDiscovery restricts the client to Endpoints. By default it also tries the other nodes that a
	// server advertises.
	NoDiscovery bool
	// DialTimeout limits one connection attempt. Default 2 s.
	DialTimeout time.Duration
	// BackoffMin and BackoffMax bound the delay before a failed endpoint is retried. The delay doubles
	// with each failure. Defaults 50 ms and 2 s.
	BackoffMin, BackoffMax time.Duration
	// MaxFrameBytes limits the size of one request or response. Default 32 MiB.
	MaxFrameBytes int64
	// Logger receives background events, such as endpoints that fail and recover. By default only panics of
	// handlers, unrouted messages, denials and servers that are behind are logged, to [slog.Default].
	Logger *slog.Logger
	// OnNewGenerator is called when a request for IDs has implicitly created its generator, which may
	// mean that the name is mistyped. The default logs a warning.
	OnNewGenerator func(name, kind string)
	// OnUnrouted is called for each published message that reached no queue; see also Published.Unrouted. key is
	// empty for a prepared message. The default logs a warning, at most once a minute for each topic.
	OnUnrouted func(topic, key string)
	// OnDenied is called, perhaps concurrently, whenever a server denies the background work of a registration, session,
	// configuration listener, consumer or worker; see [IsDenied]. The default logs a warning, at most once a minute for each reason.
	OnDenied func(err error)
	// OnBehind is called when reads or watches begin to use a server that has no leader or lags far behind it,
	// because no other is current. They may then miss changes. It must not block. The default logs a warning.
	OnBehind func(endpoint string)
	// OnPartialList, if set, makes the client accept lists that the server has filtered by the caller's
	// permissions, and is called for each of them. If it is nil, such a list fails with the code
	// forbidden, because a program could mistake the hidden items for deleted ones.
	OnPartialList func(operation string)
	// Naming configures service discovery.
	Naming NamingConfig
}

func (c *Config) setDefaults() {
	c.Timeout = cmp.Or(c.Timeout, 5*time.Second)
	c.ConnsPerEndpoint = cmp.Or(c.ConnsPerEndpoint, 1)
	c.DialTimeout = cmp.Or(c.DialTimeout, 2*time.Second)
	c.BackoffMin = cmp.Or(c.BackoffMin, 50*time.Millisecond)
	c.BackoffMax = cmp.Or(c.BackoffMax, 2*time.Second)
	c.MaxFrameBytes = cmp.Or(c.MaxFrameBytes, wire.LargeFrameBytes)

	c.Name = cmp.Or(c.Name, "go-client")
	c.Logger = cmp.Or(c.Logger, noLogger)
	if c.OnUnrouted == nil {
		c.OnUnrouted = c.newUnroutedLog()
	}
	if c.OnBehind == nil {
		c.OnBehind = func(endpoint string) {
			c.faultLogger().Warn("results may be out of date: the server has no leader or is behind, and no other is current", "endpoint", endpoint)
		}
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

// noLogger is the default of Config.Logger.
var noLogger = slog.New(slog.DiscardHandler)

// faultLogger returns the logger for faults that must be visible even if the application has set none.
func (c *Config) faultLogger() *slog.Logger {
	if c.Logger == noLogger {
		return slog.Default()
	}
	return c.Logger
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
		return errs.New(errs.InvalidArgument, "Naming: UnhealthyAfter and RemoveAfter are %s and %s: want positive durations",
			c.Naming.UnhealthyAfter, c.Naming.RemoveAfter)
	}

	for _, e := range c.Endpoints {
		if _, _, err := net.SplitHostPort(e); err != nil && c.Dialer == nil {
			return errs.Invalid("Endpoints", e, "host:port")
		}
	}
	return nil
}

// Client is a client of a NekoQ server or cluster. Create one with [New].
type Client struct {
	cfg  Config
	pool *pool
	sess sessions

	generatorKinds syncmap.Map // generator name -> idgen.Kind; see Numgen.Packed
	denialLog      logLimit

	registrar *registrar
	lookups   *lookups
	publisher *publisher

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	closed atomic.Bool
	mu     sync.Mutex     // serializes spawn and Close
	wg     sync.WaitGroup // goroutines started by spawn
}

// New returns a client. It connects on first use, so no server needs to be running yet.
func New(cfg Config) (*Client, error) {
	if err := errors.Join(cfg.stripSchemes(), cfg.validate()); err != nil {
		return nil, errs.From(err)
	}
	dialsTCP := cfg.Dialer == nil
	cfg.setDefaults()
	cfg.tuneTLS()
	c := &Client{cfg: cfg, generatorKinds: syncmap.New()}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.pool = newPool(c, cfg.Endpoints, dialsTCP)
	c.registrar, c.lookups = newRegistrar(c), &lookups{c: c, byKey: map[string]*lookup{}}
	c.publisher = &publisher{c: c, lanes: map[laneKey]*lane{}}
	return c, nil
}

// Close deregisters the client's service instances, and closes its sessions and connections. Calls in
// flight fail with the code canceled.
func (c *Client) Close() error {
	if !c.cfg.Naming.KeepOnClose {
		c.registrar.deregisterAll()
	}
	c.mu.Lock()
	first := !c.closed.Swap(true)
	c.mu.Unlock()

	if first {
		c.sess.closeAll(c.pool)
	}
	c.cancel()
	c.pool.close()
	c.wg.Wait()
	return nil
}

// spawn runs f in a goroutine that Close waits for. If the client is closed, it returns false and does not run f.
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

// Ping checks that a server responds.
func (c *Client) Ping(ctx context.Context) error {
	_, err := c.read(ctx, wire.MethodPing, nil)
	return err
}

// Server returns information about the current server, connecting first if necessary.
func (c *Client) Server(ctx context.Context) (wire.ServerInfo, error) {
	if err := c.Ping(ctx); err != nil {
		return wire.ServerInfo{}, err
	}
	return c.pool.info(), nil
}

// read sends a request that is safe to repeat. It retries on other endpoints until the deadline.
func (c *Client) read(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	r := retrier{c: c, req: wire.Request{Method: m, Payload: req}, avoidsBehind: m >= firstServiceMethod}
	return r.run(ctx)
}

// readLarge is read for requests that may have a large response. It does not retry if the connection
// breaks, because a request that exhausts a server's memory would crash one server after another.
func (c *Client) readLarge(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	r := retrier{c: c, req: wire.Request{Method: m, Payload: req}, large: true, avoidsBehind: m >= firstServiceMethod}
	return r.run(ctx)
}

// askResponders is read for a request to responders, who would handle a retry a second time.
func (c *Client) askResponders(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	r := retrier{c: c, req: wire.Request{Method: m, Payload: req}, takesEffectEachTime: true, avoidsBehind: true}
	return r.run(ctx)
}

// write sends a request that changes state. It carries a request ID, so a retry takes effect only once.
// With FailFast there is no ID, and the write is not retried once it may have taken effect.
func (c *Client) write(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	r := retrier{c: c, req: wire.Request{Method: m, Payload: req}, write: true}
	return r.runInSession(ctx)
}

// writeOnce sends a change that can have no request ID, such as a purge. It is not retried once it may have taken
// effect, because the retry would act on newer messages too, and count only those.
func (c *Client) writeOnce(ctx context.Context, m wire.Method, req []byte) ([]byte, error) {
	r := retrier{c: c, req: wire.Request{Method: m, Payload: req}, write: true}
	return r.run(ctx)
}

// runInSession is like run, but attaches a request ID with which the servers deduplicate retries.
func (r *retrier) runInSession(ctx context.Context) ([]byte, error) {
	c := r.c
	if c.cfg.FailFast {
		return r.run(ctx)
	}

	r.setDeadline(ctx)
	for attempt := 1; ; attempt++ {
		s, id, err := c.sess.nextRequestID(ctx, c, r.req.Deadline)
		if err != nil {
			return nil, err
		}
		r.req.RequestID, r.sess = id, s
		resp, err := r.run(ctx)
		s.finish(id.Seq)
		if permissionsChanged(err) && attempt < maxPermissionAttempts {
			r.maybeApplied = false // nothing was written; the session stores this error, so only a new ID gets past it
			continue
		}
		if !errs.Has(err, errs.SessionExpired) {
			return resp, err
		}
		c.sess.drop(s)
		if r.maybeApplied {
			return nil, errs.New(errs.OutcomeUnknown,
				"the write was sent, but its outcome is unknown because the client session has expired; read the data to find out").Wrap(err)
		}
		// The session expired and no attempt took effect, so it is safe to retry in another session.
		if r.expiredSessions++; r.expiredSessions > 2 {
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
