package config

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"nekoq/internal/longpoll"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/state"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
)

// Limits of what a client says of itself.
const (
	maxClientName = 128
	maxLabels     = 16
)

// asked is a checked EffectiveRequest.
type asked struct {
	api.EffectiveRequest
	client api.Client
	may    func(api.Address) bool  // whose secrets it gets
	scoped func(area string) error // refuses an area that a scope has chosen; nil takes any
}

func checkEffective(r api.EffectiveRequest) (*asked, error) {
	if r.Explain && r.Hash != "" {
		return nil, errs.Invalid("hash", r.Hash, "no hash with explain, which always returns all values")
	}
	if r.Area != "" {
		if err := areasapi.CheckName("area", r.Area); err != nil {
			return nil, err
		}
	}

	if err := api.CheckGroup("group", r.Group); err != nil {
		return nil, err
	}
	if r.Key != "" {
		if err := api.CheckKey("key", r.Key); err != nil {
			return nil, err
		}
	}

	if len(r.Client) > maxClientName || !utf8.ValidString(r.Client) {
		return nil, errs.Invalid("client", r.Client, "up to 128 bytes of UTF-8")
	}
	if len(r.Labels) > maxLabels {
		return nil, errs.Invalid("labels", len(r.Labels), "at most 16 labels")
	}
	for _, k := range slices.Sorted(maps.Keys(r.Labels)) {
		if k == "" || len(k) > api.MaxGroup || len(r.Labels[k]) > api.MaxKey || !utf8.ValidString(k+r.Labels[k]) {
			return nil, errs.Invalid("labels", k, "names of 1 to 128 bytes and values of at most 256 bytes, in UTF-8")
		}
	}

	a := &asked{EffectiveRequest: r, client: api.Client{Name: r.Client, Labels: r.Labels}}
	if r.IP != "" {
		ip, err := netip.ParseAddr(r.IP)
		if err != nil {
			return nil, errs.Invalid("ip", r.IP, "an IP address")
		}
		a.client.IP = ip
	}
	return a, nil
}

// Effective gives what a client gets: all keys of a group, or one. Hidden keys are
// not among them. With r.Hash of the same, it gives no values.
func (s *Service) Effective(ctx context.Context, r api.EffectiveRequest) (*api.Effective, error) {
	r.IP = cmp.Or(r.IP, peerOf(ctx).Addr)
	a, err := checkEffective(r)
	if err != nil {
		return nil, err
	}
	a.scoped = s.judgeScopes(ctx, a)
	v, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	if r.Explain {
		return s.explain(ctx, v, a)
	}
	a.may = s.callerMayRead(ctx)
	return s.effective(ctx, v, a, r.Hash)
}

// judgeScopes has the rules judge the area that a scope chooses by what the client says of itself.
func (s *Service) judgeScopes(ctx context.Context, a *asked) func(string) error {
	if s.auth == nil || a.Area != "" {
		return nil
	}
	return func(area string) error {
		return auth.Ask(ctx, s.auth, []auth.Demand{{Action: auth.Read, Resource: api.Resource(area, a.Group, a.Key)}})
	}
}

// effective works out what a client gets; the values only when their hash is not
// have.
func (s *Service) effective(ctx context.Context, v *state.View, a *asked, have string) (*api.Effective, error) {
	d := s.newReading(ctx, v, &a.client)
	d.may, d.masked = a.may, a.Explain
	area := a.Area
	if area == "" {
		if area = d.scopeOf(); a.scoped != nil {
			if err := a.scoped(area); err != nil {
				return nil, err
			}
		}
	}
	if _, ok := d.tree.Get(area); !ok {
		return nil, errs.New(errs.NotFound, "area %q not found", area).With(errs.Detail{Field: "area", Value: area})
	}

	out := &api.Effective{Area: area, Group: a.Group, Revision: d.revision()}
	s.metrics.evaluations.Inc()

	at := cacheKey{area, a.Group, a.Key}
	if c, ok := s.cache.get(at, d); ok {
		s.metrics.cached.Inc()
		if out.Hash = c.hash; c.hash == have {
			return out, nil
		}
		if c.values != nil {
			if err := memory.FromContext(ctx).Reserve(ctx, memory.SizeOf(c.values)); err != nil {
				return nil, err
			}
			out.Changed, out.Values = true, c.values
			return out, nil
		}
	}

	list := d.wanted(area, a)
	e, err := d.evaluate(area, list, have == "")
	if err != nil {
		return nil, err
	}
	out.Hash, out.Changed = e.hash, e.hash != have
	if out.Changed && have != "" {
		if e, err = d.evaluate(area, list, true); err != nil {
			return nil, err
		}
	}

	s.cache.put(at, d, e)
	out.Values = e.values
	for _, secret := range e.withheld {
		if a.Key != "" && !a.Explain {
			return nil, api.Withheld(secret)
		}
		if out.Changed {
			out.Withheld = append(out.Withheld, secret.Key)
		}
	}
	return out, nil
}

// revision is the store revision of the last change that can move what a client
// gets. A node that shows it has applied everything up to it.
func (d *reading) revision() uint64 { return max(d.x.Counters.Revision, d.tree.Revision()) }

func (d *reading) wanted(area string, a *asked) []found {
	switch {
	case a.Key == "":
		return d.all(area, a.Group)
	case api.Hidden(a.Key):
		return nil
	}
	if f, ok := d.find(area, a.Group, a.Key); ok {
		return []found{f}
	}
	return nil
}

// cache remembers what all clients get alike, as of the last change of items or
// areas. Listeners that a change does not concern then cost a look-up, and so do all
// but the first of those that get the same. What it gives is never changed.
type cache struct {
	mu           sync.Mutex
	items, areas uint64 // revisions
	sets         map[cacheKey]evaluated
	bytes        int // of the values that are kept
}

