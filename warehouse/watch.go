package warehouse

import (
	"bytes"
	"context"
	"errors"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/api"
	"nekoq/warehouse/internal/table"
)

// maxCatchUpRows limits the log rows that one catch-up step reads, unless more are needed to complete a revision.
const maxCatchUpRows = 16 << 10

// Watcher is a watch on a key or range. It must be read by a single goroutine, starts none itself, and
// uses bounded memory. A reader that overflows its event buffer catches up from the history, or gets a
// compacted error if that history has been discarded.
type Watcher struct {
	s   *Service
	req api.WatchRequest
	end []byte // nil is unbounded
	// next is the first revision not yet delivered.
	next   uint64
	live   *watch.Follower
	behind bool // the next events must be read from the history
	closed bool
	system bool   // includes system keys, for locks and elections
	notify func() // called when there are events; nil if the reader blocks in live.Next
	user   string // holds the watch in userShares.watchers
	quotas []string

	scheduled *progressMember // nil unless the watch is on the client port

	// startedAt is the store revision of the state that the reader knows. It is 0 for a watch from a
	// future revision, which knows none.
	startedAt uint64
}

// Watch starts a watch. It first delivers any historical events after req.After, which must be neither in
// the future nor compacted.
func (s *Service) Watch(ctx context.Context, req *api.WatchRequest) (*Watcher, error) {
	w, err := s.newWatcher(ctx, req, nil)
	if err != nil {
		return nil, err
	}
	if err := w.start(ctx); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// newWatcher returns a watcher that is subscribed to events. The caller must then call start.
func (s *Service) newWatcher(ctx context.Context, req *api.WatchRequest, notify func()) (*Watcher, error) {
	s.metrics.watches.Inc()
	if err := s.checkWatch(req); err != nil {
		return nil, err
	}

	user := auth.FromContext(ctx).Name
	if limit := s.shares.watchLimit(); !s.shares.watchers.Acquire(limit.Max, user, 1) {
		return nil, errs.New(errs.TooManyRequests,
			"too many watches: %s (warehouse.max_watchers); close unused watches, or raise the limit", s.shares.watchers.Usage(limit)).
			With(errs.Detail{Field: "warehouse.max_watchers", Limit: itoa(limit.Max)})
	}

	w := &Watcher{s: s, req: *req, end: nilIfEmpty(req.End), notify: notify, user: user}
	w.req.Start = bytes.Clone(req.Start)
	w.end = bytes.Clone(w.end)
	if req.Exact {
		w.end = append(bytes.Clone(req.Start), 0)
	}

	if err := w.acquireQuotas(); err != nil {
		s.shares.watchers.Release(user, 1)
		return nil, err
	}
	if notify == nil && auth.FromContext(ctx).Door == clientPort {
		w.scheduled = s.progress.join()
		w.notify = w.scheduled.hasEvents.Notify
	}
	w.subscribe()
	return w, nil
}

func (s *Service) checkWatch(req *api.WatchRequest) error {
	if req.From != 0 && (req.After != 0 || req.Now) {
		return errs.Invalid("from", req.From, "only one of from, after and now")
	}
	if req.Exact {
		return s.checkKey(req.Start)
	}
	if err := s.checkBound("start", req.Start); err != nil {
		return err
	}
	if err := s.checkBound("end", req.End); err != nil {
		return err
	}
	if bytes.HasPrefix(req.Start, systemPrefix) {
		return s.checkKey(append(bytes.Clone(req.Start), 'x'))
	}
	return nil
}

// subscribe registers with the event hub. It must precede the view that start opens, so that no event is
// lost between the history and the live events.
func (w *Watcher) subscribe() {
	f := watch.Filter{Topic: watch.TopicKV, Start: w.req.Start, End: w.end}
	switch {
	case w.req.Exact:
		f.End = nil
	case w.end == nil:
		f.End = []byte{0}
	}
	if w.notify == nil {
		w.live = watch.Follow(w.s.events, f, w.s.cfg.Load().WatchBuffer)
	} else {
		w.live = watch.FollowNotify(w.s.events, f, w.s.cfg.Load().WatchBuffer, w.notify)
	}
}

// start determines the first revision to deliver, and whether it must be read from the history.
func (w *Watcher) start(ctx context.Context) error {
	v, err := w.s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	defer v.Release()

	w.startedAt = v.Revision()
	switch {
	case w.req.Now:
		w.next = v.meta.Revision + 1
		return nil
	case w.req.From > v.meta.Revision:
		w.next = w.req.From // earlier events are skipped
		if w.next > v.meta.Revision+1 {
			w.startedAt = 0
		}
		return w.checkHistory(v, v.meta)
	case w.req.From > 0:
		w.req.After = w.req.From - 1
	}

	if w.req.After > v.meta.Revision {
		return table.FutureRevision(w.req.After, v.meta.Revision)
	}

	w.next = w.req.After + 1
	w.behind = w.next <= v.meta.Revision
	if err := w.checkHistory(v, v.meta); err != nil || !w.behind {
		return err
	}
	return table.CheckNotLost(v, w.req.After)
}

// checkHistory returns a compacted error unless the log has every change that the watch must still
// deliver. A migration writes keys without history, and may lower the revision when it begins.
func (w *Watcher) checkHistory(r state.Reader, m table.Meta) error {
	imported, err := table.ReadImport(r)
	if err != nil {
		return err
	}

	bypassed := w.next <= imported.Base || (w.startedAt != 0 && w.startedAt < imported.Rebased)
	if bypassed || w.next < m.Compact {
		return w.compactedError(m.Compact)
	}
	return nil
}

// From returns the revision up to which all events have been delivered. A new watch can resume after it.
func (w *Watcher) From() uint64 { return w.next - 1 }

func (w *Watcher) compactedError(compact uint64) error {
	w.s.metrics.compacted.Inc()
	return table.CompactedError(w.next-1, compact)
}

// Next blocks until the next batch. Batches contain whole revisions, in order, without gaps or
// duplicates. After warehouse.watch_progress without events, it returns an empty batch with the revision
// reached, unless the node is behind; see also progressSchedule. It may be called again after a context
// error; any other error ends the watch.
func (w *Watcher) Next(ctx context.Context) (api.WatchBatch, error) {
	for {
		if w.closed {
			return api.WatchBatch{}, errs.New(errs.Canceled, "the watch is closed")
		}
		memory.FromContext(ctx).Release() // the previous batch has been sent

		next := w.waitLive
		if w.behind {
			next = w.catchUp
		}
		b, err := next(ctx)
		if err != nil {
			return api.WatchBatch{}, err
		}
		if len(b.Events) == 0 && (w.behind || b.Revision == 0) {
			continue // live events were dropped, or nothing in this step matched
		}
		w.s.metrics.events.Add(float64(len(b.Events)))
		return b, nil
	}
}

// NextEvents is Next without the empty batches.
func (w *Watcher) NextEvents(ctx context.Context) (api.WatchBatch, error) {
	for {
		b, err := w.Next(ctx)
		if err != nil || len(b.Events) > 0 {
			return b, err
		}
	}
}

// Past returns one batch of historical events without waiting for new ones.
func (w *Watcher) Past(ctx context.Context) (api.WatchBatch, error) {
	for w.behind {
		b, err := w.catchUp(ctx)
		if err != nil || len(b.Events) > 0 {
			return b, err
		}
	}
	return api.WatchBatch{Revision: w.From()}, nil
}

// Close ends the watch. It is called once, by the reader.
func (w *Watcher) Close() {
	if w.closed {
		return
	}
	w.closed = true
	w.s.shares.watchers.Release(w.user, 1)
	w.s.prefixWatches.release(w.quotas)
	if w.live != nil {
		w.live.Close()
	}
	if w.scheduled != nil {
		w.s.progress.leave(w.scheduled)
	}
}

// waitLive waits for live events. It sets w.behind if the history must be read.
func (w *Watcher) waitLive(ctx context.Context) (api.WatchBatch, error) {
	if w.scheduled != nil {
		return w.waitLiveOrScheduled(ctx)
	}

	waitCtx, stop := w.withProgressTimeout(ctx)
	evs, missed, err := w.live.Next(waitCtx)
	timedOut := waitCtx.Err() != nil && ctx.Err() == nil
	stop()
	switch {
	case missed:
		w.fallBehind()
		return api.WatchBatch{}, nil
	case err == nil:
		return w.liveBatch(ctx, evs)
	case timedOut && replica.LagOf(ctx, w.s.replica).Behind:
		return api.WatchBatch{}, nil // a notification would claim that nothing has changed
	case timedOut:
		b, _, err := w.progress(ctx)
		return b, err
	}
	return api.WatchBatch{}, err
}

// fallBehind switches to reading the history after live events were dropped.
func (w *Watcher) fallBehind() {
	w.behind = true
	w.s.metrics.caughtUp.Inc()
}

// withProgressTimeout limits the wait for events, so that an idle watch reports its progress.
func (w *Watcher) withProgressTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if d, ok := ctx.Deadline(); ok && time.Until(d) <= w.s.cfg.Load().WatchProgress {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, w.s.cfg.Load().WatchProgress)
}

