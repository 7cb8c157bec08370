package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/naming/api"
	"nekoq/services/errs"
)

const (
	// lookupIdleTimeout is how long a service stays watched after its last use.
	lookupIdleTimeout = 10 * time.Minute
	// cacheFallbackDelay is how long a lookup waits for a server before it loads its cache file.
	cacheFallbackDelay = time.Second
	// cacheSaveInterval is the minimum time between writes of a lookup's cache file.
	cacheSaveInterval = time.Second
)

// lookups holds the services that a client watches. Callers with the same service and filter share a lookup.
type lookups struct {
	c     *Client
	mu    sync.Mutex
	byKey map[string]*lookup
}

// lookup watches and caches the instances of one service that match one filter.
type lookup struct {
	owner  *lookups
	key    string
	query  api.QueryRequest
	ctx    context.Context
	cancel context.CancelFunc

	cur       atomic.Pointer[Instances]
	confirmed atomic.Bool  // cur came from a server, not from the cache file
	lastUsed  atomic.Int64 // Unix ns
	stream    atomic.Pointer[stream]

	watches int // open InstanceWatches; guarded by owner.mu

	mu       sync.Mutex
	changed  wake.Broadcast
	err      error // why cur may be stale
	finalErr error // why the lookup has ended
}

// open returns the lookup for a service and filter, starting it if necessary. If watch is true, the
// lookup does not become idle until release is called.
func (ls *lookups) open(service string, f InstanceFilter, watch bool) (*lookup, error) {
	if err := api.CheckService("service", service); err != nil {
		return nil, err
	}
	key := service
	if !f.IsZero() {
		b, err := json.Marshal(f)
		if err != nil {
			return nil, errs.From(err)
		}
		key += string(b)
	}

	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byKey[key]
	if l == nil {
		l = &lookup{owner: ls, key: key, query: api.QueryRequest{Service: service, Filter: f}}
		l.ctx, l.cancel = context.WithCancel(ls.c.ctx)
		if !ls.c.spawn(l.run) {
			l.cancel()
			return nil, errClosed
		}
		ls.byKey[key] = l
	}

	l.lastUsed.Store(time.Now().UnixNano())
	if watch {
		l.watches++
	}
	return l, nil
}

// release drops the reference of one InstanceWatch.
func (l *lookup) release() {
	l.owner.mu.Lock()
	defer l.owner.mu.Unlock()
	if l.watches--; l.watches == 0 {
		l.lastUsed.Store(time.Now().UnixNano())
	}
}

// evict removes the lookup if it has failed or is idle, so that the next caller starts a new one. It
// reports whether it did.
func (l *lookup) evict(failed bool) bool {
	l.owner.mu.Lock()
	defer l.owner.mu.Unlock()
	if !failed && (l.watches > 0 || time.Since(time.Unix(0, l.lastUsed.Load())) < lookupIdleTimeout) {
		return false
	}
	if l.owner.byKey[l.key] == l {
		delete(l.owner.byKey, l.key)
	}
	return true
}

// snapshot returns the current list, a channel that is closed on the next update, and the error that
// ended the lookup, if any.
func (l *lookup) snapshot() (list *Instances, changed <-chan struct{}, finalErr error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cur.Load(), l.changed.Next(), l.finalErr
}

func (l *lookup) currentErr() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(l.finalErr, l.err)
}

// await returns the current list, waiting for the first one if necessary.
func (l *lookup) await(ctx context.Context) (*Instances, error) {
	if list := l.cur.Load(); list != nil {
		return list, nil
	}
	ctx, stop := l.owner.c.withWaitTimeout(ctx, 0)
	defer stop()

	for {
		list, changed, finalErr := l.snapshot()
		switch {
		case list != nil:
			return list, nil
		case finalErr != nil:
			return nil, finalErr
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if err := l.currentErr(); err != nil {
				return nil, err
			}
			return nil, l.owner.c.noResponseError(&failures{}, ctx.Err())
		}
	}
}

// update stores the errors and, unless it is nil, the list. It wakes all waiters.
func (l *lookup) update(list *Instances, err, finalErr error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if list != nil {
		l.cur.Store(list)
	}
	l.err, l.finalErr = err, finalErr
	l.changed.Notify()
}

