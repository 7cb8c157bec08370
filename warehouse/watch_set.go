package warehouse

import (
	"context"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/longpoll"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/warehouse/api"
)

// Step is a result of Watches.Next: a batch of the watch ID, or the error that ended that watch. A
// compacted error carries the compact revision.
type Step struct {
	ID    int64
	Batch api.WatchBatch
	Err   error
}

// Watches multiplexes many watches onto one reader, so that a connection with thousands of watches needs
// only their buffers and no goroutine per watch. Add, Remove, Progress and Close are safe for concurrent
// use. Next must be called by a single goroutine.
type Watches struct {
	s *Service

	mu     sync.Mutex // never held while the hub is called
	byID   map[int64]*member
	ready  []*member
	head   int
	closed bool
	wake   leader.Signal

	onIdle func() // see OnIdle; used only by Next

	stepMu      sync.Mutex // held while a Watcher is used; acquired before mu
	nextRefresh time.Time  // when refreshIdle is due; used only by Next
}

// member is one watch of the set. Once started, its Watcher belongs to the goroutine that calls Next.
type member struct {
	id            int64
	w             *Watcher
	set           *Watches
	queued        bool // guarded by set.mu
	started       bool // guarded by set.mu
	removed       bool // guarded by set.mu
	wantsProgress bool // guarded by set.mu
	err           error
}

// NewWatches returns an empty set of watches.
func (s *Service) NewWatches() *Watches {
	return &Watches{
		s:           s,
		byID:        make(map[int64]*member),
		wake:        leader.NewSignal(),
		nextRefresh: s.clock.Now().Add(s.cfg.Load().WatchProgress),
	}
}

// Add starts a watch with an ID that is not in use, and returns the revision after which it delivers
// every change. If that revision is compacted, Add succeeds and Next reports the error.
func (ws *Watches) Add(ctx context.Context, id int64, req *api.WatchRequest) (from uint64, err error) {
	m := &member{id: id, set: ws}

	ws.mu.Lock()
	_, dup := ws.byID[id]
	closed := ws.closed
	if !dup && !closed {
		ws.byID[id] = m
	}
	ws.mu.Unlock()

	switch {
	case closed:
		return 0, errs.New(errs.Canceled, "the watches are closed")
	case dup:
		return 0, errs.New(errs.AlreadyExists, "watch %d already exists", id)
	}

	w, err := ws.s.newWatcher(ctx, req, m.notify)
	if err == nil {
		if err = w.start(ctx); errs.Has(err, errs.Compacted) {
			m.err, err = err, nil
		}
		if err != nil {
			w.Close()
		}
	}

	// The watch may have been removed while it was starting.
	ws.mu.Lock()
	if err != nil || m.removed {
		if ws.byID[id] == m {
			delete(ws.byID, id)
		}
		ws.mu.Unlock()
		if err == nil {
			w.Close()
			err = errs.New(errs.Canceled, "the watch was removed")
		}
		return 0, err
	}

	m.w, m.started, from = w, true, w.From()
	ws.enqueue(m) // for history and events since the subscription
	ws.mu.Unlock()
	ws.wake.Notify()
	return from, nil
}

// notify is called by the hub's dispatcher.
func (m *member) notify() {
	ws := m.set
	ws.mu.Lock()
	enqueued := m.started && ws.enqueue(m)
	ws.mu.Unlock()
	if enqueued {
		ws.wake.Notify()
	}
}

// enqueue adds m to the ready queue and reports whether it did. The caller must hold mu.
func (ws *Watches) enqueue(m *member) bool {
	if m.queued || m.removed {
		return false
	}
	m.queued = true
	ws.ready = append(ws.ready, m)
	return true
}

// Remove ends a watch and reports whether it existed. Next may still return a step of that watch that was
// already in progress.
func (ws *Watches) Remove(id int64) bool {
	ws.mu.Lock()
	m := ws.byID[id]
	if m == nil {
		ws.mu.Unlock()
		return false
	}
	delete(ws.byID, id)
	m.removed = true
	started := m.started
	ws.enqueueRemoved(m)
	ws.mu.Unlock()
	if started {
		ws.wake.Notify()
	}
	return true
}

