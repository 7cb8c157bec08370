package client

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

// ConfSubscription configures [Conf.Subscribe]. Only Group is required.
type ConfSubscription struct {
	Group string
	// Key restricts the subscription to one key. Empty selects the whole group.
	Key string
	// Area is the area to read. Empty selects the area of the first scope that matches this client, or
	// else "default".
	Area string
	// Client identifies this instance in canary releases and in the list of listeners. It should be
	// unique and stable across restarts. Default: Config.Name and the host name.
	Client string
	// Labels describe this instance. Canary releases and scopes can match them.
	Labels map[string]string
	// CacheFile, if set, is a local file that stores the latest version. Subscribe falls back to it if no
	// server responds. Write failures are logged to Config.Logger.
	CacheFile string
	// Wait is how long Subscribe waits for a server before it uses the cache file. Default: Config.Timeout.
	Wait time.Duration
	// OnChange is called for every version after the initial one, with the previous version in old. Calls
	// do not overlap.
	OnChange func(old, current *ConfSet)
}

// ConfListener holds the latest version of a subscribed configuration. It is safe for concurrent use.
type ConfListener struct {
	c           *Client
	sub         ConfSubscription
	cur         atomic.Pointer[ConfSet]
	stream      atomic.Pointer[stream]
	ctx         context.Context
	cancel      context.CancelFunc
	done        chan struct{}
	firstResult chan error // receives nil for the first version, or the first failure

	mu       sync.Mutex
	bindings []func(*ConfSet)
	err      error
}

// Subscribe watches a group, and returns once it has the first version. If no server responds in time, it
// uses the cache file, or fails if there is none. The listener then updates itself until it or the client
// is closed, or ctx ends.
func (c Conf) Subscribe(ctx context.Context, sub ConfSubscription) (*ConfListener, error) {
	if err := api.CheckGroup("Group", sub.Group); err != nil {
		return nil, err
	}
	sub.Client = cmp.Or(sub.Client, c.c.cfg.instanceName())
	sub.Wait = cmp.Or(sub.Wait, c.c.cfg.Timeout)

	l := &ConfListener{c: c.c, sub: sub, done: make(chan struct{}), firstResult: make(chan error, 1)}
	l.ctx, l.cancel = context.WithCancel(ctx)
	if !c.c.spawn(func() { defer close(l.done); l.run() }) {
		l.cancel()
		return nil, errClosed
	}

	err := l.awaitFirst()
	if err == nil {
		return l, nil
	}

	// The cache file stands in only for unreachable servers. It must not override a rejection.
	if !canFailOver(errs.CodeOf(err)) && !errs.Has(err, errs.DeadlineExceeded) {
		l.Close()
		return nil, err
	}

	cached, cerr := l.loadCache()
	if cached == nil {
		l.Close()
		return nil, cmp.Or(cerr, err)
	}

	if l.cur.CompareAndSwap(nil, cached) {
		l.setErrIfCurrent(cached, err)
		c.c.cfg.Logger.Warn("no server is responding; using the configuration from the cache file", "file", sub.CacheFile, "error", err)
	}
	return l, nil
}

func (l *ConfListener) awaitFirst() error {
	timer := time.NewTimer(l.sub.Wait)
	defer timer.Stop()
	select {
	case err := <-l.firstResult:
		return err
	case <-timer.C:
		var f failures
		l.c.pool.recordUnreachable(&f)
		return errs.New(errs.DeadlineExceeded, "no server returned the configuration of %s within %s%s",
			l.sub.Group, l.sub.Wait, f.describe(": "))
	case <-l.ctx.Done():
		return errs.From(l.ctx.Err())
	}
}

// Current returns the latest version.
func (l *ConfListener) Current() *ConfSet { return l.cur.Load() }

// Err returns the reason why Current may be stale, or nil if the subscription is healthy.
func (l *ConfListener) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	return l.stream.Load().behindErr()
}

// Close ends the subscription and waits for a running callback. It must not be called from a callback.
func (l *ConfListener) Close() {
	l.cancel()
	<-l.done
}

func (l *ConfListener) setErr(err error) {
	l.mu.Lock()
	l.err = err
	l.mu.Unlock()
}

// setErrIfCurrent sets the error unless a newer version has replaced s.
func (l *ConfListener) setErrIfCurrent(s *ConfSet, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cur.Load() == s {
		l.err = err
	}
}

func (l *ConfListener) fail(err error) {
	l.setErr(err)
	select {
	case l.firstResult <- err:
	default:
	}
}

// run keeps the stream open.
func (l *ConfListener) run() {
	stop := context.AfterFunc(l.c.ctx, l.cancel)
	defer stop()

	retry := backoff.Backoff{Min: l.c.cfg.BackoffMin, Max: l.c.cfg.BackoffMax}
	for l.ctx.Err() == nil {
		err := l.watch(retry.Reset)
		if l.ctx.Err() != nil {
			break
		}
		l.fail(err)
		l.c.reportDenial(err)
		l.c.cfg.Logger.Debug("watching the configuration failed; retrying", "group", l.sub.Group, "error", err)
		sleep.For(l.ctx, backoff.Jitter(retry.Next()))
	}
}

func (l *ConfListener) request() *api.EffectiveRequest {
	r := &api.EffectiveRequest{InParts: true, Area: l.sub.Area, Group: l.sub.Group, Key: l.sub.Key, Client: l.sub.Client, Labels: l.sub.Labels}
	if s := l.cur.Load(); s != nil {
		r.Revision = s.Revision
		if !s.Cached { // omit a cached version's hash, so that a server confirms it
			r.Hash = s.Hash
		}
	}
	return r
}