// liveBatch converts hub events to a batch, skipping those already delivered from the history.
func (w *Watcher) liveBatch(ctx context.Context, evs []watch.Event) (b api.WatchBatch, err error) {
	var history state.Reader // opened once an event needs a previous or a large record
	defer func() {
		if v, ok := history.(*state.View); ok {
			v.Release()
		}
	}()

	last, size := uint64(0), batchSize{account: memory.FromContext(ctx)}
	for i := range evs {
		c, ok := evs[i].Data.(*table.Change)
		if !ok {
			return b, errs.New(errs.Internal, "internal error").Wrap(errors.New("warehouse: unexpected event type"))
		}

		if c.Revision < w.next {
			continue
		}
		if c.Revision != last && size.bytes >= w.s.cfg.Load().MaxPageBytes {
			w.behind = true // the rest is read from the history
			break
		}
		last = c.Revision
		if w.excludesKind(c.Kind) || (!w.system && bytes.HasPrefix(c.Key, systemPrefix)) {
			continue
		}

		if history == nil && (c.Row == nil || (w.req.Prev && c.Prev != 0)) {
			// The events have already left the buffer, so a cancellation here would lose them.
			v, _, err := w.s.replica.View(context.WithoutCancel(ctx), replica.Stale)
			if err != nil {
				return b, err
			}
			history = v
		}

		e, ok, err := w.liveEvent(history, c)
		if err != nil {
			return b, err
		}
		if !ok || size.add(ctx, &e) != nil { // compacted or out of memory; catchUp handles both
			b.Events = eventsBefore(b.Events, c.Revision)
			last = c.Revision - 1
			w.behind = true
			break
		}
		cloneValues(&e, c.Row == nil)
		b.Events = append(b.Events, e)
	}

	if last >= w.next {
		w.next = last + 1
	}
	if len(b.Events) > 0 {
		b.Revision = w.next - 1
	}
	if len(b.Events) > 0 || w.behind {
		return b, nil
	}
	return b, ctx.Err()
}

