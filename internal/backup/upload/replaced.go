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

func (w *markerWatch) hasFound() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.promoted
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
	if err != nil && !u.SawPromotion() {
		u.Logger.Warn("backup: this node starts without knowing whether its standby was promoted, and keeps checking", "error", err)
	}
}

var errNoResponse = errs.New(errs.Unavailable, "the store does not respond")

// watchMarker stops this node once a standby was promoted. Every node does so, because it serves stale reads and
// much else without a leader.
func (u *Uploader) watchMarker(ctx context.Context) {
	loop := leader.Loop{Clock: u.Clock, Interval: pollInterval}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		err := u.checkMarker(ctx)
		u.health.record(ctx, watchingStandby, err)
		if u.SawPromotion() {
			isAbandoned := err == nil && !u.marker.hasFound()
			u.settlePromotion(ctx, isAbandoned)
		}
		return leader.Wait()
	})
}

// checkMarker reads the marker, and stops this node if there is one. A marker that cannot be read stops nothing:
// anyone who can write to the store could have put it there, and the new cluster repairs its own.
func (u *Uploader) checkMarker(ctx context.Context) error {
	mayHaveStandby := u.ClusterID() != "" && u.mode(ctx) != state.SiteHeld // otherwise it has no backups
	if !mayHaveStandby && !u.SawPromotion() {
		u.marker.record(false /* promoted */, nil)
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	standby, err := u.repo().PromotedStandby(ctx)
	if err == nil && standby == "" && u.SawPromotion() {
		err = u.checkStore(ctx)
	}

	u.marker.record(standby != "", err)
	if err == nil && standby != "" {
		u.Site.Fence()
	}
	return err
}

// checkStore returns an error unless the lack of a marker in the store means anything.
func (u *Uploader) checkStore(ctx context.Context) error {
	var seenAt time.Time
	if u.Memory != nil {
		seenAt = u.Memory.PromotionSeenAt()
	}
	return u.repo().CheckPresentAt(ctx, seenAt)
}

// settlePromotion makes a promotion that this node has seen stop the other nodes too, or forgets it if its marker
// was deleted. In a cluster that serves, both need a quorum, so it may have to be repeated.
func (u *Uploader) settlePromotion(ctx context.Context, isAbandoned bool) {
	ctx, cancel := context.WithTimeout(replica.AsNode(ctx, "backup"), pollInterval)
	defer cancel()

	// The others may have recorded the promotion, or undone it, while this node was away.
	site, err := replica.Read(ctx, u.Replica, replica.Stale, siteOf)
	if err == nil && site.Mode == state.SiteActive {
		site, err = replica.Read(ctx, u.Replica, replica.Linearizable, siteOf)
	}

	switch {
	case err != nil:
	case isAbandoned && u.Memory != nil:
		u.Memory.ForgetPromotion()
	case site.Mode == state.SiteActive && u.SawPromotion():
		err = SetMode(ctx, u.Replica, state.SiteActive, state.SiteReplaced)
	}
	if err != nil {
		u.Logger.Debug("backup: the promotion cannot be recorded yet", "error", err)
	}
}

func siteOf(v *state.View) state.Site { return state.SiteOf(v) }

// SawPromotion reports whether this node has seen the marker, and does not know that the promotion was abandoned.
func (u *Uploader) SawPromotion() bool {
	if u.Memory != nil {
		return !u.Memory.PromotionSeenAt().IsZero()
	}
	return u.marker.hasFound()
}

// Unchecked returns since when, and why, this node would not notice a promotion. The error is nil unless that
// needs attention.
func (u *Uploader) Unchecked() (since time.Time, _ error) {
	if u.SawPromotion() { // it has stopped
		return time.Time{}, nil
	}

	w := &u.marker
	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case backuprepo.IsUnreadableMarker(w.err):
		return w.checkedAt, w.err
	case time.Since(w.checkedAt) < maxUnchecked:
		return time.Time{}, nil
	case w.err == nil:
		return w.checkedAt, errNoResponse
	}
	return w.checkedAt, w.err
}