type cacheKey struct{ area, group, key string }

// Bounds of the cache. Without room for the values, the hash is kept.
const (
	maxCached      = 100_000
	maxCachedBytes = 16 << 20
)

func (c *cache) get(k cacheKey, d *reading) (evaluated, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.items != d.x.Counters.Revision || c.areas != d.tree.Revision() {
		return evaluated{}, false
	}
	e, ok := c.sets[k]
	return e, ok
}

func (c *cache) put(k cacheKey, d *reading, e evaluated) {
	if d.gray || d.secrets {
		return
	}

	size := 0
	for i := range e.values {
		size += len(e.values[i].Bytes) + valueOverhead
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	items, areas := d.x.Counters.Revision, d.tree.Revision()
	if items < c.items || areas < c.areas {
		return
	}
	if c.sets == nil || items != c.items || areas != c.areas || len(c.sets) >= maxCached {
		c.items, c.areas, c.sets, c.bytes = items, areas, map[cacheKey]evaluated{}, 0
	}

	if old, ok := c.sets[k]; ok && old.values != nil {
		return
	}
	if c.bytes += size; c.bytes > maxCachedBytes {
		c.bytes -= size
		e.values = nil
	}
	c.sets[k] = e
}

// valueOverhead is about what a value takes beside its content, in bytes.
const valueOverhead = 512

// Listening is one client that waits for changes, read by one goroutine.
type Listening struct {
	s     *Service
	asked *asked
	who   auth.Principal
	entry *entry
	hash  string
	least uint64        // the revision of what the client has
	seen  api.Effective // at the last look, without values
	first bool
	open  bool
}

// Listen begins to listen for what a client with r.Hash does not have yet.
func (s *Service) Listen(ctx context.Context, r api.EffectiveRequest) (*Listening, error) {
	if r.Explain {
		return nil, errs.Invalid("explain", "true", "no explain in a long poll or stream")
	}
	from := peerOf(ctx)
	r.IP = cmp.Or(r.IP, from.Addr)
	a, err := checkEffective(r)
	if err != nil {
		return nil, err
	}
	a.scoped = s.judgeScopes(ctx, a)
	l := &Listening{s: s, asked: a, who: auth.FromContext(ctx), hash: r.Hash, least: r.Revision, first: true, open: true}
	l.seen = api.Effective{Area: r.Area, Group: r.Group, Hash: r.Hash, Revision: r.Revision}
	l.entry, err = s.listeners.enter(s, a, from)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// peer is where a request comes from, as gray rules and the list of listeners see it.
type peer struct{ Addr, Door string }

func peerOf(ctx context.Context) peer {
	p := auth.FromContext(ctx)
	host, _, err := net.SplitHostPort(p.Addr)
	if err != nil {
		host = p.Addr
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return peer{Addr: ip.Unmap().String(), Door: p.Door}
	}
	return peer{Door: p.Door}
}

// freshWithin bounds the wait for a linearizable first look; without a leader a
// listener is told what this node has.
const freshWithin = 2 * time.Second

// memoryPause is how long a listener waits before it asks for memory again.
const memoryPause = 50 * time.Millisecond

// look gives a view, and whether it may be older than what the client has.
func (l *Listening) look(ctx context.Context) (v *state.View, old bool, err error) {
	if l.first && !l.asked.Stale {
		short, cancel := context.WithTimeout(ctx, freshWithin)
		v, err := l.s.view(short, false)
		cancel()
		if err == nil {
			return v, false, nil
		}
	}
	v, err = l.s.view(ctx, true)
	return v, l.first && l.least > 0, err
}

// Next waits until the client gets something that it does not have, by hash, and
// gives all of it. What changes and does not concern the client wakes nobody. It
// may be called again when its context ended.
func (l *Listening) Next(ctx context.Context) (*api.Effective, error) {
	if !l.open {
		return nil, errs.New(errs.Canceled, "the configuration watch is closed")
	}
	l.asked.may = l.s.mayRead(ctx, l.who)
	return longpoll.Until(ctx, l.read)
}

// read returns the client's configuration if its hash has changed.
func (l *Listening) read(ctx context.Context) (*api.Effective, longpoll.Wait, error) {
	rung := l.s.bell.next()
	v, old, err := l.look(ctx)
	if err != nil {
		return nil, nil, err
	}

	e, err := l.s.effective(ctx, v, l.asked, l.hash)
	v.Release()
	if errors.Is(err, memory.ErrBusy) { // all listeners wake at once, and take turns
		memory.FromContext(ctx).Release()
		return nil, longpoll.After(clock.System(), memoryPause), nil
	}
	if err != nil {
		return nil, nil, err
	}

	l.seen = api.Effective{Area: e.Area, Group: e.Group, Hash: e.Hash, Revision: e.Revision}
	behind := old && e.Revision < l.least // this node has yet to catch up with the one before
	l.first = l.first && behind
	l.entry.set(e.Area, l.hash)
	if e.Changed && !behind {
		l.hash = e.Hash
		l.entry.set(e.Area, e.Hash)
		l.s.metrics.wakes.Inc()
		return e, nil, nil
	}
	return nil, longpoll.Signal(rung), nil
}

// Unchanged is the answer to a client that has waited for nothing: what it has, as of the
// last look.
func (l *Listening) Unchanged() *api.Effective { return &l.seen }

// Close ends the listening. It is called by the reader.
func (l *Listening) Close() {
	if l.open {
		l.open = false
		l.s.listeners.leave(l.entry, l.s.clock.Now())
	}
}