// enqueueRemoved queues a removed member so that Next, which owns its Watcher, closes it. The caller must hold mu.
func (ws *Watches) enqueueRemoved(m *member) {
	if m.started && !m.queued {
		m.queued = true
		ws.ready = append(ws.ready, m)
	}
}

// Progress requests a progress notification for a watch. Once the watch has caught up, Next returns an
// empty batch with the revision up to which all events were delivered.
func (ws *Watches) Progress(id int64) {
	ws.mu.Lock()
	m := ws.byID[id]
	enqueued := false
	if m != nil {
		m.wantsProgress = true
		enqueued = m.started && ws.enqueue(m)
	}
	ws.mu.Unlock()
	if enqueued {
		ws.wake.Notify()
	}
}

// OnIdle sets a function that Next calls before it blocks and before each read of the history, which may
// take many steps. The reader can use it to flush deferred work. OnIdle must be called before the first
// Next, which reads the function without a lock.
func (ws *Watches) OnIdle(f func()) { ws.onIdle = f }

// Next blocks until any watch has a step. The batches of a watch contain whole revisions, in order,
// without gaps or duplicates; empty batches respond to Progress. A watch is removed when its step has an
// error.
func (ws *Watches) Next(ctx context.Context) (Step, error) {
	account := memory.FromContext(ctx)
	for {
		account.Release() // the previous step has been sent
		m, closed := ws.pop()
		if closed {
			return Step{}, errs.New(errs.Canceled, "the watches are closed")
		}
		if m == nil {
			if err := ws.waitReady(ctx); err != nil {
				return Step{}, err
			}
			continue
		}
		if step, ok := ws.step(ctx, m); ok {
			return step, nil
		}
		if err := ctx.Err(); err != nil {
			return Step{}, errs.From(err)
		}
	}
}

func (ws *Watches) pop() (m *member, closed bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.closed {
		return nil, true
	}
	if ws.head == len(ws.ready) {
		ws.ready, ws.head = ws.ready[:0], 0
		return nil, false
	}
	m = ws.ready[ws.head]
	ws.ready[ws.head] = nil
	ws.head++
	m.queued = false
	return m, false
}

// step advances one watch by at most one batch, and reports whether there is a step to deliver.
func (ws *Watches) step(ctx context.Context, m *member) (Step, bool) {
	ws.stepMu.Lock()
	defer ws.stepMu.Unlock()

	ws.mu.Lock()
	removed, closed := m.removed, ws.closed
	ws.mu.Unlock()
	if removed || closed {
		m.w.Close()
		return Step{}, false
	}

	err := m.err
	var b api.WatchBatch
	more := false
	if err == nil {
		if m.w.behind && ws.onIdle != nil {
			ws.onIdle()
		}
		b, more, err = m.w.advance(ctx)
	}

	if err != nil {
		if ctx.Err() != nil { // the caller's context ended, but the watch continues
			ws.requeue(m)
			return Step{}, false
		}
		ws.mu.Lock()
		active := !m.removed // otherwise, the ID may already belong to a new watch
		if active {
			delete(ws.byID, m.id)
		}
		m.removed = true
		ws.mu.Unlock()
		m.w.Close()
		return Step{ID: m.id, Err: err}, active
	}

	if more {
		ws.requeue(m)
	}
	if len(b.Events) > 0 {
		ws.s.metrics.events.Add(float64(len(b.Events)))
		return Step{ID: m.id, Batch: b}, true
	}
	if more {
		return Step{}, false
	}
	return ws.reportProgress(ctx, m)
}

// progressRetryDelay is how long a progress request waits for in-flight events before it is retried.
const progressRetryDelay = time.Millisecond

