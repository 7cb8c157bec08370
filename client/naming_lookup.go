package client

import (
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
	"nekoq/naming/api"
	"nekoq/services/errs"
)

const (
	// unusedAfter is how long a service is followed for Resolve after nobody has asked for it.
	unusedAfter = 10 * time.Minute
	// fileAfter is how long a lookup waits for a server before it takes the list of its file.
	fileAfter = time.Second
	// saveEvery bounds how often the file of one lookup is written.
	saveEvery = time.Second
)

// lookups are the services that a client follows. Those who ask the same share one.
type lookups struct {
	c   *Client
	mu  sync.Mutex
	all map[string]*lookup
}

// lookup follows the instances of one service that fit one filter.
type lookup struct {
	owner  *lookups
	key    string
	query  api.QueryRequest
	ctx    context.Context
	cancel context.CancelFunc

	cur       atomic.Pointer[Instances]
	confirmed atomic.Bool  // cur is a server's word, not the file's
	used      atomic.Int64 // Unix ns of the last Resolve

	watches int // that are open; owner.mu

	mu      sync.Mutex
	changed chan struct{} // closed when cur or err is another one
	err     error         // why cur may be old
	over    error         // why there will be no other list
}

// open gives the lookup of a service. With watch it is followed until leave.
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
	l := ls.all[key]
	if l == nil {
		l = &lookup{owner: ls, key: key, query: api.QueryRequest{Service: service, Filter: f}, changed: make(chan struct{})}
		l.ctx, l.cancel = context.WithCancel(ls.c.ctx)
		if !ls.c.spawn(l.run) {
			l.cancel()
			return nil, errClosed
		}
		ls.all[key] = l
	}

	l.used.Store(time.Now().UnixNano())
	if watch {
		l.watches++
	}
	return l, nil
}

// leave ends one watch.
func (l *lookup) leave() {
	l.owner.mu.Lock()
	defer l.owner.mu.Unlock()
	if l.watches--; l.watches == 0 {
		l.used.Store(time.Now().UnixNano())
	}
}

// forget takes a lookup that ends out of the list, so that the next who asks begins anew. Unless it
// failed, it stays while somebody uses it.
func (l *lookup) forget(failed bool) bool {
	l.owner.mu.Lock()
	defer l.owner.mu.Unlock()
	if !failed && (l.watches > 0 || time.Since(time.Unix(0, l.used.Load())) < unusedAfter) {
		return false
	}
	if l.owner.all[l.key] == l {
		delete(l.owner.all, l.key)
	}
	return true
}

// present gives the list, and what is closed when there is another.
func (l *lookup) present() (now *Instances, changed <-chan struct{}, over error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cur.Load(), l.changed, l.over
}

func (l *lookup) trouble() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.over != nil {
		return l.over
	}
	return l.err
}

// await gives the list, and waits for the first one.
func (l *lookup) await(ctx context.Context) (*Instances, error) {
	if now := l.cur.Load(); now != nil {
		return now, nil
	}
	if _, bounded := ctx.Deadline(); !bounded {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, l.owner.c.cfg.Timeout)
		defer stop()
	}

	for {
		now, changed, over := l.present()
		switch {
		case now != nil:
			return now, nil
		case over != nil:
			return nil, over
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if err := l.trouble(); err != nil {
				return nil, err
			}
			return nil, l.owner.c.noResponseError(&failures{}, ctx.Err())
		}
	}
}

// tell makes a list the newest one, unless it is nil, and wakes those who wait.
func (l *lookup) tell(now *Instances, err, over error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now != nil {
		l.cur.Store(now)
	}
	l.err, l.over = err, over
	close(l.changed)
	l.changed = make(chan struct{})
}