func (w *Watcher) excludesKind(k table.ChangeKind) bool {
	return (w.req.NoPut && k == table.Put) || (w.req.NoDelete && k == table.Delete)
}

// liveEvent converts a live change to an event. Records that c does not carry are read from history, and
// alias it. ok is false if the new record has already been compacted.
func (w *Watcher) liveEvent(history state.Reader, c *table.Change) (e api.Event, ok bool, err error) {
	var rec table.Record
	if c.Row != nil {
		rec, err = table.DecodeRecord(c.Row)
	} else if rec, ok, err = table.Version(history, c.Key, c.Revision); err == nil && !ok {
		return e, false, nil
	}
	if err != nil {
		return e, false, err
	}

	if w.req.KeysOnly {
		rec.Value = nil
	}
	e = newEvent(api.EventKind(c.Kind), c.Sub, c.Key, &rec, c.Prev)

	if !w.req.Prev || c.Prev == 0 {
		return e, true, nil
	}

	prev, ok, err := table.Superseded(history, c.Revision, c.Sub)
	if err == nil && ok {
		e.Prev = new(api.KV)
		table.FillKV(e.Prev, c.Key, &prev)
		e.Prev.Value = w.value(prev.Value)
	}
	return e, true, err
}

// value returns v, unless the watch leaves values out.
func (w *Watcher) value(v []byte) []byte {
	if w.req.KeysOnly {
		return nil
	}
	return v
}

