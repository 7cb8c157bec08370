package consul

import (
	"context"

	"nekoq/internal/longpoll"
	"nekoq/services/errs"
	"nekoq/services/memory"
	keys "nekoq/warehouse/api"
)

// KeyHistory tells what the existing keys do not show. The warehouse service implements it.
type KeyHistory interface {
	// LastChange returns the revision of the last write or deletion in spans, if that is later than newest.
	// If last is not above the compact revision, it may be only an upper bound.
	LastChange(ctx context.Context, spans []keys.Span, newest uint64) (last, compact uint64, err error)
	// CheckNotLost returns a compacted error for a revision that was lost when a backup was restored.
	CheckNotLost(ctx context.Context, revision uint64) error
	// CheckWritable returns an error while a migration rejects writes.
	CheckWritable(ctx context.Context) error
}

// checkWritable precedes a write that may be answered from a read, such as a failed compare-and-set. During
// a migration, only the source knows that answer.
func (s *Door) checkWritable(ctx context.Context) error {
	if s.deps.History == nil {
		return nil
	}
	return s.deps.History.CheckWritable(ctx)
}

// lastChange calls KeyHistory.LastChange for spans that the caller has read at revision. A change after
// that read must remain news to the client, so last is at most revision.
func (s *Door) lastChange(ctx context.Context, spans []keys.Span, newest, revision uint64) (last, compact uint64, err error) {
	if s.deps.History == nil {
		return revision, revision, nil
	}
	last, compact, err = s.deps.History.LastChange(ctx, spans, newest)
	return min(last, revision), compact, err
}

// keyResult is the result of a query on keys or sessions.
type keyResult struct {
	index    uint64      // the revision of the result's last change
	revision uint64      // the revision at which it was read
	spans    []keys.Span // the keys whose changes affect it
	write    func() error
}

// blockingRead serves a query on keys or sessions. A blocking query waits while the client's index is
// current. It watches from the revision of its own read, so its cost does not depend on the index's age.
func (s *Door) blockingRead(r *request, read func(ctx context.Context, stale bool) (keyResult, error)) error {
	held, timeout := s.blockingParams(r)
	ctx, cancel := s.waitContext(r, timeout)
	defer cancel()

	for {
		r.chooseConsistency()
		stale := r.consistency.stale
		r.consistency.confirmed = !stale
		res, err := read(r.Context(), stale)
		if err == nil && stale && held > res.revision { // this node may lag behind the client's last one
			res, err = read(r.Context(), false /* stale */)
		}
		if err != nil {
			return err
		}
		if ctx.Err() != nil || !s.isCurrent(r.Context(), held, &res) {
			return res.write()
		}

		res.write = nil // a waiting query holds no response
		memory.FromContext(ctx).Release()
		err = s.awaitKeys(ctx, res.spans, res.revision)
		if stale && (errs.Has(err, errs.NoLeader) || errs.Has(err, errs.Unavailable)) { // a watch needs a leader
			err = longpoll.After(s.clock, pollInterval)(ctx)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
}

// isCurrent reports whether a client that holds an index has seen res. An index that this store has not
// reached or has lost says nothing about what the client has seen.
func (s *Door) isCurrent(ctx context.Context, held uint64, res *keyResult) bool {
	if held < max(res.index, 1) || held > res.revision {
		return false
	}
	return held == res.index || s.deps.History == nil || s.deps.History.CheckNotLost(ctx, held) == nil
}

// awaitKeys waits until one of the spans may have changed after the given revision.
func (s *Door) awaitKeys(ctx context.Context, spans []keys.Span, after uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan error, len(spans))
	for _, sp := range spans {
		go func() { results <- s.awaitSpan(ctx, sp, after) }()
	}

	err := <-results
	cancel()
	for range len(spans) - 1 {
		<-results
	}

	if errs.Has(err, errs.Compacted) || errs.Has(err, errs.WatchReset) || errs.Has(err, errs.WatcherTooSlow) {
		return nil // events may be lost
	}
	return err
}

func (s *Door) awaitSpan(ctx context.Context, sp keys.Span, after uint64) error {
	start, end := sp.Bounds()
	src, err := s.calls.watchKeys(ctx, &keys.WatchRequest{Start: start, End: end, Exact: sp.Single(), From: after + 1, KeysOnly: true})
	if err != nil {
		return err
	}
	defer src.Close()

	for {
		if batch, err := src.Next(ctx); err != nil || len(batch.Events) > 0 {
			return err
		}
	}
}