// watch applies versions until the stream ends. A version that arrives in parts is applied once it is complete.
func (l *ConfListener) watch(onVersion func()) error {
	m, err := Watch(l.ctx, l.c, &api.Listen, l.request)
	if err != nil {
		return err
	}
	defer m.Close()
	l.stream.Store(m.s)

	m.s.onStatus = func(err error) {
		// A server sends nothing if it has no newer version, so an accepted stream is enough to clear the
		// error, provided that the current version came from a server.
		if cur := l.cur.Load(); err != nil || (cur != nil && !cur.Cached) {
			l.setErr(err)
		}
	}
	m.s.onStatus(nil)

	var assembled api.Effective
	for {
		part, err := m.Next(l.ctx)
		if err != nil {
			return err
		}
		if part.Part <= 1 {
			assembled = *part
		} else {
			assembled.Values = append(assembled.Values, part.Values...)
		}

		if part.Part < part.Parts || assembled.Hash != part.Hash {
			continue
		}

		onVersion()
		l.apply(newConfSet(&assembled))
		assembled = api.Effective{}
	}
}

// apply caches a new version, makes it the current one and runs the callbacks.
func (l *ConfListener) apply(current *ConfSet) {
	if err := l.saveCache(current); err != nil {
		l.c.cfg.Logger.Warn("cannot write the configuration cache file", "file", l.sub.CacheFile, "error", err)
	}

	old := l.cur.Swap(current)
	l.mu.Lock()
	l.err = nil
	bindings := l.bindings
	l.mu.Unlock()

	for _, f := range bindings {
		f(current)
	}

	if old == nil {
		select {
		case l.firstResult <- nil:
		default:
		}
		return
	}

	if l.sub.OnChange != nil && old.Hash != current.Hash {
		l.sub.OnChange(old, current)
	}
}

// cacheFile is the content of a cache file.
type cacheFile struct {
	Format    int           `json:"format"` // always 1
	Area      string        `json:"area"`   // as requested, possibly empty
	Key       string        `json:"key,omitempty"`
	Saved     time.Time     `json:"saved"`
	Effective api.Effective `json:"effective"`
}

// saveCache atomically replaces the cache file, if one is configured.
func (l *ConfListener) saveCache(s *ConfSet) error {
	if l.sub.CacheFile == "" {
		return nil
	}

	f := cacheFile{
		Format:    1,
		Area:      l.sub.Area,
		Key:       l.sub.Key,
		Saved:     time.Now().UTC(),
		Effective: api.Effective{Area: s.Area, Group: s.Group, Hash: s.Hash, Revision: s.Revision},
	}
	for _, k := range s.keys {
		f.Effective.Values = append(f.Effective.Values, api.Value(s.values[k]))
	}
	b, err := json.Marshal(f)
	if err != nil {
		return err
	}

	return replaceFile(l.sub.CacheFile, b)
}

// loadCache reads the cache file. It returns nil if there is none.
func (l *ConfListener) loadCache() (*ConfSet, error) {
	if l.sub.CacheFile == "" {
		return nil, nil
	}

	b, err := os.ReadFile(l.sub.CacheFile)
	if os.IsNotExist(err) {
		return nil, nil
	}

	unusable := func(reason string) error {
		return errs.New(errs.Corrupt, "no server is responding, and the cache file %s cannot be used: %s", l.sub.CacheFile, reason)
	}
	if err != nil {
		return nil, unusable(err.Error())
	}

	var f cacheFile
	if err := json.Unmarshal(b, &f); err != nil || f.Format != 1 {
		return nil, unusable("it is damaged")
	}
	if f.Area != l.sub.Area || f.Effective.Group != l.sub.Group || f.Key != l.sub.Key {
		return nil, unusable("it contains the configuration of another group, key or area")
	}

	s := newConfSet(&f.Effective)
	s.Cached = true
	return s, nil
}

// ConfBound holds the latest value of one key, decoded as a T. Create one with [BindConf].
type ConfBound[T any] struct {
	cur atomic.Pointer[T]
	err atomic.Pointer[error]
}

// BindConf decodes a key into a T and keeps it up to date. If new content cannot be decoded, the previous
// value stays and Err reports the failure. onChange, which may be nil, is called whenever the value
// changes.
func BindConf[T any](l *ConfListener, key string, onChange func(*T)) (*ConfBound[T], error) {
	b := &ConfBound[T]{}
	set := func(s *ConfSet) error {
		v := new(T)
		if err := s.Decode(key, v); err != nil {
			b.err.Store(&err)
			return err
		}

		b.err.Store(nil)
		old := b.cur.Swap(v)
		if old != nil && onChange != nil && !reflect.DeepEqual(old, v) {
			onChange(v)
		}
		return nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if err := set(l.cur.Load()); err != nil {
		return nil, err
	}
	l.bindings = append(l.bindings[:len(l.bindings):len(l.bindings)], func(s *ConfSet) { _ = set(s) })
	return b, nil
}

// Load returns the latest value. It is shared and must not be modified.
func (b *ConfBound[T]) Load() *T { return b.cur.Load() }

// Err returns the reason why the latest content could not be decoded, or nil.
func (b *ConfBound[T]) Err() error {
	if p := b.err.Load(); p != nil {
		return *p
	}
	return nil
}
