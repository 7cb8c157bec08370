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

// Limits on the name and labels that a client sends.
const (
	maxClientName = 128
	maxLabels     = 16
)

// effectiveQuery is a validated EffectiveRequest with the caller's permission checks.
type effectiveQuery struct {
	api.EffectiveRequest
	client        api.Client
	mayReadSecret func(api.Address) bool
	authorizeArea func(area string) error // checks an area chosen by a scope
}

func newEffectiveQuery(req api.EffectiveRequest) (*effectiveQuery, error) {
	if req.Explain && req.Hash != "" {
		return nil, errs.Invalid("hash", req.Hash, "no hash with explain, which always returns all values")
	}
	if req.Area != "" {
		if err := areasapi.CheckName("area", req.Area); err != nil {
			return nil, err
		}
	}

	if err := api.CheckGroup("group", req.Group); err != nil {
		return nil, err
	}
	if req.Key != "" {
		if err := api.CheckKey("key", req.Key); err != nil {
			return nil, err
		}
	}

	if len(req.Client) > maxClientName || !utf8.ValidString(req.Client) {
		return nil, errs.Invalid("client", req.Client, "up to 128 bytes of UTF-8")
	}
	if len(req.Labels) > maxLabels {
		return nil, errs.Invalid("labels", len(req.Labels), "at most 16 labels")
	}
	for _, k := range slices.Sorted(maps.Keys(req.Labels)) {
		if k == "" || len(k) > api.MaxGroup || len(req.Labels[k]) > api.MaxKey || !utf8.ValidString(k+req.Labels[k]) {
			return nil, errs.Invalid("labels", k, "names of 1 to 128 bytes and values of at most 256 bytes, in UTF-8")
		}
	}

	query := &effectiveQuery{EffectiveRequest: req, client: api.Client{Name: req.Client, Labels: req.Labels}}
	if req.IP != "" {
		ip, err := netip.ParseAddr(req.IP)
		if err != nil {
			return nil, errs.Invalid("ip", req.IP, "an IP address")
		}
		query.client.IP = ip
	}
	return query, nil
}

// Effective returns a client's effective configuration: all keys of a group, or one key. Hidden keys are
// excluded. If req.Hash is still current, the response has no values.
func (s *Service) Effective(ctx context.Context, req api.EffectiveRequest) (*api.Effective, error) {
	req.IP = cmp.Or(req.IP, callerIP(ctx))
	query, err := newEffectiveQuery(req)
	if err != nil {
		return nil, err
	}
	query.authorizeArea = s.scopeAuthorizer(ctx, query)
	v, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	if req.Explain {
		return s.explain(ctx, v, query)
	}
	query.mayReadSecret = s.callerSecretAccess(ctx)
	return s.effective(ctx, v, query, req.Hash)
}

// scopeAuthorizer returns the permission check for an area that a scope selects, or nil if the request
// names its area. The check is needed because scopes match on attributes that the client itself supplies.
func (s *Service) scopeAuthorizer(ctx context.Context, query *effectiveQuery) func(string) error {
	if query.Area != "" {
		return nil
	}
	return func(area string) error {
		return auth.Ask(ctx, s.auth, []auth.Demand{{Action: auth.Read, Resource: api.Resource(area, query.Group, query.Key)}})
	}
}