// run follows the service until nobody uses it or the client ends.
func (l *lookup) run() {
	defer l.cancel()
	file := time.AfterFunc(fileAfter, l.takeFile)
	defer file.Stop()

	retry := backoff.Backoff{Min: l.owner.c.cfg.BackoffMin, Max: l.owner.c.cfg.BackoffMax}
	for {
		err := l.follow()
		switch {
		case l.ctx.Err() != nil:
			l.forget(true)
			l.tell(nil, nil, errClosed)
			return
		case err == nil: // nobody uses it
			return
		case err != io.EOF && !errs.From(err).Retryable():
			l.forget(true)
			l.tell(nil, nil, err)
			return
		}
		l.tell(nil, err, nil)
		sleep.For(l.ctx, backoff.Jitter(retry.Next()))
	}
}

// follow takes lists from a server. It gives nil when nobody uses them any more.
func (l *lookup) follow() error {
	m, err := Watch(l.ctx, l.owner.c, &api.Watch, l.request)
	if err != nil {
		return err
	}
	defer m.Close()
	m.s.onStatus = func(err error) { l.note(err) }
	if l.confirmed.Load() {
		l.note(nil) // a server has taken the stream, and has nothing newer
	}

	unsaved, saved := false, time.Time{}
	for {
		wait := time.Minute
		if unsaved {
			wait = saveEvery
		}
		ctx, stop := context.WithTimeout(l.ctx, wait)
		now, err := m.Next(ctx)
		timeUp := ctx.Err() != nil && l.ctx.Err() == nil
		stop()

		switch {
		case err == nil:
			l.confirmed.Store(true)
			l.tell(now, nil, nil)
			unsaved = l.owner.c.cfg.Naming.CacheDir != ""
		case !timeUp:
			return err
		case l.forget(false):
			return nil
		}
		if unsaved && time.Since(saved) >= saveEvery {
			l.save()
			unsaved, saved = false, time.Now()
		}
	}
}

// note keeps why the list may be old.
func (l *lookup) note(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
}

// request asks for the first list that is another one than ours.
func (l *lookup) request() *api.WatchRequest {
	r := &api.WatchRequest{QueryRequest: l.query}
	r.Subscriber = l.owner.c.program()
	if now := l.cur.Load(); now != nil && l.confirmed.Load() {
		r.Index = now.Index
	}
	return r
}

// savedInstances is the content of a lookup's file.
type savedInstances struct {
	Format    int       `json:"format"` // 1
	Query     string    `json:"query"`
	Saved     time.Time `json:"saved"`
	Instances Instances `json:"instances"`
}

func (l *lookup) file() string {
	sum := sha256.Sum256([]byte(l.key))
	name := strings.NewReplacer(":", "_", "$", "_").Replace(l.query.Service)
	return filepath.Join(l.owner.c.cfg.Naming.CacheDir, name[:min(len(name), 100)]+"-"+hex.EncodeToString(sum[:6])+".json")
}

func (l *lookup) save() {
	content, err := json.Marshal(savedInstances{Format: 1, Query: l.key, Saved: time.Now().UTC(), Instances: *l.cur.Load()})
	if err == nil {
		err = replaceFile(l.file(), content)
	}
	if err != nil {
		l.owner.c.cfg.Logger.Warn("cannot write the cache file of a service's instances", "service", l.query.Service, "file", l.file(), "error", err)
	}
}

// takeFile uses the list of the file until a server answers.
func (l *lookup) takeFile() {
	if l.owner.c.cfg.Naming.CacheDir == "" || l.cur.Load() != nil {
		return
	}
	content, err := os.ReadFile(l.file())
	if err != nil {
		return // there is none
	}
	var was savedInstances
	if err := json.Unmarshal(content, &was); err != nil || was.Format != 1 || was.Query != l.key {
		l.owner.c.cfg.Logger.Warn("the cache file of a service's instances is damaged", "service", l.query.Service, "file", l.file(), "error", err)
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.cur.CompareAndSwap(nil, &was.Instances) {
		return
	}
	if l.err == nil {
		l.err = errs.New(errs.Unavailable, "no server has responded yet; using the instances cached at %s", was.Saved.Format(time.RFC3339))
	}
	l.owner.c.cfg.Logger.Warn("no server is responding; using the instances from the cache file", "service", l.query.Service, "saved", was.Saved)
	close(l.changed)
	l.changed = make(chan struct{})
}