// cloneValues copies the values that alias a view: the previous value and, if fromView is set, the new value.
func cloneValues(e *api.Event, fromView bool) {
	if fromView {
		e.KV.Value = bytes.Clone(e.KV.Value)
	}
	if e.Prev != nil {
		e.Prev.Value = bytes.Clone(e.Prev.Value)
	}
}

// batchSize measures a batch and reserves its memory.
type batchSize struct {
	account *memory.Account
	bytes   int64
}

func (s *batchSize) add(ctx context.Context, e *api.Event) error {
	n := int64(len(e.KV.Key) + len(e.KV.Value) + itemBytes)
	if e.Prev != nil {
		n += int64(len(e.Prev.Value))
	}
	s.bytes += n
	return s.account.Reserve(ctx, n)
}

// eventsBefore drops the events at or after revision rev.
func eventsBefore(evs []api.Event, rev uint64) []api.Event {
	n := len(evs)
	for n > 0 && evs[n-1].KV.ModRevision >= rev {
		n--
	}
	return evs[:n]
}

func newEvent(kind api.EventKind, sub uint32, key []byte, rec *table.Record, prev uint64) api.Event {
	e := api.Event{Kind: kind, Sub: sub, PrevRevision: prev}
	table.FillKV(&e.KV, key, rec)
	return e
}

// progress returns a progress notification for an idle watch, or the events that have arrived meanwhile.
// If dispatched is true, the notification has this node's latest revision. Otherwise events are still in
// flight, and its revision may be older.
func (w *Watcher) progress(ctx context.Context) (b api.WatchBatch, dispatched bool, err error) {
	rev, dispatched, err := w.s.localRevision(ctx)
	if err != nil {
		return b, false, err
	}

	evs, missed, err := w.live.Poll()
	switch {
	case missed:
		w.fallBehind()
		return b, dispatched, nil
	case len(evs) > 0:
		b, err = w.liveBatch(ctx, evs)
		return b, dispatched, err
	case err != nil: // the next read reports it
		return b, dispatched, nil
	}
	return w.advanceTo(rev, dispatched), dispatched, nil
}

// advanceTo returns the progress notification of a watch with an empty buffer. It moves the watch up to
// rev only if all events up to rev have been dispatched.
func (w *Watcher) advanceTo(rev uint64, dispatched bool) api.WatchBatch {
	if dispatched {
		w.next = max(w.next, rev+1)
	}
	return api.WatchBatch{Revision: min(w.next-1, rev)}
}

// localRevision returns this node's latest key revision, and whether the hub has dispatched all events up
// to it to the watchers' buffers.
func (s *Service) localRevision(ctx context.Context) (rev uint64, ok bool, err error) {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return 0, false, err
	}
	defer v.Release()
	return v.meta.Revision, s.events.Dispatched() >= v.Revision(), nil
}