// run watches the service until the lookup is idle or fails permanently, or the client is closed.
func (l *lookup) run() {
	defer l.cancel()
	fallback := time.AfterFunc(cacheFallbackDelay, l.loadCache)
	defer fallback.Stop()

	retry := backoff.Backoff{Min: l.owner.c.cfg.BackoffMin, Max: l.owner.c.cfg.BackoffMax}
	for {
		err := l.watch()
		switch {
		case l.ctx.Err() != nil:
			l.evict(true /* failed */)
			l.update(nil, nil, errClosed)
			return
		case err == nil: // evicted as idle
			return
		case err != io.EOF && !errs.From(err).Retryable():
			l.evict(true /* failed */)
			l.update(nil, nil, err)
			return
		}
		l.update(nil, err, nil)
		sleep.For(l.ctx, backoff.Jitter(retry.Next()))
	}
}

// watch receives lists from a server and saves them to the cache file. It returns nil once the lookup is
// evicted as idle.
func (l *lookup) watch() error {
	m, err := Watch(l.ctx, l.owner.c, &api.Watch, l.request)
	if err != nil {
		return err
	}
	defer m.Close()
	l.stream.Store(m.s)
	m.s.onStatus = func(err error) { l.setErr(err) }
	if l.confirmed.Load() {
		l.setErr(nil) // the server accepted the stream, and sends only newer lists
	}

	unsaved, savedAt := false, time.Time{}
	for {
		wait := time.Minute
		if unsaved {
			wait = cacheSaveInterval
		}
		ctx, stop := context.WithTimeout(l.ctx, wait)
		list, err := m.Next(ctx)
		timedOut := ctx.Err() != nil && l.ctx.Err() == nil
		stop()

		switch {
		case err == nil:
			l.confirmed.Store(true)
			l.update(list, nil, nil)
			unsaved = l.owner.c.cfg.Naming.CacheDir != ""
		case !timedOut:
			return err
		case l.evict(false /* failed */):
			return nil
		}
		if unsaved && time.Since(savedAt) >= cacheSaveInterval {
			l.saveCache()
			unsaved, savedAt = false, time.Now()
		}
	}
}

// setErr records why the list may be stale, without waking waiters.
func (l *lookup) setErr(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
}

// request returns a watch request that resumes after the last list received from a server.
func (l *lookup) request() *api.WatchRequest {
	r := &api.WatchRequest{QueryRequest: l.query}
	r.Subscriber = l.owner.c.subscriberName()
	if list := l.cur.Load(); list != nil && l.confirmed.Load() {
		r.Index = list.Index
	}
	return r
}

// savedInstances is the content of a lookup's cache file.
type savedInstances struct {
	Format    int       `json:"format"` // always 1
	Query     string    `json:"query"`
	Saved     time.Time `json:"saved"`
	Instances Instances `json:"instances"`
}

func (l *lookup) cachePath() string {
	sum := sha256.Sum256([]byte(l.key))
	name := strings.NewReplacer(":", "_", "$", "_").Replace(l.query.Service)
	return filepath.Join(l.owner.c.cfg.Naming.CacheDir, name[:min(len(name), 100)]+"-"+hex.EncodeToString(sum[:6])+".json")
}

func (l *lookup) saveCache() {
	content, err := json.Marshal(savedInstances{Format: 1, Query: l.key, Saved: time.Now().UTC(), Instances: *l.cur.Load()})
	if err == nil {
		err = replaceFile(l.cachePath(), content)
	}
	if err != nil {
		l.owner.c.cfg.Logger.Warn("cannot write the cache file of a service's instances",
			"service", l.query.Service, "file", l.cachePath(), "error", err)
	}
}

// loadCache makes the list in the cache file current, unless a server has already sent one.
func (l *lookup) loadCache() {
	if l.owner.c.cfg.Naming.CacheDir == "" || l.cur.Load() != nil {
		return
	}
	content, err := os.ReadFile(l.cachePath())
	if err != nil {
		return // no cache file
	}
	var cached savedInstances
	if err := json.Unmarshal(content, &cached); err != nil || cached.Format != 1 || cached.Query != l.key {
		l.owner.c.cfg.Logger.Warn("the cache file of a service's instances is damaged",
			"service", l.query.Service, "file", l.cachePath(), "error", err)
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.cur.CompareAndSwap(nil, &cached.Instances) {
		return
	}
	if l.err == nil {
		l.err = errs.New(errs.Unavailable, "no server has responded yet; using the instances cached at %s", cached.Saved.Format(time.RFC3339))
	}
	l.owner.c.cfg.Logger.Warn("no server is responding; using the instances from the cache file",
		"service", l.query.Service, "saved", cached.Saved)
	l.changed.Notify()
}
