package upload

import (
	"context"
	"sync"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/leader"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// startCheckTimeout is how long a store that does not respond can delay the start of a node.
	startCheckTimeout = 5 * time.Second
	// markerTimeout ends one read of the marker.
	markerTimeout = 30 * time.Second
	// maxUnchecked is how long a node may serve without reading the marker, before that needs attention.
	maxUnchecked = time.Minute
)

// markerWatch is what a node has learned from the marker of a promotion. It is safe for concurrent use.
type markerWatch struct {
	mu        sync.Mutex
	promoted  bool      // the last read that succeeded has found the marker
	fenced    bool      // this node has stopped, but the replicated mode is still active
	checkedAt time.Time // of that read, or when reads became necessary
	err       error     // of the last read
}

func (w *markerWatch) record(promoted bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = err
	if err == nil {
		w.promoted = promoted
		w.checkedAt = time.Now()
	}
}

// setFenced notes that the node has stopped on its own, or that the replicated mode has caught up.
func (w *markerWatch) setFenced(fenced bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fenced = fenced
}

func (w *markerWatch) isFenced() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fenced
}

// FenceIfReplaced keeps a node that returns after a promotion from serving. Call it before Run.
func (u *Uploader) FenceIfReplaced(ctx context.Context) {
	u.marker.record(false /* promoted */, nil)

	ctx, cancel := context.WithTimeout(ctx, startCheckTimeout)
	defer cancel()
	checked := make(chan error, 1)
	go func() { checked <- u.checkMarker(ctx) }() // a file system does not heed the context

	var err error
	select {
	case err = <-checked:
	case <-ctx.Done():
		err = errNoResponse
	}
	if err != nil {
		u.Logger.Warn("backup: this node starts without knowing whether its standby was promoted, and keeps checking", "error", err)
	}
}

var errNoResponse = errs.New(errs.Unavailable, "the store does not respond")

// watchMarker stops this node once a standby was promoted. Every node does so, because it serves stale reads and
// much else without a leader.
func (u *Uploader) watchMarker(ctx context.Context) {
	loop := leader.Loop{Clock: u.Clock, Interval: pollInterval}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		u.health.record(ctx, watchingStandby, u.checkMarker(ctx))
		if u.marker.isFenced() {
			u.recordReplaced(ctx)
		}
		return leader.Wait()
	})
}

// checkMarker reads the marker, and stops this node if there is one. A marker that cannot be read stops nothing:
// anyone who can write to the store could have put it there, and the new cluster repairs its own.
func (u *Uploader) checkMarker(ctx context.Context) error {
	if u.ClusterID() == "" || u.mode(ctx) == state.SiteHeld { // it has no backups, and so no standby
		u.marker.record(false /* promoted */, nil)
		return nil
	}

	reading, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	standby, err := u.repo().PromotedStandby(reading)
	u.marker.record(standby != "", err)

	// A handed-over cluster keeps its mode, which tells the standby that nothing is lost.
	switch {
	case u.mode(ctx).CheckWritable() != nil:
		u.marker.setFenced(false)
	case err == nil && standby != "":
		u.Site.Fence()
		u.marker.setFenced(true)
	}
	return err
}

// recordReplaced stops the other nodes too, and lasts beyond a restart. It needs a quorum, so it may have to be repeated.
func (u *Uploader) recordReplaced(ctx context.Context) {
	ctx, cancel := context.WithTimeout(replica.AsNode(ctx, "backup"), pollInterval)
	defer cancel()
	if err := SetMode(ctx, u.Replica, state.SiteActive, state.SiteReplaced); err != nil {
		u.Logger.Debug("backup: the promotion cannot be recorded yet", "error", err)
		return
	}
	u.marker.setFenced(false)
}

// SawPromotion reports whether the marker was there when this node last reached the store.
func (u *Uploader) SawPromotion() bool {
	u.marker.mu.Lock()
	defer u.marker.mu.Unlock()
	return u.marker.promoted
}

// Unchecked returns since when, and why, this node would not notice a promotion. The error is nil unless that
// needs attention.
func (u *Uploader) Unchecked() (since time.Time, _ error) {
	w := &u.marker
	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case w.fenced:
		return time.Time{}, nil
	case backuprepo.IsUnreadableMarker(w.err):
		return w.checkedAt, w.err
	case time.Since(w.checkedAt) < maxUnchecked:
		return time.Time{}, nil
	case w.err == nil:
		return w.checkedAt, errNoResponse
	}
	return w.checkedAt, w.err
}