// reportProgress responds to the pending progress request, if any, of a watch that has caught up.
func (ws *Watches) reportProgress(ctx context.Context, m *member) (Step, bool) {
	ws.mu.Lock()
	requested := m.wantsProgress
	ws.mu.Unlock()
	if !requested {
		return Step{}, false
	}

	b, dispatched, err := m.w.progress(ctx)
	switch {
	case err == nil && len(b.Events) > 0:
		ws.requeue(m)
		return Step{ID: m.id, Batch: b}, true
	case err == nil && b.Revision == 0:
		ws.requeue(m)
		return Step{}, false
	case err != nil || !dispatched:
		// Retry instead of reporting an older revision than the client may know from its own writes.
		// refreshIdle returns the error if it persists.
		ws.nextRefresh = ws.s.clock.Now().Add(progressRetryDelay)
		return Step{}, false
	}

	ws.mu.Lock()
	m.wantsProgress = false
	ws.mu.Unlock()
	return Step{ID: m.id, Batch: b}, true
}

func (ws *Watches) requeue(m *member) {
	ws.mu.Lock()
	ws.enqueue(m)
	ws.mu.Unlock()
}

// waitReady blocks until a watch may be ready. It also advances idle watches periodically, so that
// compaction does not cancel a watch that has missed no event.
func (ws *Watches) waitReady(ctx context.Context) error {
	d := ws.nextRefresh.Sub(ws.s.clock.Now())
	if d <= 0 {
		ws.nextRefresh = ws.s.clock.Now().Add(ws.s.cfg.Load().WatchProgress)
		return ws.refreshIdle(ctx)
	}
	if ws.onIdle != nil {
		ws.onIdle()
	}
	wait := longpoll.SignalOrAfter(ws.wake, ws.s.clock, d)
	if err := wait(ctx); err != nil {
		return errs.From(err)
	}
	return nil
}

// refreshIdle advances idle watches to the latest revision, and requeues watches with a pending progress request.
func (ws *Watches) refreshIdle(ctx context.Context) error {
	ws.stepMu.Lock()
	defer ws.stepMu.Unlock()
	rev, ok, err := ws.s.localRevision(ctx)
	if err != nil {
		return err
	}

	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, m := range ws.byID {
		// A queued watch may have undelivered events. An event dispatched after localRevision will queue its watch.
		if !m.started || m.queued || m.removed {
			continue
		}
		if ok && !m.w.behind && m.err == nil {
			m.w.advanceTo(rev, true /* dispatched */)
		}
		if m.wantsProgress {
			ws.enqueue(m)
		}
	}
	return nil
}

// Len returns the number of watches in the set.
func (ws *Watches) Len() int {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.byID)
}

// Close ends all watches. Pending and later calls of Next fail.
func (ws *Watches) Close() {
	ws.mu.Lock()
	if ws.closed {
		ws.mu.Unlock()
		return
	}
	ws.closed = true

	all := make([]*Watcher, 0, len(ws.byID))
	for _, m := range ws.byID {
		m.removed = true
		if m.started {
			all = append(all, m.w)
		}
	}
	for _, m := range ws.ready[ws.head:] { // removed watches that Next has not closed yet
		if ws.byID[m.id] != m && m.started {
			all = append(all, m.w)
		}
	}

	clear(ws.byID)
	ws.mu.Unlock()

	ws.stepMu.Lock()
	defer ws.stepMu.Unlock()
	for _, w := range all {
		w.Close()
	}
	ws.wake.Notify()
}

// advance reads at most one batch without waiting for events. more reports whether it should be called again.
func (w *Watcher) advance(ctx context.Context) (b api.WatchBatch, more bool, err error) {
	if !w.behind {
		evs, missed, pollErr := w.live.Poll()
		switch {
		case missed:
			w.fallBehind()
		case pollErr != nil:
			return b, false, pollErr
		case len(evs) == 0:
			return b, false, nil
		default:
			b, err = w.liveBatch(ctx, evs)
			return b, true, err
		}
	}
	b, err = w.catchUp(ctx)
	return b, true, err
}

// prefixCounts counts the open watches of each prefix that has a watch quota.
type prefixCounts struct {
	mu sync.Mutex
	n  map[string]int
}

func (p *prefixCounts) count(prefix []byte) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.n[string(prefix)]
}

func (p *prefixCounts) release(prefixes []string) {
	if len(prefixes) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, k := range prefixes {
		if p.n[k]--; p.n[k] <= 0 {
			delete(p.n, k)
		}
	}
}