// effective computes a client's configuration, using the cache if possible. It includes the values only
// if their hash differs from knownHash.
func (s *Service) effective(ctx context.Context, v *state.View, query *effectiveQuery, knownHash string) (*api.Effective, error) {
	res := s.newResolver(ctx, v, &query.client)
	res.mayReadSecret, res.listWithheld = query.mayReadSecret, query.Explain
	area := query.Area
	if area == "" {
		area = res.areaByScope()
		if err := query.authorizeArea(area); err != nil {
			return nil, err
		}
	}
	if _, ok := res.tree.Get(area); !ok {
		return nil, errs.New(errs.NotFound, "area %q not found", area).With(errs.Detail{Field: "area", Value: area})
	}

	out := &api.Effective{Area: area, Group: query.Group, Revision: res.revision()}
	s.metrics.evaluations.Inc()

	key := cacheKey{area, query.Group, query.Key}
	if c, ok := s.cache.get(key, res); ok {
		s.metrics.cached.Inc()
		out.Hash = c.hash
		if c.hash == knownHash {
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

	list := res.findRequested(area, query)
	e, err := res.evaluate(area, list, knownHash == "")
	if err != nil {
		return nil, err
	}
	out.Hash, out.Changed = e.hash, e.hash != knownHash
	if out.Changed && knownHash != "" {
		if e, err = res.evaluate(area, list, true /* withValues */); err != nil {
			return nil, err
		}
	}

	s.dependants.addProblems(res, area, list, e.values)
	s.cache.put(key, res, e)
	out.Values = e.values
	for _, secret := range e.withheld {
		if query.Key != "" && !query.Explain {
			return nil, api.Withheld(secret)
		}
		if out.Changed {
			out.Withheld = append(out.Withheld, secret.Key)
		}
	}
	return out, nil
}

// revision returns the store revision of the last change that can affect any client's configuration. A
// node that reports it has applied all changes up to it.
func (res *resolver) revision() uint64 { return max(res.index.Counters.Revision, res.tree.Revision()) }

// findRequested returns the unresolved values that a query asks for: the whole group, or one key.
func (res *resolver) findRequested(area string, query *effectiveQuery) []match {
	switch {
	case query.Key == "":
		return res.findAll(area, query.Group)
	case api.Hidden(query.Key):
		return nil
	}
	if f, ok := res.find(area, query.Group, query.Key); ok {
		return []match{f}
	}
	return nil
}

// effectiveCache holds the results that are the same for all clients, until the next change of items or
// areas. A change wakes all listening clients, but only the first with each cacheKey pays for an
// evaluation. Cached results must not be modified.
type effectiveCache struct {
	revisionCache[cacheKey, evaluation]
	bytes int // total size of the cached values
}

type cacheKey struct{ area, group, key string }

// The limits of the cache. If a result's values do not fit, only its hash is cached.
const (
	maxCached      = 100_000
	maxCachedBytes = 16 << 20
)

// revisionCache holds results that are valid for one revision of the items and one of the areas.
type revisionCache[K comparable, V any] struct {
	mu                           sync.Mutex
	itemsRevision, areasRevision uint64
	entries                      map[K]V
}

func (c *revisionCache[K, V]) get(k K, res *resolver) (e V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.itemsRevision != res.index.Counters.Revision || c.areasRevision != res.tree.Revision() {
		return e, false
	}
	e, ok = c.entries[k]
	return e, ok
}

// put caches a result, unless it is outdated or depends on the client because of a canary release or a secret.
func (c *effectiveCache) put(k cacheKey, res *resolver, e evaluation) {
	if res.sawCanary || res.sawSecret {
		return
	}

	size := 0
	for i := range e.values {
		size += len(e.values[i].Bytes) + valueOverhead
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	itemsRevision, areasRevision := res.index.Counters.Revision, res.tree.Revision()
	if itemsRevision < c.itemsRevision || areasRevision < c.areasRevision {
		return
	}
	if c.entries == nil || itemsRevision != c.itemsRevision || areasRevision != c.areasRevision || len(c.entries) >= maxCached {
		c.itemsRevision, c.areasRevision, c.entries, c.bytes = itemsRevision, areasRevision, map[cacheKey]evaluation{}, 0
	}

	if old, ok := c.entries[k]; ok && old.values != nil {
		return
	}
	if c.bytes += size; c.bytes > maxCachedBytes {
		c.bytes -= size
		e.values = nil
	}
	c.entries[k] = e
}

// valueOverhead approximates the memory of a value without its content, in bytes.
const valueOverhead = 512

// Listening is one client's watch on its effective configuration. It is not safe for concurrent use.
type Listening struct {
	s           *Service
	query       *effectiveQuery
	principal   auth.Principal
	entry       *listenerEntry
	hash        string
	minRevision uint64        // the revision that the client has already seen
	lastRead    api.Effective // the last result, without values
	first       bool
	open        bool
}

// Listen starts a watch. req.Hash identifies the configuration that the client already has.
func (s *Service) Listen(ctx context.Context, req api.EffectiveRequest) (*Listening, error) {
	if req.Explain {
		return nil, errs.Invalid("explain", "true", "no explain in a long poll or stream")
	}
	req.IP = cmp.Or(req.IP, callerIP(ctx))
	query, err := newEffectiveQuery(req)
	if err != nil {
		return nil, err
	}
	query.authorizeArea = s.scopeAuthorizer(ctx, query)
	l := &Listening{s: s, query: query, principal: auth.FromContext(ctx), hash: req.Hash, minRevision: req.Revision, first: true, open: true}
	l.principal.Granted = nil // the loss of a secret withholds it, and does not end the watch
	l.lastRead = api.Effective{Area: req.Area, Group: req.Group, Hash: req.Hash, Revision: req.Revision}
	l.entry, err = s.listeners.register(s, query, &l.principal)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// callerIP returns a request's IP address, or "" if it has none.
func callerIP(ctx context.Context) string {
	addr := auth.FromContext(ctx).Addr
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	if ip, err := netip.ParseAddr(addr); err == nil {
		return ip.Unmap().String()
	}
	return ""
}

// leaderTimeout limits optional calls that need a leader, such as the linearizable first read of a watch,
// which falls back to this node's local state.
const leaderTimeout = 2 * time.Second

// memoryRetryDelay is how long a watch waits before it retries a failed memory reservation.
const memoryRetryDelay = 50 * time.Millisecond

// openView returns a view, and whether it may be older than the client's configuration. Only the first
// read tries to be linearizable.
func (l *Listening) openView(ctx context.Context) (v *state.View, mayLag bool, err error) {
	if l.first && !l.query.Stale {
		timeoutCtx, cancel := context.WithTimeout(ctx, leaderTimeout)
		v, err := l.s.view(timeoutCtx, false /* stale */)
		cancel()
		if err == nil {
			return v, false, nil
		}
	}
	v, err = l.s.view(ctx, true /* stale */)
	return v, l.first && l.minRevision > 0, err
}

// Next blocks until the hash of the client's configuration changes, and returns the whole configuration.
// Changes that do not affect the client do not end the wait. After a context error it may be called
// again.
func (l *Listening) Next(ctx context.Context) (*api.Effective, error) {
	if !l.open {
		return nil, errs.New(errs.Canceled, "the configuration watch is closed")
	}
	l.query.mayReadSecret = l.s.secretAccess(ctx, l.principal)
	return longpoll.Until(ctx, l.read)
}

// read returns the client's configuration if its hash has changed.
func (l *Listening) read(ctx context.Context) (*api.Effective, longpoll.Wait, error) {
	changed := l.s.notifier.Next()
	v, mayLag, err := l.openView(ctx)
	if err != nil {
		return nil, nil, err
	}

	// Not the revision of the configuration: after a restore, that stays below the client's until the next change.
	behind := mayLag && v.Revision() < l.minRevision // this node lags behind the client's previous node
	e, err := l.s.effective(ctx, v, l.query, l.hash)
	v.Release()
	if errors.Is(err, memory.ErrBusy) { // all watches wake at once, so they must take turns
		memory.FromContext(ctx).Release()
		return nil, longpoll.After(clock.System(), memoryRetryDelay), nil
	}
	if err != nil {
		return nil, nil, err
	}

	l.lastRead = api.Effective{Area: e.Area, Group: e.Group, Hash: e.Hash, Revision: e.Revision}
	l.first = l.first && behind
	l.entry.set(e.Area, l.hash)
	if e.Changed && !behind {
		l.hash = e.Hash
		l.entry.set(e.Area, e.Hash)
		l.s.metrics.wakes.Inc()
		return e, nil, nil
	}
	return nil, longpoll.Signal(changed), nil
}

// Unchanged returns the response for a long poll that timed out: the last result, without values.
func (l *Listening) Unchanged() *api.Effective { return &l.lastRead }

// Close ends the watch. It must not be called concurrently with Next.
func (l *Listening) Close() {
	if l.open {
		l.open = false
		l.s.listeners.unregister(l.entry, l.principal.Name, l.s.clock.Now())
	}
}
