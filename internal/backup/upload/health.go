package upload

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// The activities that can fail.
const (
	uploadingLog      = "uploading the log"
	takingFull        = "uploading a full backup"
	uploadingPackages = "uploading packages"
	watchingStandby   = "checking for a promoted standby"
)

// health is what a node knows about how well the uploads go. It is safe for concurrent use.
type health struct {
	logger *slog.Logger
	lostAt atomic.Pointer[time.Time]

	mu          sync.Mutex
	behindSince time.Time        // zero while the upload of the log keeps up
	failures    map[string]error // by activity
}

func newHealth(logger *slog.Logger) *health {
	return &health{logger: logger, failures: map[string]error{}}
}

// record stores the outcome of an activity, and logs when it starts or stops failing.
func (h *health) record(ctx context.Context, activity string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	// The end of a term says nothing about the store.
	if ctx.Err() != nil || errs.Has(err, errs.NoLeader) || errs.Has(err, errs.ShuttingDown) {
		return
	}

	wasFailing := h.failures[activity] != nil
	switch {
	case err != nil && !wasFailing:
		h.logger.Warn("backup: "+activity+" failed; retrying", "error", err)
	case err == nil && wasFailing:
		h.logger.Info("backup: " + activity + " works again")
	}
	h.failures[activity] = err
}

func (h *health) clearFailures() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.failures)
}

// failure returns the failure that needs attention at once, or nil.
func (h *health) failure() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.failures[watchingStandby]; errs.Has(err, errs.Corrupt) || errs.Has(err, errs.FailedPrecond) {
		return err // a standby may have been promoted
	}
	return cmp.Or(h.failures[takingFull], h.failures[uploadingPackages])
}

func (h *health) reportLoss() {
	h.logger.Error("backup: uploaded objects have disappeared from the store; earlier moments may be lost")
	h.lostAt.Store(new(time.Now()))
}

func (h *health) lostRecently() bool {
	at := h.lostAt.Load()
	return at != nil && time.Since(*at) < time.Hour
}

// fallBehind starts the lag, unless it is running.
func (h *health) fallBehind() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.behindSince = cmp.Or(h.behindSince, time.Now())
}

// setLag replaces the lag. One that is shorter than the interval of the uploads counts as none.
func (h *health) setLag(lag time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.behindSince = time.Time{}
	if lag >= uploadInterval {
		h.behindSince = time.Now().Add(-lag)
	}
}

// describe fills in the lag and the most important failure.
func (h *health) describe(s *api.Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.behindSince.IsZero() {
		s.Lag = operation.Duration(time.Since(h.behindSince).Round(time.Millisecond))
	}

	for _, activity := range []string{uploadingLog, takingFull, uploadingPackages, watchingStandby} {
		if err := h.failures[activity]; err != nil {
			s.Error = errs.From(err).Message
			return
		}
	}
}