// catchUp reads one batch from the history, and clears w.behind once it reaches the latest revision.
func (w *Watcher) catchUp(ctx context.Context) (api.WatchBatch, error) {
	var b api.WatchBatch
	if errors.Is(ctx.Err(), context.Canceled) { // the end of a long poll's wait does not stop the read, but this does
		return b, ctx.Err()
	}
	readCtx := longpoll.ReadContext(ctx)
	if err := readCtx.Err(); err != nil {
		return b, err
	}

	v, err := w.s.view(readCtx, true /* stale */)
	if err != nil {
		return b, err
	}
	defer v.Release()

	m := v.meta
	if err := w.checkHistory(v.View, m); err != nil {
		return b, err
	}
	if m.Revision < w.next { // nothing new on this node
		w.behind = false
		return api.WatchBatch{Revision: min(w.next-1, m.Revision)}, nil
	}

	last, err := w.readHistory(readCtx, v.View, m, &b)
	if err != nil {
		return b, err
	}
	if last < w.next { // there is no memory for the next revision now
		memory.FromContext(ctx).Release()
		if !sleep.On(ctx, w.s.clock, memoryRetryDelay) {
			return api.WatchBatch{}, errs.From(ctx.Err())
		}
		return api.WatchBatch{}, nil
	}
	b.Revision, w.next = last, last+1
	w.behind = last < m.Revision
	return b, nil
}

// memoryRetryDelay is how long a watch waits before it tries to reserve memory again.
const memoryRetryDelay = 50 * time.Millisecond

// readHistory appends events to b, starting at revision w.next, until the batch is full. It returns the
// last revision that it covered completely.
func (w *Watcher) readHistory(ctx context.Context, v state.Reader, m table.Meta, b *api.WatchBatch) (last uint64, err error) {
	last = m.Revision

	// The log holds the changes of all keys. A fraction of its cost often shows that none concerns this watch.
	if maxRows := int(min(last-w.next, maxCatchUpRows) / 4); maxRows > 1 && w.next > m.Compact {
		if unchanged, err := table.IsUnchanged(v, w.req.Start, w.end, w.next, maxRows); unchanged || err != nil {
			return last, err
		}
	}

	maxBytes, rowsLeft := w.s.cfg.Load().WatchBatchBytes, maxCatchUpRows
	prevRev, size := uint64(0), batchSize{account: memory.FromContext(ctx)}
	want := func(l *table.LogRow) bool { return !w.excludesKind(l.Kind) && w.matchesKey(l.Key) }

	scanErr := table.ReadChanges(v, w.next, m.Revision, want, func(l *table.LogRow, rec *table.Record) bool {
		if l.Revision != prevRev && (size.bytes >= maxBytes || rowsLeft <= 0) {
			last = l.Revision - 1
			return false
		}
		prevRev = l.Revision
		rowsLeft--
		if rec == nil {
			return true
		}
		var e api.Event
		if e, err = w.historyEvent(l, rec); err == nil {
			err = size.add(ctx, &e)
		}
		if errors.Is(err, memory.ErrBusy) {
			b.Events, last, err = eventsBefore(b.Events, l.Revision), l.Revision-1, nil
			return false
		}
		if err != nil {
			return false
		}
		cloneValues(&e, true /* fromView */)
		b.Events = append(b.Events, e)
		return true
	})

	return last, errors.Join(err, scanErr)
}

func (w *Watcher) matchesKey(key []byte) bool {
	inRange := bytes.Compare(key, w.req.Start) >= 0 && (w.end == nil || bytes.Compare(key, w.end) < 0)
	if !inRange {
		return false
	}
	return w.system || !bytes.HasPrefix(key, systemPrefix)
}

// historyEvent converts a log row and the record that it wrote to an event. The values alias the view.
func (w *Watcher) historyEvent(l *table.LogRow, rec *table.Record) (api.Event, error) {
	key := bytes.Clone(l.Key)
	e := newEvent(api.EventKind(l.Kind), l.Sub, key, rec, l.Prev)
	e.KV.Value = w.value(rec.Value)
	if !w.req.Prev {
		return e, nil
	}
	prev, ok, err := l.Superseded()
	if err == nil && ok {
		e.Prev = new(api.KV)
		table.FillKV(e.Prev, key, &prev)
		e.Prev.Value = w.value(prev.Value)
	}
	return e, err
}
