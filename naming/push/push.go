// Package push sends instance lists over UDP, for clients that support no other protocol.
//
// A subscriber refreshes its subscription with a datagram at least every 10 seconds. Within about a
// second of each change it receives the whole list, split into parts if necessary, and the list is resent
// until it is acknowledged. messages.go defines the datagrams.
package push

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/share"
	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/errs"
)

// Config is the section [naming.push].
type Config struct {
	Listen         string        `koanf:"listen" doc:"Address (host:port) on which applications subscribe to services over UDP. Empty disables it."`
	MaxSubscribers int           `koanf:"max_subscribers" doc:"Maximum number of UDP subscriptions. Beyond it, a new one gets an error, unless its IP address has less than a sixteenth of the limit."`
	KeptFor        time.Duration `koanf:"kept_for" doc:"How long a UDP subscription lasts after its last refresh."`
	Interval       time.Duration `koanf:"interval" doc:"Minimum interval between two lists sent to one UDP subscriber, and the delay before an unacknowledged list is resent."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{MaxSubscribers: 10_000, KeptFor: 10 * time.Second, Interval: time.Second}
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	if c.Listen != "" {
		_, _, err := net.SplitHostPort(c.Listen)
		problems.Want(err == nil, "listen", c.Listen, "host:port, or empty to disable it")
	}
	problems.Number("max_subscribers", int64(c.MaxSubscribers), 1, 1_000_000, "")
	problems.Time("kept_for", c.KeptFor, time.Second, time.Hour)
	problems.Time("interval", c.Interval, 10*time.Millisecond, time.Minute)
	return problems
}

// Finder looks up the instances of a service.
type Finder interface {
	Query(ctx context.Context, r *api.QueryRequest) (*api.Instances, error)
}

// Deps are the dependencies of a Door.
type Deps struct {
	Service Finder
	Auth    auth.Authorizer // nil allows everything
	Admit   func() error    // fails while the node is in maintenance; may be nil
	Logger  *slog.Logger
}

// Door is the UDP listener. It is safe for concurrent use.
type Door struct {
	deps Deps
	cfg  Config
	conn *net.UDPConn
	key  [32]byte // HMAC key for tokens

	mu        sync.Mutex
	subs      map[subscriberKey]*subscriber
	byAddress share.Counter // counts subs; subscribers are anonymous

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

type subscriberKey struct {
	from          netip.AddrPort
	service, area string
}

type subscriber struct {
	healthy    bool
	expires    time.Time // extended by each refresh
	ackedIndex uint64
	lastSent   time.Time
}

// Start opens the port.
func Start(d Deps, cfg Config) (*Door, error) {
	addr, err := net.ResolveUDPAddr("udp", cfg.Listen)
	if err != nil {
		return nil, errs.Invalid("naming.push.listen", cfg.Listen, "host:port")
	}
	conn, err := net.ListenUDP("udp", addr)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "naming.push.listen = %q: the port cannot be opened; choose another", cfg.Listen).Wrap(err)
	}

	if d.Admit == nil {
		d.Admit = func() error { return nil }
	}
	x := &Door{deps: d, cfg: cfg, conn: conn, subs: map[subscriberKey]*subscriber{}}
	_, _ = rand.Read(x.key[:]) // never fails (crypto/rand)
	x.ctx, x.cancel = context.WithCancel(context.Background())
	x.wg.Go(x.readLoop)
	x.wg.Go(x.pushLoop)
	return x, nil
}

// Addr returns the listening address.
func (x *Door) Addr() net.Addr { return x.conn.LocalAddr() }

// Failed returns the channel for fatal errors, of which this listener has none.
func (x *Door) Failed() <-chan error { return nil }

// Drain stops responding and pushing. There are no requests to wait for.
func (x *Door) Drain(context.Context) error {
	x.cancel()
	return nil
}

// Stop closes the port.
func (x *Door) Stop(context.Context) error {
	x.cancel()
	err := x.conn.Close()
	x.wg.Wait()
	return err
}

const limitSetting = "naming.push.max_subscribers"

// Rules returns the console's warning for the limit of subscriptions on this node.
func (x *Door) Rules(node string) []console.Rule {
	limit := console.SharedLimit{
		Name: limitSetting, Items: "UDP subscriptions", Node: node, Usage: x.usage, Link: console.Link("services", ""),
		Remedy: "Stop the program that subscribes too often, or raise " + limitSetting,
	}
	return []console.Rule{limit.Rule()}
}

func (x *Door) usage(context.Context) share.Usage {
	return x.byAddress.Usage(share.Limit{Max: int64(x.cfg.MaxSubscribers), Holders: "address"})
}

func (x *Door) readLoop() {
	b := make([]byte, 4096)
	for {
		n, from, err := x.conn.ReadFromUDPAddrPort(b)
		if errors.Is(err, net.ErrClosed) || x.ctx.Err() != nil {
			return
		}
		if err != nil {
			continue // for example, "port unreachable" for an earlier response
		}
		x.handleRequest(netip.AddrPortFrom(from.Addr().Unmap(), from.Port()), b[:n])
	}
}

// handleRequest creates or refreshes a subscription. A sender without a valid token only gets a token, so
// a spoofed source address cannot direct lists at a third party.
func (x *Door) handleRequest(from netip.AddrPort, b []byte) {
	req, err := readRequest(b)
	if err != nil {
		x.send(from, message{Error: errs.From(err).Message})
		return
	}
	token := x.token(from)
	if req.Token != token {
		x.send(from, message{Token: token})
		return
	}
	if err := x.authorize(from, req); err != nil {
		x.send(from, message{Error: errs.From(err).Message})
		return
	}

	now := time.Now()
	x.mu.Lock()
	defer x.mu.Unlock()
	key := subscriberKey{from, req.Service, req.Area}
	sub := x.subs[key]
	if sub == nil {
		if err := x.deps.Admit(); err != nil {
			x.send(from, message{Error: errs.From(err).Message})
			return
		}
		if !x.byAddress.Acquire(int64(x.cfg.MaxSubscribers), from.Addr().String(), 1) {
			x.send(from, message{Error: "too many subscriptions: " + x.usage(x.ctx).String() + "; end some, or raise " + limitSetting})
			return
		}
		sub = &subscriber{}
		x.subs[key] = sub
	}
	sub.healthy, sub.expires = req.Healthy, now.Add(x.cfg.KeptFor)
	sub.ackedIndex = cmp.Or(req.Index, sub.ackedIndex)
}

func (x *Door) authorize(from netip.AddrPort, req request) error {
	if err := api.CheckService("service", req.Service); err != nil {
		return err
	}
	if x.deps.Auth == nil {
		return nil
	}
	ctx := auth.NewContext(x.ctx, auth.Principal{Name: "anonymous", Door: "udp", Addr: from.String()})
	return auth.Ask(ctx, x.deps.Auth, api.Query.Needs(&api.QueryRequest{Service: req.Service, Filter: api.Filter{Area: req.Area}}))
}

// pushLoop sends the current list to each subscriber that has not acknowledged it.
func (x *Door) pushLoop() {
	leader.Every(x.ctx, clock.System(), min(x.cfg.Interval/4, 200*time.Millisecond), func() {
		for _, d := range x.dueDeliveries(time.Now()) {
			for _, part := range splitList(d.list) {
				x.send(d.to, part)
			}
		}
	})
}

type delivery struct {
	to   netip.AddrPort
	list *api.Instances
}

// dueDeliveries removes the subscriptions that have expired or lost their permission, and returns the lists to send now.
func (x *Door) dueDeliveries(now time.Time) (out []delivery) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for key, sub := range x.subs {
		if now.After(sub.expires) || x.authorize(key.from, request{Service: key.service, Area: key.area}) != nil {
			delete(x.subs, key)
			x.byAddress.Release(key.from.Addr().String(), 1)
			continue
		}
		if now.Sub(sub.lastSent) < x.cfg.Interval {
			continue
		}
		list, err := x.deps.Service.Query(x.ctx, &api.QueryRequest{
			Service: key.service,
			Filter:  api.Filter{Area: key.area, Healthy: sub.healthy},
		})
		if err != nil || list.Index == sub.ackedIndex {
			continue // after an error, such as "not ready", the subscriber keeps its list
		}
		sub.lastSent = now
		out = append(out, delivery{key.from, list})
	}
	return out
}
